/** A journal and a row store on a simulated disk, whose process can crash or lose power. */
import { everyRowOf } from "../../../cluster-sim/host/host-store.ts";
import { SimJournalFiles } from "../../../cluster-sim/ports/sim-journal-files.ts";
import { SimReserve } from "../../../cluster-sim/ports/sim-reserve.ts";
import { SimRowStore } from "../../../cluster-sim/ports/sim-row-store.ts";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { Prng } from "../../../cluster-sim/prng.ts";
import { World } from "../../../cluster-sim/world.ts";
import type { KvWrite } from "../../../nodes/ports/kv.ts";
import { JournaledKv } from "../../../nodes/storage/kv/journaled-kv.ts";
import { addChecksum, verifyChecksum } from "../../../nodes/storage/schema/envelope.ts";

const SUSPICION = "S";

export type JournaledStoreOptions = {
  readonly seed?: number;
  /** Maximum length of the pauses around each operation. */
  readonly pauseMs?: number;
  readonly segmentBytes?: number;
  readonly checkpointBytesMin?: number;
  /** 0 by default, so that a few distinct rows lead to a checkpoint. */
  readonly outdatedPercent?: number;
};

export class JournaledStore {
  readonly world: World;
  readonly prng: Prng;
  readonly files: SimJournalFiles;
  readonly rows: SimRowStore;
  readonly telemetry = new SimTelemetry();
  /** Number of times that the store was found to be damaged while it was open. */
  damaged = 0;
  /** Free space on the disk of the journal and the rows. */
  freeBytes = Number.POSITIVE_INFINITY;
  /** Called when the reserve has been given up. */
  onReleased: () => void = () => undefined;
  readonly reserve = new SimReserve(
    () => this.freeBytes,
    () => this.onReleased(),
  );
  readonly #sizes: Required<Omit<JournaledStoreOptions, "seed" | "pauseMs">>;
  #kv: JournaledKv | undefined;
  readonly #seed: number;
  #lives = 0;

  constructor({
    seed = 1,
    pauseMs = 0,
    segmentBytes = 400,
    checkpointBytesMin = 1_200,
    outdatedPercent = 0,
  }: JournaledStoreOptions = {}) {
    this.#seed = seed;
    this.world = new World(seed);
    this.prng = new Prng(`workload ${seed}`);
    const pause = async (): Promise<void> => {
      if (pauseMs > 0) await this.world.delay(pauseMs * this.prng.fraction());
    };
    this.files = new SimJournalFiles({ pause, prng: new Prng(`files ${seed}`) });
    this.rows = new SimRowStore({ pause, prng: new Prng(`rows ${seed}`) });
    this.#sizes = { segmentBytes, checkpointBytesMin, outdatedPercent };
  }

  get kv(): JournaledKv {
    if (this.#kv === undefined) throw new Error("the store is not open");
    return this.#kv;
  }

  async open(): Promise<void> {
    await this.world.run(this.beginOpening());
  }

  /** Like `open`, but the caller lets the time pass, and so can interrupt it. */
  async beginOpening(): Promise<void> {
    this.#lives += 1;
    const { rows: place, telemetry, reserve } = this;
    const files = this.files.connect();
    const random = new Prng(`random ${this.#seed} ${this.#lives}`);
    const onDamaged = (): void => {
      this.damaged += 1;
    };
    const deps = { files, place, random, telemetry, reserve, onDamaged, ...this.#sizes };
    this.#kv = await JournaledKv.open(deps);
  }

  async put(pairs: Readonly<Record<string, string>>): Promise<void> {
    await this.kv.commit(Object.entries(pairs).map(([key, value]) => putOf(key, value)));
  }

  async close(): Promise<void> {
    await this.world.run(this.kv.close());
    this.#kv = undefined;
  }

  /** Ends the process, or cuts the power of the whole machine. Operations in progress fail. */
  end(how: "crash" | "power"): void {
    this.#kv = undefined;
    if (how === "crash") {
      this.files.crash();
      this.rows.crash();
    } else {
      this.files.cutPower();
      this.rows.cutPower();
    }
  }

  /** Returns every row but a suspicion. @throws when the checksum of one is wrong. */
  async contents(): Promise<Readonly<Record<string, string>>> {
    const found: Record<string, string> = {};
    await this.world.run(
      (async () => {
        for await (const { key, value } of everyRowOf(this.kv)) {
          const name = Buffer.from(key).toString();
          if (name !== SUSPICION) found[name] = Buffer.from(verifyChecksum(key, value)).toString();
        }
      })(),
    );
    return found;
  }

  /** Names of the journal's files, segments or checkpoints. */
  filesOf(kind: "segment" | "checkpoint"): readonly string[] {
    return [...this.files.contents.keys()].filter((name) => name.startsWith(kind)).toSorted();
  }
}

export function putOf(name: string, value: string): KvWrite {
  const key = Buffer.from(name);
  return { kind: "put", key, value: addChecksum(key, Buffer.from(value)) };
}
