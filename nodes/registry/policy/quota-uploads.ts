/**
 * Charges quotas for bytes that no manifest references yet: open sessions, finished ("unnamed") blobs, and copies of
 * those from other nodes. Only received bytes count, and each digest counts once.
 *
 * Most clients send the digest last. Until then, an upload is optimistically assumed to duplicate an already counted
 * blob, or another upload with the same first bytes. The check on completion is exact.
 */

import { totalSize } from "../../../shared/collections/total-size.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { UnfinishedUploads } from "../../cluster/uploads/unfinished-uploads.ts";
import type { UnnamedBlob, UnnamedBlobs } from "../../cluster/uploads/unnamed-blobs.ts";
import type { UnfinishedSession, Uploads } from "../../storage/uploads/uploads.ts";

/** Far from the limit, an upload grows by this much between two checks. */
const CHECK_INTERVAL_BYTES = 16 * 1024 * 1024;
/** Limit on the bytes in a quota's open sessions, as a multiple of the quota. */
const STAGED_FACTOR_MAX = 2;
/** Up to this many uploads with equal first bytes count as one: parallel jobs and retries send the same layer. */
const DUPLICATES_MAX = 16;

/** An upload or peer copy in progress. It counts from its first check until `release`. */
export type ActiveUpload = {
  readonly repo: RepositoryName;
  /** The upload session's ID, if there is one. */
  readonly id: string | undefined;
  readonly digest: Digest | undefined;
  /** The first bytes, if known. They identify likely duplicates. */
  beginning: string;
  size: number;
  /** The upload needs no further check up to this size. The check of another upload may reset it. */
  allowedBytes: number;
  /** Whether the upload fits only if it turns out to duplicate a blob that is already counted. */
  isInDoubt: boolean;
  isComplete: boolean;
};

/** `stated`: the size is only declared, so nothing is reserved. `whole`: the upload is complete. */
export type SizeCheck = { readonly size: number; readonly stage: "stated" | "growing" | "whole" };

/** A view of one quota, valid while its ledger is locked. */
export type QuotaView = {
  readonly limitBytes: number;
  readonly covers: (repo: RepositoryName) => boolean;
  /** An upper bound on the bytes that manifests reference. */
  readonly usedBytesMax: number;
  /** Returns the exact bytes that manifests reference, and the sizes of the `digests` among them. */
  readonly read: (digests: readonly Digest[]) => Promise<Counted>;
};

type Counted = { readonly usedBytes: number; readonly sizes: ReadonlyMap<Digest, number> };
type OpenUpload = Pick<ActiveUpload, "digest" | "beginning" | "size" | "isComplete"> & {
  readonly session?: UnfinishedSession;
};
type Pending = { readonly blobs: readonly UnnamedBlob[]; readonly open: readonly OpenUpload[] };

/** `usedBytes` includes `uploadBytes`. */
export type UploadUsage = { readonly usedBytes: number; readonly uploadBytes: number };
export type QuotaRefusal = UploadUsage & { readonly reason: "exceeded" | "crowded" };

export type QuotaUploadsDeps = {
  readonly uploads: Pick<Uploads, "unfinished" | "discardAbandoned">;
  readonly unnamed: Pick<UnnamedBlobs, "list" | "totalBytes" | "update" | "isAbandoned">;
  readonly unfinished: Pick<UnfinishedUploads, "scheduleRemoval">;
};

export class QuotaUploads {
  readonly #deps: QuotaUploadsDeps;
  readonly #active = new Set<ActiveUpload>();

  constructor(deps: QuotaUploadsDeps) {
    this.#deps = deps;
  }

  /** Admits the upload at the size in `check`. Discards abandoned uploads if it fits only without them. */
  async admit(view: QuotaView, upload: ActiveUpload, check: SizeCheck): Promise<QuotaRefusal | undefined> {
    const headroomBytes = view.limitBytes - view.usedBytesMax - check.size - CHECK_INTERVAL_BYTES;
    const isFarFromLimit = this.#nodeBytesMax() <= headroomBytes || this.#claimedBytes(view, upload) <= headroomBytes;
    if (!isFarFromLimit) {
      for (const other of this.#othersIn(view, upload)) other.allowedBytes = 0;
      const refusal = await this.#checkExactly(view, upload, check);
      if (refusal !== undefined) this.release(upload);
      if (refusal !== undefined) return refusal;
    }
    if (check.stage === "stated") return undefined;
    upload.size = check.size;
    upload.allowedBytes = isFarFromLimit ? check.size + CHECK_INTERVAL_BYTES : 0;
    upload.isComplete = check.stage === "whole";
    this.#active.add(upload);
    return undefined;
  }

  /** Stops counting the upload. Its session or its blob, if there is one, counts from now on. */
  release(upload: ActiveUpload): void {
    this.#active.delete(upload);
  }

  async usage(view: QuotaView): Promise<UploadUsage> {
    const { pending, counted } = await this.#read(view, undefined);
    const { storedBytes, withDigestBytes, noDigestBytes } = totalsOf(counted, pending);
    const usedBytes = storedBytes + withDigestBytes + noDigestBytes;
    return { usedBytes, uploadBytes: usedBytes - counted.usedBytes };
  }

  /** Discards the abandoned blobs of an exceeded quota, as when pushes at other nodes have filled it. */
  async discardExcess(view: QuotaView): Promise<void> {
    const { unnamed, unfinished } = this.#deps;
    if (view.usedBytesMax + totalSize(this.#pending(view, undefined).blobs) <= view.limitBytes) return;
    const { pending, counted } = await this.#read(view, undefined);
    if (totalsOf(counted, pending).storedBytes <= view.limitBytes) return;
    unfinished.scheduleRemoval(pending.blobs.filter(({ digest }) => unnamed.isAbandoned(digest)));
  }

  /** A cheap upper bound on any quota's `#claimedBytes`, which would visit thousands of blobs on a busy node. */
  #nodeBytesMax(): number {
    const { unnamed, uploads } = this.#deps;
    let bytes = unnamed.totalBytes + totalSize(uploads.unfinished());
    for (const { allowedBytes, size } of this.#active) bytes += Math.max(allowedBytes, size);
    return bytes;
  }

  /** Sums the bytes that the quota's other uploads have received, or may receive without a further check. */
  #claimedBytes(view: QuotaView, upload: ActiveUpload): number {
    const { blobs, open } = this.#pending(view, upload);
    const ahead = this.#othersIn(view, upload).map(({ allowedBytes, size }) => Math.max(0, allowedBytes - size));
    return ahead.reduce((sum, bytes) => sum + bytes, totalSize([...blobs, ...open]));
  }

  #othersIn({ covers }: QuotaView, upload: ActiveUpload): readonly ActiveUpload[] {
    return [...this.#active].filter((other) => other !== upload && covers(other.repo));
  }

  async #checkExactly(
    view: QuotaView,
    upload: ActiveUpload,
    { size, stage }: SizeCheck,
  ): Promise<QuotaRefusal | undefined> {
    const { unnamed, unfinished, uploads } = this.#deps;
    const { pending: all, counted } = await this.#read(view, upload);
    // Incomplete uploads count only against a growing one: the first to finish wins, and a declared size ignores them.
    const pending = stage === "growing" ? all : { ...all, open: all.open.filter(({ isComplete }) => isComplete) };
    const own = { ...upload, size, isComplete: false };
    const refusalWith = (others: Pending): QuotaRefusal | undefined => refusalOf(view.limitBytes, counted, others, own);

    let kept = pending;
    if (refusalWith(pending) !== undefined) {
      const blobs = pending.blobs.filter(({ digest }) => digest === own.digest || !unnamed.isAbandoned(digest));
      kept = { blobs, open: pending.open.filter(({ session }) => session?.isAbandoned !== true) };
      const refusal = refusalWith(kept);
      if (refusal !== undefined || stage === "stated") return refusal;
      unfinished.scheduleRemoval([...new Set(pending.blobs).difference(new Set(blobs))]);
      await uploads.discardAbandoned(
        all.open.flatMap(({ session }) => (session?.isAbandoned === true ? [session] : [])),
      );
    }
    upload.isInDoubt = own.digest === undefined && totalsOf(counted, kept).storedBytes + size > view.limitBytes;
    return undefined;
  }

  async #read(view: QuotaView, except: ActiveUpload | undefined): Promise<{ pending: Pending; counted: Counted }> {
    await this.#deps.unnamed.update();
    const pending = this.#pending(view, except);
    const digests = [...pending.blobs, ...pending.open, except].flatMap((one) => one?.digest ?? []);
    return { pending, counted: await view.read(digests) };
  }

  #pending({ covers }: QuotaView, except: ActiveUpload | undefined): Pending {
    const { unnamed, uploads } = this.#deps;
    const active = [...this.#active].filter(({ repo }) => covers(repo));
    const arriving = new Set([...active, except].map((upload) => upload?.id));
    const sessions = uploads.unfinished().filter(({ repo, id }) => covers(repo) && !arriving.has(id));
    return {
      blobs: unnamed.list().filter(({ repos, isBeingRemoved }) => !isBeingRemoved && repos.values().some(covers)),
      open: [
        ...active.filter((upload) => upload !== except),
        ...sessions.map((session) => ({ ...session, digest: undefined, isComplete: false, session })),
      ],
    };
  }
}

function refusalOf(limitBytes: number, counted: Counted, others: Pending, own: OpenUpload): QuotaRefusal | undefined {
  const before = totalsOf(counted, others);
  // A session older than the process or the quota has no recorded first bytes, so any upload may be its duplicate.
  const open = [...others.open.filter(({ session }) => session?.beginning !== ""), own];
  const { storedBytes, withDigestBytes, noDigestBytes } = totalsOf(counted, { ...others, open });
  const usedBytes = before.storedBytes + before.withDigestBytes + before.noDigestBytes;
  const usage = { usedBytes, uploadBytes: usedBytes - counted.usedBytes };

  const countedMax = own.digest === undefined ? storedBytes : (before.sizes.get(own.digest) ?? 0);
  const fitsAlone =
    own.size <= countedMax || storedBytes + own.size - (own.digest === undefined ? 0 : countedMax) <= limitBytes;
  // Uploads without a digest may duplicate stored blobs, so only their excess over the stored total counts.
  const addedBytes = withDigestBytes + Math.max(0, noDigestBytes - storedBytes);
  const isCounted = own.digest !== undefined && own.size <= countedMax;
  if (!isCounted && (!fitsAlone || (addedBytes > 0 && storedBytes + addedBytes > limitBytes))) {
    return { ...usage, reason: "exceeded" };
  }
  const exceedsStaging = stagedBytesOf([...others.open, own]) > STAGED_FACTOR_MAX * Math.max(limitBytes, storedBytes);
  return exceedsStaging ? { ...usage, reason: "crowded" } : undefined;
}

/** Adds up manifests and whole blobs as `storedBytes`, and the open uploads with and without a digest. */
function totalsOf(counted: Counted, { blobs, open }: Pending) {
  const sizes = new Map(counted.sizes);
  let storedBytes = counted.usedBytes;
  for (const { digest, size } of [...blobs, ...open.filter(({ isComplete }) => isComplete)]) {
    if (digest === undefined) continue;
    storedBytes += Math.max(0, size - (sizes.get(digest) ?? 0));
    sizes.set(digest, Math.max(size, sizes.get(digest) ?? 0));
  }

  let [withDigestBytes, noDigestBytes] = [0, 0];
  const growing = open.filter(({ isComplete }) => !isComplete);
  for (const duplicates of Map.groupBy(growing, (one) => (one.beginning === "" ? one : one.beginning)).values()) {
    const added = duplicates.map(({ digest, size }) => size - (digest === undefined ? 0 : (sizes.get(digest) ?? 0)));
    if (duplicates.some(({ digest }) => digest === undefined)) noDigestBytes += Math.max(0, ...added);
    else withDigestBytes += Math.max(0, ...added);
  }
  return { storedBytes, withDigestBytes, noDigestBytes, sizes };
}

function stagedBytesOf(open: readonly OpenUpload[]): number {
  const largestFirst = open.toSorted((left, right) => right.size - left.size);
  const groups = [...Map.groupBy(largestFirst, ({ beginning }) => beginning).values()];
  return totalSize(groups.flatMap((duplicates) => duplicates.filter((_, index) => index % DUPLICATES_MAX === 0)));
}
