/**
 * The registry of the scale cell: one node with a retention rule and a quota. It has a repository for every hundred
 * images, and a tenth of the images are in one of them.
 */
import { existsSync } from "node:fs";
import { cp, link, readdir, rename, rm } from "node:fs/promises";
import { basename, join } from "node:path";
import { codeOf } from "../../../nodes/platform/system/system-error.ts";
import type { GcCluster } from "../../../shared/api/gc.ts";
import { pause, type ServerPool } from "../harness/contestants.ts";
import { fillWithImages, REPOSITORIES } from "../harness/fill-with-images.ts";
import { fiveBlobs, pushImages } from "../harness/push-images.ts";
import { type Figure, MeasuredNode, secondsOf } from "./measured-node.ts";

export const IMAGES_MIN = 1_000;
export const LARGE_REPOSITORY = "bench/app0";
export const QUOTA = 'quotas: [{ match: "**", size: 1TiB }]\n';
export const POLICY = `retention: [{ match: "**", keepLast: 200000 }]\n${QUOTA}`;
const AGE_MS = 2 * 3_600_000;
/** Retention, the check of the tables and an overdue collection begin within this time of a start. */
export const FIRST_PASSES_MS = 32_000;

export function repositoriesOf(images: number): number {
  return Math.max(REPOSITORIES, Math.floor(images / 100));
}

/** Returns the number of the repository that has the stored image `index`. */
export function repositoryOf(index: number, images: number): number {
  return index % 10 === 0 ? 0 : 1 + ((index - Math.ceil(index / 10)) % (repositoriesOf(images) - 1));
}

/**
 * Creates `store` unless it exists. The images are written straight into it, so the first start has all of them to
 * read, as after an upgrade.
 */
export async function* prepareStore(pool: ServerPool, store: string, images: number): AsyncGenerator<Figure, void> {
  if (existsSync(store)) return;
  const data = `${store}.new`;
  await rm(data, { recursive: true, force: true });
  const shape = {
    blobsOf: fiveBlobs,
    ageMs: AGE_MS,
    policy: POLICY,
    repositoryOf: (index: number) => repositoryOf(index, images),
  };
  await fillWithImages(data, images, shape);

  const node = await MeasuredNode.start(pool, "us-1", data);
  const push = pushImages(node.server.address, images, images + 1);
  yield { name: "first push under a new quota, s", value: await secondsOf(push), target: 1 };
  yield* node.measure("first reading of all images", async () => await node.untilIdle());
  await pool.stop(node.server.pid);
  // Retention may pause for an hour before it reads the remaining repositories, but not after a start.
  const restarted = await MeasuredNode.start(pool, "us-1", data);
  yield* restarted.measure("rest of retention's first pass", async () => await untilSettled(restarted));
  // The first cycle of collection would otherwise begin in the middle of some measurement.
  const { nodes } = await restarted.api<GcCluster>("gc");
  if (nodes[0]?.cycle === undefined) await restarted.api("gc/run", "POST");
  await pool.stop(restarted.server.pid);
  await rename(data, store);
}

/** Resolves when the work that follows a start is done. */
export async function untilSettled(node: MeasuredNode): Promise<void> {
  await pause(FIRST_PASSES_MS);
  await node.untilIdle();
}

/** Links the files that a node never changes, which are nearly all: its tables, and its journal but for the last file. */
async function copyStore(source: string, target: string): Promise<void> {
  const lastSegment = (await readdir(join(source, "journal"))).toSorted().at(-1);
  const filter = async (from: string, to: string): Promise<boolean> => {
    const isFinal = /(\.ldb|\/(segment|checkpoint)-\d+)$/.test(from) && basename(from) !== lastSegment;
    return !isFinal || !(await isLinked(from, to));
  };
  await cp(source, target, { recursive: true, filter });
}

/** Returns false if the two are on different file systems. */
async function isLinked(source: string, target: string): Promise<boolean> {
  try {
    await link(source, target);
    return true;
  } catch (cause) {
    if (codeOf(cause) === "EXDEV") return false;
    throw cause;
  }
}

export class LargeRegistry {
  readonly pool: ServerPool;
  readonly data: string;
  /** The number of images that were written into the store. */
  readonly filled: number;
  node: MeasuredNode;
  #nextIndex: number;

  private constructor(pool: ServerPool, data: string, filled: number, node: MeasuredNode) {
    this.pool = pool;
    this.data = data;
    this.filled = filled;
    this.node = node;
    this.#nextIndex = filled + 1;
  }

  static async startOnCopy(pool: ServerPool, store: string, images: number): Promise<LargeRegistry> {
    const data = join(pool.folder, "large");
    await copyStore(store, data);
    const registry = new LargeRegistry(pool, data, images, await MeasuredNode.start(pool, "us-1", data));
    await untilSettled(registry.node);
    return registry;
  }

  async restart(): Promise<void> {
    await this.pool.stop(this.node.server.pid);
    this.node = await MeasuredNode.start(this.pool, "us-1", this.data);
  }

  /** Returns the first of `count` numbers that no image has yet. */
  takeIndexes(count: number): number {
    this.#nextIndex += count;
    return this.#nextIndex - count;
  }

  async push(count: number): Promise<void> {
    const from = this.takeIndexes(count);
    await pushImages(this.node.server.address, from, from + count);
  }
}
