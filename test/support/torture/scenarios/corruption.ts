/**
 * Bytes that rot on the disk, injected into copies of a data directory that a killed node has left.
 *
 * A damaged node may still serve what was acknowledged, refuse what it can't vouch for, or refuse to start; whenever it
 * does not serve something, it must say so. It must never serve wrong bytes or an older state, or lose anything
 * silently.
 */
import { cp, mkdir, readdir, readFile, rm } from "node:fs/promises";
import { basename, join, relative } from "node:path";

import { Prng } from "../../../../cluster-sim/prng.ts";
import { LevelStore } from "../../../../nodes/platform/level/level-store.ts";
import { eventually } from "../../eventually.ts";
import { digestOf, noise } from "../../fixtures/oci-fixtures.ts";
import { DAMAGES, damageFile } from "../harness/damage.ts";
import { inspect, spotCheck } from "../harness/inspection.ts";
import { type Fault, Oracle } from "../harness/oracle.ts";
import { DidNotStartError, meridian, type StoreProcess } from "../harness/store-process.ts";
import { LoadClient, OPERATIONS, PRESENT, register } from "../harness/workload.ts";

const CLIENTS = 4;
const OPERATIONS_EACH = 20;
const LIVES = 3;
/** Number of blobs damaged in one copy: a node notices each by itself anyway. */
const BLOBS_AT_ONCE = 20;
const LARGE_REPO = "rot/large";
const LARGE_BYTES = [200_000, 700_000, 1_500_000, 5_000_000] as const;
const TRIES_PER_INJECTION = 20;

/** Metadata files with contents that matter. LevelDB writes only messages to `LOG`, and nothing to `LOCK`. */
const METADATA = /\/(?:journal|meta)\/(?!LOG|LOCK)[^/]+$|\.json$/;

/** Kinds of fault that are never excused, however loudly the node complains. */
const LIES: ReadonlySet<Fault["kind"]> = new Set(["wrong bytes", "stale", "returned"]);

export type CorruptionOptions = {
  /** An empty folder. */
  readonly place: string;
  readonly seed: string;
  /** Number of injections into metadata: the tables, logs and manifests of LevelDB, and the journal. */
  readonly metadataInjections: number;
  readonly blobInjections: number;
};

export type Injection = {
  readonly file: string;
  readonly damage: string;
  /**
   * `served`: everything as acknowledged. `refused`: not everything, but the node says so. `closed`: the node says so
   * and does not start. `lied`: it serves something wrong. `silent`: something is missing, and the node does not say
   * so.
   */
  readonly outcome: "served" | "refused" | "closed" | "lied" | "silent";
  /** Whether the node has reported the damage. */
  readonly isTold: boolean;
  readonly detail: string;
};

export type CorruptionReport = { readonly seed: string; readonly injections: readonly Injection[] };

/** Injections after which the node served something wrong, or lost something without saying so. */
export function dishonest(injections: readonly Injection[]): readonly Injection[] {
  return injections.filter(({ outcome }) => outcome === "lied" || outcome === "silent");
}

/** Whether the store or the journal was damaged. JSON files hold no data. */
export function isOfMetadata({ file }: Injection): boolean {
  return file.startsWith("data/journal/") || file.startsWith("data/meta/");
}

/**
 * Injections into the store or the journal that the node did not report. A log of LevelDB that is cut between two
 * records does not count: it is a valid log, like one whose end was never synced.
 */
export function unreported(injections: readonly Injection[]): readonly Injection[] {
  const mayLeaveNoTrace = ({ file, damage }: Injection): boolean =>
    file.endsWith(".log") && damage.startsWith("cut short");
  return injections.filter((one) => isOfMetadata(one) && !one.isTold && !mayLeaveNoTrace(one));
}

export async function rot(options: CorruptionOptions): Promise<CorruptionReport> {
  return await new Corruption(options).run();
}

class Corruption {
  readonly #options: CorruptionOptions;
  readonly #prng: Prng;
  readonly #oracle = new Oracle();
  readonly #prepared: string;
  readonly #start = meridian();
  readonly #injections: Injection[] = [];
  #copies = 0;

  constructor(options: CorruptionOptions) {
    this.#options = options;
    this.#prng = new Prng(options.seed);
    this.#prepared = join(options.place, "prepared");
  }

  async run(): Promise<CorruptionReport> {
    const { seed, metadataInjections, blobInjections } = this.#options;
    await this.#prepare();
    const files = await filesBelow(this.#prepared);
    const obsolete = await this.#obsoleteTables();
    const metadata = files.filter((file) => METADATA.test(file) && !obsolete.includes(basename(file)));
    for (let done = 0; done < metadataInjections; done += 1) await this.#injectMetadata(metadata, done);
    const blobs = files.filter((file) =>
      this.#registersOf(file).some((name) => this.#oracle.certain(name) === PRESENT),
    );
    for (let done = 0; done < blobInjections; done += BLOBS_AT_ONCE) await this.#injectBlobs(blobs);
    return { seed, injections: this.#injections };
  }

  /** Runs and kills a node several times: then LevelDB has tables, a log and a manifest, the journal several ends. */
  async #prepare(): Promise<void> {
    await mkdir(this.#prepared, { recursive: true });
    const clients = Array.from({ length: CLIENTS }, (_, index) => this.#client(`client-${index}`));
    for (let life = 0; life < LIVES; life += 1) {
      const store = await this.#start(this.#prepared);
      // In turn, so that the seed alone decides what is stored.
      for (let done = 0; done < OPERATIONS_EACH; done += 1) {
        for (const client of clients) await client.run(this.#prng.pick(OPERATIONS), store.client);
      }
      if (this.#options.blobInjections > 0) await this.#pushLarge(store, life);
      const faults = await inspect(store.client, this.#oracle, this.#oracle.registers());
      if (faults.length > 0) throw new Error(`the undamaged node is at fault: ${JSON.stringify(faults)}`);
      await store.kill();
    }
  }

  /**
   * A killed node may leave tables that a compaction has replaced or half written. Their damage is no loss, and goes
   * unreported. LevelDB logs their removal when it opens a copy, before it compacts any others.
   */
  async #obsoleteTables(): Promise<readonly string[]> {
    const folder = await this.#copy();
    const place = join(folder, "data", "meta");
    await (await LevelStore.open(place)).close();
    const [opening = ""] = (await readFile(join(place, "LOG"), "utf8")).split("Compacting");
    await rm(folder, { recursive: true });
    return [...opening.matchAll(/Delete type=2 #(\d+)/g)].map(([, number = ""]) => `${number.padStart(6, "0")}.ldb`);
  }

  /** Pushes blobs that are too large for any cache, so that every read of them comes from the disk. */
  async #pushLarge({ client }: StoreProcess, life: number): Promise<void> {
    for (const size of LARGE_BYTES) {
      const bytes = noise(size, `${this.#options.seed} ${life} ${size}`);
      const attempt = this.#oracle.begin(register.blob(LARGE_REPO, digestOf(bytes)), PRESENT);
      await client.pushBlob(LARGE_REPO, bytes);
      this.#oracle.acknowledge(attempt);
    }
  }

  /** Returns the registers of the blob in `file`, one for each repository; none for another file. */
  #registersOf(file: string): readonly string[] {
    return this.#oracle.registers().filter((name) => name.endsWith(`sha256:${basename(file)}`));
  }

  #client(name: string): LoadClient {
    return new LoadClient({
      name,
      oracle: this.#oracle,
      prng: this.#prng.branch(name),
      isPowered: () => true,
      onRefused: (what, { status }) => {
        throw new Error(`refused with ${status}: ${what}`);
      },
    });
  }

  async #injectMetadata(files: readonly string[], round: number): Promise<void> {
    const folder = await this.#copy();
    const damage =
      DAMAGES[((round % files.length) + Math.floor(round / files.length)) % DAMAGES.length] ?? "flipped bit";
    for (let tries = 0; tries < TRIES_PER_INJECTION; tries += 1) {
      // Each file in turn, with the next kind of damage in each pass, so that a short run reaches all files.
      const file = files[(round + tries) % files.length] ?? "";
      const where = await damageFile(join(folder, relative(this.#prepared, file)), damage, this.#prng);
      if (where === undefined) continue;
      await this.#judge(folder, { file: relative(this.#prepared, file), damage: `${damage}, ${where}` });
      break;
    }
    await rm(folder, { recursive: true });
  }

  async #judge(folder: string, what: { readonly file: string; readonly damage: string }): Promise<void> {
    let store: StoreProcess;
    try {
      store = await this.#start(folder);
    } catch (cause) {
      if (!(cause instanceof DidNotStartError)) throw cause;
      this.#injections.push({ ...what, outcome: "closed", isTold: true, detail: cause.message });
      return;
    }
    const faults = await spotCheck(store.client, this.#oracle, this.#oracle.registers());
    const isTold = complaintsOf(store).length > 0;
    await store.kill();
    this.#injections.push({ ...what, outcome: outcomeOf(faults, isTold), isTold, detail: told(faults) });
  }

  /** Damages many blobs of one copy, starts the node once, and judges each blob by itself. */
  async #injectBlobs(files: readonly string[]): Promise<void> {
    const folder = await this.#copy();
    const damaged = new Map<string, { readonly file: string; readonly damage: string }>();
    for (let tries = 0; damaged.size < BLOBS_AT_ONCE && tries < BLOBS_AT_ONCE * TRIES_PER_INJECTION; tries += 1) {
      const file = this.#prng.pick(files);
      const digest = `sha256:${basename(file)}`;
      if (damaged.has(digest)) continue;
      const damage = DAMAGES[tries % DAMAGES.length] ?? "flipped bit";
      const where = await damageFile(join(folder, relative(this.#prepared, file)), damage, this.#prng);
      if (where === undefined) continue;
      damaged.set(digest, { file: relative(this.#prepared, file), damage: `${damage}, ${where}` });
    }
    const store = await this.#start(folder);
    for (const [digest, what] of damaged) {
      const registers = this.#registersOf(what.file);
      const faults = [
        ...(await this.#readPart(store, registers, what.file)),
        ...(await spotCheck(store.client, this.#oracle, registers)),
      ];
      const isTold = await complainsOf(store, digest);
      this.#injections.push({ ...what, outcome: outcomeOf(faults, isTold), isTold, detail: told(faults) });
    }
    await store.kill();
    await rm(folder, { recursive: true });
  }

  /** Reads a part of a damaged blob, before anybody has read the whole. */
  async #readPart({ client }: StoreProcess, registers: readonly string[], file: string): Promise<readonly Fault[]> {
    const whole = await readFile(join(this.#prepared, file));
    const start = this.#prng.integer(0, whole.length - 1);
    const end = this.#prng.integer(start, whole.length - 1);
    const faults: Fault[] = [];
    for (const name of registers) {
      const [, repo = "", digest = ""] = name.split(" ");
      const reply = await client.getBlob(repo, digest, { Range: `bytes=${start}-${end}` }).catch(() => undefined);
      if (reply?.status !== 206 || reply.body.equals(whole.subarray(start, end + 1))) continue;
      faults.push({ kind: "wrong bytes", what: name, detail: `in the part from ${start} to ${end}` });
    }
    return faults;
  }

  async #copy(): Promise<string> {
    this.#copies += 1;
    const folder = join(this.#options.place, `copy-${this.#copies}`);
    await cp(this.#prepared, folder, { recursive: true });
    return folder;
  }
}

/** Warnings and errors in the node's log. */
function complaintsOf({ log }: StoreProcess): readonly string[] {
  return log.filter((line) => /"level":"(?:warn|error)"/.test(line));
}

/** Waits for the complaint, because a node writes its log after its answer. */
async function complainsOf(store: StoreProcess, digest: string): Promise<boolean> {
  const isTold = async (): Promise<boolean> => complaintsOf(store).some((line) => line.includes(digest));
  await eventually(isTold).catch(() => undefined);
  return await isTold();
}

function outcomeOf(faults: readonly Fault[], isTold: boolean): Injection["outcome"] {
  if (faults.some(({ kind }) => LIES.has(kind))) return "lied";
  if (faults.length === 0) return "served";
  return isTold ? "refused" : "silent";
}

function told(faults: readonly Fault[]): string {
  const [first] = faults;
  return first === undefined ? "" : `${faults.length} faults, first ${first.kind} ${first.what}: ${first.detail}`;
}

async function filesBelow(folder: string): Promise<readonly string[]> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .toSorted();
}
