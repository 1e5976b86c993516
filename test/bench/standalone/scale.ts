/**
 * Measures a node with a million tags in a hundred thousand repositories: `node test/bench/standalone/scale.ts`. The node's own
 * storage code fills the store. Then a node starts on it, and is asked for what could get slower with size: pages of
 * tags, of the catalogue and of referrers, from all over the store. Exits with 1 when a figure misses its target.
 *
 *   REPOSITORIES=100000  TAGS_EACH=10     and one repository of its own with 10,000 tags and 1,000 referrers
 *   PAGES=1500 of each kind               FOLDER=path keeps the loaded store for the next run
 *   BLOBS=0 files, of 4 KiB and an inode each; a start compares them all with the metadata, and may then take 30 s
 */
import { existsSync, writeFileSync } from "node:fs";
import { mkdtemp, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";

import { BlobFolders } from "../../../nodes/platform/blobs/blob-folders.ts";
import { openDataDirectory } from "../../../nodes/platform/data-directory/data-directory.ts";
import { systemClock } from "../../../nodes/platform/system/system-clock.ts";
import { systemRandom } from "../../../nodes/platform/system/system-random.ts";
import { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import type { Transaction } from "../../../nodes/storage/writer/transaction.ts";
import { parseClusterId, parseNodeId, parseRegion } from "../../../shared/cluster/identity.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag, type RepositoryName } from "../../../shared/oci/reference.ts";
import { imageNamed, type MadeManifest, SILENT } from "../../support/fixtures/metadata-fixture.ts";
import { ServerPool } from "../harness/contestants.ts";
import { type Address, Exchange, requestHead } from "../harness/exchange.ts";
import { residentMiB } from "../harness/processes.ts";
import { atMost, type Judgement, lineOf, medianOf } from "../harness/results.ts";
import { tagMoves } from "../tag-moves.ts";

const REPOSITORIES = Number(process.env["REPOSITORIES"] ?? 100_000);
const TAGS_EACH = Number(process.env["TAGS_EACH"] ?? 10);
const BLOBS = Number(process.env["BLOBS"] ?? 0);
const PAGES = Number(process.env["PAGES"] ?? 1_500);
const LARGE_TAGS = 10_000;
const REFERRERS = 1_000;
const START_MS_MAX = BLOBS === 0 ? 3_000 : 30_000;
const P99_MS_MAX = 20;
/** Memory beyond that of an idle node: the row caches of LevelDB and our own, and one page in progress. */
const GROWTH_MIB_MAX = 128;
const NODE = "scale";
const LARGE = parseRepositoryName("scale/large");
const MANIFEST_MEDIA_TYPE = "application/vnd.oci.image.manifest.v1+json";
const TRANSACTIONS_UNDER_WAY = 256;
const BATCHES_UNDER_WAY = 16;
const BLOBS_PER_TRANSACTION = 100;

async function main(): Promise<void> {
  const kept = process.env["FOLDER"];
  const folder = kept ?? (await mkdtemp(join(process.env["BENCH_FOLDER"] ?? tmpdir(), "meridian-scale-")));
  const pool = new ServerPool(folder);
  try {
    await loadOnce(join(folder, NODE, "data"));
    const judgements = await judge(pool);
    console.log(judgements.map(lineOf).join("\n"));
    if (judgements.some(({ pass }) => !pass)) process.exitCode = 1;
  } finally {
    await pool.stop();
    if (kept === undefined) await rm(folder, { recursive: true, force: true });
  }
}

async function judge(pool: ServerPool): Promise<readonly Judgement[]> {
  // The first start compiles the sources, and writes again what the loader has not flushed.
  await pool.stop((await pool.startNode(NODE)).pid);
  const readyMs: number[] = [];
  for (let start = 0; start < 3; start += 1) {
    const node = await pool.startNode(NODE);
    readyMs.push(node.readyMs);
    await pool.stop(node.pid);
  }
  const { address, pid } = await pool.startNode(NODE);
  const idleMiB = await residentMiB(pid);
  const judgements = [atMost("ms until ready", medianOf(readyMs), START_MS_MAX)];
  for (const [what, targetOf] of QUESTIONS) {
    const times = await timesMs(address, targetOf);
    const p99 = times[Math.floor(times.length * 0.99)] ?? Number.NaN;
    judgements.push(atMost(`${what}, p99 ms`, p99, P99_MS_MAX));
    console.log(`${what}: median ${medianOf(times).toFixed(2)} ms, ${(await residentMiB(pid)).toFixed(0)} MiB`);
  }
  judgements.push(atMost("MiB that all pages have cost", (await residentMiB(pid)) - idleMiB, GROWTH_MIB_MAX));
  return judgements;
}

/** Kinds of request, each with a function that returns the target of the `at`th. */
const QUESTIONS: readonly (readonly [string, (at: number) => string])[] = [
  ["a page of tags of a small repository", (at) => `/v2/${repositoryAt(spread(at, REPOSITORIES))}/tags/list?n=100`],
  [
    "a page of 1,000 tags of a large repository",
    (at) => `/v2/${LARGE}/tags/list?n=1000&last=${tagAt(spread(at, LARGE_TAGS))}`,
  ],
  ["a page of 1,000 of the catalogue", (at) => `/v2/_catalog?n=1000&last=${repositoryAt(spread(at, REPOSITORIES))}`],
  ["a page of referrers", () => `/v2/${LARGE}/referrers/${SUBJECT.digest}`],
  ["a manifest by its tag", (at) => manifestAt(spread(at, REPOSITORIES))],
];

/** Returns the duration of each request, in ascending order. */
async function timesMs(address: Address, targetOf: (at: number) => string): Promise<readonly number[]> {
  const exchange = new Exchange(address);
  const times: number[] = [];
  for (let at = 0; at < PAGES; at += 1) {
    const target = targetOf(at);
    const startedMs = performance.now();
    const { status } = await exchange.ask([requestHead("GET", target, { Accept: MANIFEST_MEDIA_TYPE })]);
    if (status !== 200) throw new Error(`${target} was answered with ${status}`);
    times.push(performance.now() - startedMs);
  }
  exchange.close();
  return times.toSorted((left, right) => left - right);
}

/** Returns numbers that are far apart, and the same in every run. */
function spread(at: number, count: number): number {
  return (at * 7_919_993) % count;
}

function repositoryAt(number: number): RepositoryName {
  return parseRepositoryName(`shop/app${number}`);
}

function manifestAt(repository: number): string {
  return `/v2/${repositoryAt(repository)}/manifests/v1.${repository * TAGS_EACH}`;
}

function tagAt(number: number): ReturnType<typeof parseTag> {
  return parseTag(`v${String(number).padStart(6, "0")}`);
}

const SUBJECT = imageNamed("subject");

async function loadOnce(data: string): Promise<void> {
  if (existsSync(data)) return;
  // A load that was interrupted goes on where it was.
  const draft = `${data}.new`;
  const startedMs = performance.now();
  await load(draft);
  await rename(draft, data);
  console.log(`loaded in ${((performance.now() - startedMs) / 1000).toFixed(0)} s`);
}

async function load(data: string): Promise<void> {
  const { kv, close } = await openDataDirectory(data, SILENT);
  const writeRate = { perSecond: 1e9, burst: 1e9 };
  const deps = { kv, clock: systemClock, random: systemRandom, telemetry: SILENT, writeRate };
  const name = { cluster: parseClusterId("meridian"), node: parseNodeId(NODE), region: parseRegion(NODE) };
  const metadata = await Metadata.open(deps, name);
  const images = { all: 50, perRepository: 1, tagsPerRepository: TAGS_EACH, movesPerHundred: 0 };
  await inTransactions(
    // One more op per repository, to link its manifest.
    tagMoves(REPOSITORIES * (TAGS_EACH + 1), images),
    BATCHES_UNDER_WAY,
    async (batch) => {
      const isThere = metadata.versionVector().upto(batch.origin) >= batch.from + batch.ops.length - 1;
      if (!isThere) await metadata.applyRemote({ kind: "ops", batch });
    },
  );
  const folders = await BlobFolders.open(data);
  await inTransactions(
    transactions(folders),
    TRANSACTIONS_UNDER_WAY,
    async (transaction) => void (await metadata.transact("loader", transaction)),
  );
  console.log(`${metadata.counts().tags} tags in ${metadata.counts().repositories} repositories`);
  await close();
}

async function inTransactions<Item>(
  items: Iterable<Item>,
  atOnce: number,
  work: (item: Item) => Promise<void>,
): Promise<void> {
  const underWay: Promise<void>[] = [];
  for (const item of items) {
    if (underWay.length >= atOnce) await underWay.shift();
    underWay.push(work(item));
  }
  await Promise.all(underWay);
}

type Writing = (transaction: Transaction) => Promise<void>;

function* transactions(folders: BlobFolders): Generator<Writing, void> {
  for (let from = 0; from < BLOBS; from += BLOBS_PER_TRANSACTION) {
    yield storing(folders, from, Math.min(BLOBS, from + BLOBS_PER_TRANSACTION));
  }
  for (let from = 0; from < LARGE_TAGS; from += 100) yield pushing(LARGE, SUBJECT, from, from + 100);
  const { digest, mediaType, bytes } = SUBJECT;
  for (let number = 0; number < REFERRERS; number += 1) {
    const subject = { mediaType, digest, size: bytes.length };
    yield pushing(LARGE, imageNamed(`referrer ${number}`, { subject }), 0, 0);
  }
}

/** Writes the manifest, and its tags from `from` up to, but not including, `to`. */
function pushing(repo: RepositoryName, { digest, mediaType, bytes }: MadeManifest, from: number, to: number): Writing {
  return async (transaction) => {
    await transaction.set(
      { kind: "manifest", repo, digest },
      { kind: "manifest", mediaType, size: bytes.length },
      bytes,
    );
    for (let number = from; number < to; number += 1) {
      await transaction.set({ kind: "tag", repo, tag: tagAt(number) }, { kind: "tag", digest });
    }
  };
}

/** Writes the blobs from `from` up to, but not including, `to`. Their files bypass the disk's port, which syncs each. */
function storing(folders: BlobFolders, from: number, to: number): Writing {
  return async (transaction) => {
    for (let number = from; number < to; number += 1) {
      const bytes = Buffer.from(`blob ${number}`);
      const digest = digestOf(bytes);
      await folders.prepare(digest);
      writeFileSync(folders.blobPath(digest), bytes);
      transaction.storeBlob(digest, bytes.length);
    }
  };
}

await main();
