/** Adds a snapshot of a running node to a backup directory. `registry/backup/backups.ts` says why it is consistent. */
import { BACKUP_LEASE_MS, BACKUPS_API, type BackupJson } from "../../../shared/api/backups.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { unawaited } from "../../../shared/unawaited.ts";
import { download } from "../../platform/registry-client/download.ts";
import type { HttpResponse } from "../../platform/registry-client/http/message.ts";
import type { DumpedImages } from "../../storage/backup/dumped-images.ts";
import { DATA_FORMAT } from "../../storage/repair/upgrades.ts";
import { ContentMismatchError, verifyStream } from "../images/verify-stream.ts";
import type { ManagementClient } from "../remote/management-client.ts";
import { CliError, EXIT, hasExitCode, ignoreErrors } from "../terminal/cli-error.ts";
import type { TransferProgress } from "../terminal/progress.ts";
import { type BackupDirectory, type Snapshot, sizeOf, verifyFile } from "./backup-directory.ts";
import { forEachBlob, withProgress } from "./blob-copying.ts";
import { type ConfirmRemoval, type Pruned, pruneSnapshots } from "./prune-snapshots.ts";
import { absentBlobs, type Gaps, gapsOf, type PartlyCached, partlyCachedOf, regionsAllowing } from "./snapshot-gaps.ts";

const RENEW_EVERY_MS = BACKUP_LEASE_MS / 5;
const RELEASE_TIMEOUT_MS = 2_000;

export type BackupFlags = {
  readonly heldOnly?: true;
  readonly allowExcluded?: true;
  readonly verify?: boolean;
  readonly keep?: number;
};
type BackupRun = BackupFlags & {
  readonly client: ManagementClient;
  readonly directory: BackupDirectory;
  readonly progress: TransferProgress;
  readonly confirmRemoval: ConfirmRemoval;
  readonly signal: AbortSignal;
};

type WrittenSnapshot = Gaps & {
  readonly snapshot: string;
  readonly node: string;
  readonly blobs: number;
  readonly copiedBlobs: number;
  readonly copiedBytes: number;
  /** Blobs that were left out because only other nodes hold them. */
  readonly blobsElsewhere: number;
  readonly missing: readonly Digest[];
  readonly partlyCached: PartlyCached;
  readonly accepted: Snapshot["accepted"];
  /** For each excluded repository, the members' regions that may hold it. */
  readonly backUpIn: Record<string, readonly string[]>;
  /** Nodes whose latest changes may be missing. `undefined` with `--held-only`. */
  readonly behind: readonly string[] | undefined;
  /** Earlier snapshots with changes that the node has since lost, e.g. after a disk wipe. */
  readonly forgotten: readonly string[];
};
type Download = { readonly response: HttpResponse; readonly dump: AsyncIterable<Uint8Array> };
export type BackupResult = WrittenSnapshot & Pruned;

export async function takeBackup(run: BackupRun): Promise<BackupResult> {
  const { directory, keep, signal } = run;
  await using cleanup = new AsyncDisposableStack();
  // `isHarmless`: if the request reaches the wrong node, the lease that it creates there simply expires.
  const source = await (await clientForSourceNode(run)).request(BACKUPS_API.begin, { isHarmless: true }, signal);
  const client = run.client.at(source.node);
  cleanup.use(holdLease(client, source.id, signal));
  directory.expectReadable(source);
  await directory.create();
  cleanup.use(await directory.lock());
  await expectSameNode(directory, source);

  const written = await writeSnapshot({ ...run, client }, source);
  if (keep === undefined) return { ...written, removed: [], retained: [] };
  const isAlone = await reachesNoPeer(client, signal);
  const pruned = await pruneSnapshots(directory, keep, signal, { isAlone, confirmRemoval: run.confirmRemoval });
  return { ...written, ...pruned };
}

async function writeSnapshot(run: BackupRun, source: BackupJson): Promise<WrittenSnapshot> {
  const { client, directory, signal } = run;
  const all = run.heldOnly !== true;
  const accepted = { elsewhere: !all, excluded: !all || run.allowExcluded === true };
  const catchUp = { params: { id: source.id }, isHarmless: true } as const;
  const caughtUp = all ? await client.request(BACKUPS_API.catchUp, catchUp, signal) : undefined;
  const name = await directory.nextName(Date.now());
  const first = await copyState(run, source.id, name);
  // A layer just fetched from an upstream is served only with its verification record, which the first dump predates.
  const needsSecondDump = all && !absentBlobs(first.gaps.incomplete).isDisjointFrom(first.files);
  const second = needsSecondDump ? await copyState(run, source.id, name) : undefined;
  const { region, metadata, images, elsewhere, fetched, missing, files, gaps } = second ?? first;

  const members = gaps.excluded.length === 0 ? [] : (await client.cluster(signal)).members;
  const regions = members.flatMap((member) => member.region ?? []);
  const forgotten = await snapshotsWithLostChanges(directory, images);
  const origin = await images.origin();
  const firstSnapshots = {
    ...(origin !== undefined && { [origin]: name }),
    ...(await lastDescription(directory))?.firstSnapshots,
  };
  const facts = { all, accepted, forgotten, firstSnapshots, ...caughtUp, ...(region === undefined ? {} : { region }) };
  await directory.commit(name, {
    // A node that reports format 4 may have got its first floor, and so format 5, since the backup began.
    source: { ...source, dataFormat: DATA_FORMAT },
    metadata,
    fetched: [...fetched],
    missing,
    ...facts,
  });
  return {
    snapshot: name,
    node: source.node,
    blobs: files.size,
    copiedBlobs: first.copiedBlobs + (second?.copiedBlobs ?? 0),
    copiedBytes: first.copiedBytes + (second?.copiedBytes ?? 0),
    blobsElsewhere: elsewhere.difference(fetched).size,
    missing,
    ...gaps,
    partlyCached: await partlyCachedOf(images, files, gaps),
    accepted,
    backUpIn: await regionsAllowing(images, gaps.excluded, regions),
    behind: caughtUp?.behind,
    forgotten,
  };
}

/** Writes the metadata under `name`, and copies the blobs that go with it. */
async function copyState(run: BackupRun, id: string, name: string) {
  const { directory, heldOnly } = run;
  const { response, dump } = (await patchPrevious(run, id)) ?? (await downloadDump(run, id));
  const region = response.header("meridian-region");
  const metadata = await directory.writeMetadata(name, dump);

  const images = await directory.images(name, metadata);
  const [stored, lost] = [await images.storedBlobs(), await images.lostBlobs()];
  const localGaps = await gapsOf(images, stored, region);
  const elsewhere = absentBlobs(localGaps.incomplete);
  const fetched = heldOnly === true ? lost : lost.union(elsewhere);
  const { missing, ...copied } = await copyBlobs(run, id, fetched.union(stored), stored);
  const files = fetched.union(stored).difference(new Set(missing));
  const gaps = fetched.size + missing.length === 0 ? localGaps : await gapsOf(images, files, region);
  return { region, metadata, images, elsewhere, fetched, missing, files, gaps, ...copied };
}

/** Returns `undefined` if the previous snapshot is damaged, or the node cannot tell what has changed since. */
async function patchPrevious({ client, directory, signal }: BackupRun, id: string): Promise<Download | undefined> {
  const previous = (await directory.names()).at(-1);
  const base = previous === undefined ? undefined : await directory.openIfIntact(previous);
  if (base?.source.position === undefined) return undefined;
  const call = { params: { id }, query: { since: base.source.position } };
  const response = await ignoreErrors([EXIT.notFound], client.stream(BACKUPS_API.patch, call, signal));
  return response && { response, dump: directory.patched(base, response.body) };
}

async function downloadDump({ client, signal }: BackupRun, id: string): Promise<Download> {
  const response = await client.stream(BACKUPS_API.metadata, { params: { id } }, signal);
  return { response, dump: response.body };
}

/** Compares only the previous snapshot and those in its `forgotten` list, because it supersedes all others. */
export async function snapshotsWithLostChanges(directory: BackupDirectory, images: DumpedImages): Promise<string[]> {
  const previous = (await directory.names()).at(-1);
  if (previous === undefined) return [];
  const forgotten: string[] = [];
  for (const name of [...((await directory.describe(previous))?.forgotten ?? []), previous]) {
    const earlier = await directory.openIfIntact(name);
    const hadLostThem = name !== previous;
    if (earlier !== undefined && !(await images.includesChangesOf(earlier.images, hadLostThem))) forgotten.push(name);
  }
  return forgotten;
}

async function copyBlobs(
  run: BackupRun,
  id: string,
  digests: ReadonlySet<Digest>,
  sizes: ReadonlyMap<Digest, number>,
): Promise<{ copiedBlobs: number; copiedBytes: number; missing: Digest[] }> {
  const copied = { copiedBlobs: 0, copiedBytes: 0 };
  const missing: Digest[] = [];
  await forEachBlob(digests, async (digest) => {
    run.signal.throwIfAborted();
    if (await hasBlob(run, digest, sizes.get(digest))) return;
    const size = await copyBlob(run, id, digest).catch(async (cause: unknown) => {
      // A node aborts the download if the blob is corrupt or its holder is lost, and the rest then comes from another
      // copy. A retry gets all of that copy, or a 404.
      if (!(cause instanceof ContentMismatchError || hasExitCode(cause, EXIT.unreachable))) throw cause;
      return await copyBlob(run, id, digest);
    });
    if (size === undefined) missing.push(digest);
    else copied.copiedBlobs += 1;
    copied.copiedBytes += size ?? 0;
  });
  return { ...copied, missing };
}

async function hasBlob(run: BackupRun, digest: Digest, size: number | undefined): Promise<boolean> {
  // The default promises a full restore, and `--keep` deletes older snapshots, so both hash blobs and do not trust sizes.
  const { directory, verify = run.heldOnly !== true || run.keep !== undefined } = run;
  if (verify) return (await verifyFile(directory.blobPath(digest), digest)) === undefined;
  const found = await sizeOf(directory.blobPath(digest));
  return found !== undefined && found === (size ?? found);
}

/** Returns the blob's size; `undefined` when no node can provide it. */
async function copyBlob(
  { client, directory, progress, signal }: BackupRun,
  id: string,
  digest: Digest,
): Promise<number | undefined> {
  const get = async (headers: Readonly<Record<string, string>>): Promise<HttpResponse> =>
    await client.stream(BACKUPS_API.blob, { params: { id, digest }, headers }, signal);
  try {
    const opened = await get({});
    const blob = { digest, size: Number(opened.header("content-length")) };
    const chunks = download({ size: blob.size, opened, get }, signal);
    await directory.writeBlob(digest, withProgress(progress, blob, verifyStream(blob, chunks)));
    return blob.size;
  } catch (cause) {
    if (hasExitCode(cause, EXIT.notFound)) return undefined;
    throw cause;
  }
}

/** Renews the lease until disposed. Ignores errors: a lost lease fails the next download, and a leaked one expires. */
function holdLease(client: ManagementClient, id: string, signal: AbortSignal): AsyncDisposable {
  const send = async (action: "renew" | "end", until: AbortSignal): Promise<void> => {
    await client.request(BACKUPS_API[action], { params: { id }, isHarmless: true }, until).catch(() => undefined);
  };
  const renewal = setInterval(() => unawaited(send("renew", signal)), RENEW_EVERY_MS);
  return {
    [Symbol.asyncDispose]: async () => {
      clearInterval(renewal);
      await send("end", AbortSignal.timeout(RELEASE_TIMEOUT_MS));
    },
  };
}

async function reachesNoPeer(client: ManagementClient, signal: AbortSignal): Promise<boolean> {
  const { members } = await client.cluster(signal);
  return members.every(({ self, reachability }) => self || reachability !== "reachable");
}

/** Behind a load balancer, addresses the node that the directory's earlier snapshots came from. */
async function clientForSourceNode({ client, directory, signal }: BackupRun): Promise<ManagementClient> {
  const before = client.node === undefined ? (await lastDescription(directory))?.source : undefined;
  if (before === undefined) return client;
  const { cluster, members } = await client.cluster(signal);
  const isNodeAddress = members.filter(({ registry = "" }) => URL.parse(registry)?.host === client.host).length === 1;
  const isMember = cluster === before.cluster && members.some(({ node }) => node === before.node);
  return isMember && !isNodeAddress ? client.at(before.node) : client;
}

async function lastDescription(directory: BackupDirectory): Promise<Snapshot | undefined> {
  let last: Snapshot | undefined;
  for (const name of (await directory.names()).toReversed()) last ??= await directory.describe(name);
  return last;
}

async function expectSameNode(directory: BackupDirectory, { cluster, node }: BackupJson): Promise<void> {
  const before = (await lastDescription(directory))?.source;
  if (before === undefined || (before.cluster === cluster && before.node === node)) return;
  throw new CliError({
    exitCode: EXIT.conflict,
    what: `the directory holds backups of ${before.node} in cluster ${before.cluster}, but this is ${node} in ${cluster}`,
    where: directory.root,
    hint: "give each node a directory of its own, and name the node with --node or --server",
  });
}
