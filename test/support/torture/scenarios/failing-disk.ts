/**
 * Disks that fail under a running node. Whatever the failure, the node must accept or clearly refuse each request, go
 * on serving reads, and say on `/readyz` why it takes no writes. Restarted on the repaired disk, it must have
 * everything that it acknowledged.
 */
import { execFile } from "node:child_process";
import { truncate, writeFile } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { promisify } from "node:util";

import { digestOf, noise } from "../../fixtures/oci-fixtures.ts";
import { BYTES } from "../harness/ballast.ts";
import { type Answered, CanonicalPush, isClear, isTaken } from "../harness/canonical-push.ts";
import { inspect, spotCheck } from "../harness/inspection.ts";
import { type Fault, Oracle } from "../harness/oracle.ts";
import { PowerDisk } from "../harness/power-disk.ts";
import { DidNotStartError, meridian, type StoreProcess } from "../harness/store-process.ts";
import { type Finding, readiness } from "./exhaustion.ts";

const run = promisify(execFile);

const MIB = 1024 * 1024;
const DISK_MIB = 512;
/** Room for the file system, its journal and the node's reserve, and a little more. */
const BACKED_MIB = 192;
const BLOB_BYTES = 2 * MIB;

export type FailingDiskReport = { readonly ready: string; readonly findings: readonly Finding[] };

/** Writes succeed, but the sync after them fails, as on a thin volume whose pool is full. */
export async function failLateSyncs(place: string): Promise<FailingDiskReport> {
  const disk = await PowerDisk.create(place, { sizeMiB: DISK_MIB, backedMiB: BACKED_MIB });
  return await new FailingDisk(disk).run({
    fail: async () => await BYTES.fill(place),
    repair: async () => {
      await BYTES.release(place);
      await disk.restore();
    },
  });
}

/** The kernel finds an error in the file system, and turns it read-only. */
export async function turnReadOnly(place: string): Promise<FailingDiskReport> {
  const disk = await PowerDisk.create(place, { sizeMiB: DISK_MIB });
  await disk.remount("errors=remount-ro");
  const failing = new FailingDisk(disk);
  return await failing.run({
    fail: async (store) => {
      const { stdout } = await run("findmnt", ["-n", "-o", "SOURCE", disk.path]);
      const trigger = `/sys/fs/ext4/${basename(stdout.trim())}/trigger_fs_error`;
      // A sync that is under way would fail with EIO, and fence the node before any call gets EROFS.
      await store.whilePaused(async () => await writeFile(trigger, "the torture tests"));
    },
    repair: async () => {
      await disk.restore();
      await disk.remount("ro");
      await failing.expectNoStart("read-only");
      await disk.remount("rw");
    },
  });
}

/** Some sectors of a blob can't be read: the disk is cut off in the middle of the blob. */
export async function loseSectors(place: string): Promise<FailingDiskReport> {
  const disk = await PowerDisk.create(place, { sizeMiB: DISK_MIB });
  const failing = new FailingDisk(disk);
  const blob = await failing.storeBlob();
  const whole = `${disk.image}.whole`;
  // This also takes the blob out of the page cache.
  await copyUnmounted(disk, disk.image, whole);
  const store = await meridian()(disk.path);
  const middle = await middleOf(blob.path);
  // A write beyond the cut would extend the image again, and the lost sectors would then read as zeros.
  await run("fsfreeze", ["--freeze", disk.path]);
  await truncate(disk.image, middle);
  const reply = await store.client.getBlob(blob.repo, blob.digest).catch(() => undefined);
  if (reply?.status === 200) failing.find("unreadable", `answered with 200 and ${digestOf(reply.body)}`);
  const { text } = await readiness(store);
  await run("fsfreeze", ["--unfreeze", disk.path]);
  await store.kill();
  await copyUnmounted(disk, whole, disk.image);
  await failing.expectWhole();
  await disk.destroy();
  return { ready: text, findings: failing.findings };
}

type Ways = { readonly fail: (store: StoreProcess) => Promise<void>; readonly repair: () => Promise<void> };

class FailingDisk {
  readonly #disk: PowerDisk;
  readonly #oracle = new Oracle();
  readonly #start = meridian();
  readonly #findings: Finding[] = [];

  constructor(disk: PowerDisk) {
    this.#disk = disk;
  }

  get findings(): readonly Finding[] {
    return this.#findings;
  }

  find(when: string, what: string): void {
    this.#findings.push({ when, what });
  }

  async run({ fail, repair }: Ways): Promise<FailingDiskReport> {
    const store = await this.#start(this.#disk.path);
    await this.#push(store, "before", isTaken);
    await fail(store);
    await this.#push(store, "during", isClear);
    const { text } = await readiness(store);
    if (!text.includes("fenced")) this.find("during", `not fenced: ${text}`);
    this.#report("during", await spotCheck(store.client, this.#oracle, this.#oracle.registers()));
    await store.kill();
    await repair();
    await this.expectWhole();
    await this.#disk.destroy();
    return { ready: text, findings: this.#findings };
  }

  /** Returns a blob that a node has stored before it was killed. */
  async storeBlob(): Promise<{ readonly repo: string; readonly digest: string; readonly path: string }> {
    const first = await this.#start(this.#disk.path);
    await this.#push(first, "before", isTaken);
    const digest = await first.client.pushBlob("sectors/lost", noise(BLOB_BYTES, "sectors"));
    await first.kill();
    const hex = digest.slice("sha256:".length);
    const path = `${this.#disk.path}/data/blobs/sha256/${hex.slice(0, 2)}/${hex}`;
    return { repo: "sectors/lost", digest, path };
  }

  /** Checks that a restarted node has everything that was acknowledged, and takes writes. */
  async expectWhole(): Promise<void> {
    const store = await this.#start(this.#disk.path);
    this.#report("repaired", await inspect(store.client, this.#oracle, this.#oracle.registers()));
    await this.#push(store, "repaired", isTaken);
    const { status, text } = await readiness(store);
    if (status !== 200) this.find("repaired", `not ready: ${text}`);
    await store.kill();
  }

  async expectNoStart(why: string): Promise<void> {
    try {
      const store = await this.#start(this.#disk.path);
      await store.kill();
      this.find("starting", "it starts all the same");
    } catch (cause) {
      if (!(cause instanceof DidNotStartError)) throw cause;
      if (!cause.message.includes(why)) this.find("starting", cause.message);
    }
  }

  async #push(store: StoreProcess, name: string, isRight: (answered: Answered) => boolean): Promise<void> {
    const answers = await new CanonicalPush(store.client, this.#oracle, name).run();
    for (const answered of answers) {
      if (!isRight(answered)) this.find(name, `${answered.request}: ${answered.status}`);
    }
  }

  #report(when: string, faults: readonly Fault[]): void {
    for (const { kind, what, detail } of faults) this.find(when, `${kind}: ${what}: ${detail}`);
  }
}

/** Returns the position on the disk, in bytes, of the middle of the blob at `path`. */
async function middleOf(path: string): Promise<number> {
  const { stdout } = await run("filefrag", ["-v", "-b1", path], { cwd: dirname(path) });
  const first = /^ *0: +\d+\.\. *\d+: +(?<start>\d+)\.\./m.exec(stdout)?.groups?.["start"];
  if (first === undefined) throw new Error(`filefrag says nothing of ${path}: ${stdout}`);
  return Number(first) + BLOB_BYTES / 2;
}

async function copyUnmounted(disk: PowerDisk, from: string, to: string): Promise<void> {
  await disk.unmount();
  await run("cp", ["--sparse=always", from, to]);
  await disk.mount();
}
