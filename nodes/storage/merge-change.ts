/**
 * Applies one change to the rows: the register is merged, and everything that follows from it is updated in the same
 * turn. A local push and an op from another continent go the same way.
 *
 * What is shown follows three rules. A manifest is *complete* once its bytes and those of all manifests below it are
 * here; it never becomes incomplete again. A manifest *counts* in its repository (for referrers, names of blobs,
 * listings) while it is linked there and complete. A tag shows its winner once the winner's manifest counts. Until then
 * it shows the best sibling whose manifest does, otherwise what it showed before. So a pull never fails because an op
 * has arrived before the bytes that it names.
 */
import { MalformedBytesError } from "../../shared/bytes.ts";
import { type Change, encodeKey, encodeRegister } from "../../shared/change.ts";
import { type Digest, hasDigest } from "../../shared/digest.ts";
import { unreachable } from "../../shared/invariant.ts";
import { TAG_HISTORY_MOVES_MAX } from "../../shared/limits.ts";
import { type Manifest, mediaTypeByShape, readManifest } from "../../shared/manifest.ts";
import type { RepositoryName, Tag } from "../../shared/reference.ts";
import {
  type Context,
  isCovered,
  isLater,
  mergeRegisters,
  type Register,
  sameDot,
  type Version,
  winnerOf,
} from "../../shared/register.ts";
import { sha256 } from "../../shared/sha256.ts";
import * as keys from "./keys.ts";
import { mediaTypeOf, RowReader } from "./row-reader.ts";
import {
  type CountersRow,
  decodeCounters,
  encodeContent,
  encodeCounters,
  encodeMove,
  encodeReferrer,
  encodeRepository,
  encodeTagRow,
  NO_COUNTERS,
  referrerRowOf,
  type TagRow,
} from "./rows.ts";
import type { Overlay } from "./view.ts";

/** One move more than is shown, because it tells what the oldest shown one replaced. */
const MOVES_KEPT = TAG_HISTORY_MOVES_MAX + 1;
/** How many moves may gather beyond the limit before the oldest are removed, so that most writes trim nothing. */
const HISTORY_SLACK = 14;

/** Modulus of the sum over all registers. */
export const STATE_SUM_MODULUS = 1n << 128n;

type TagName = { readonly repo: RepositoryName; readonly tag: Tag };

/** Effects of a merge that the caller reports. */
export type MergeOutcome = { readonly isChanged: boolean; readonly isNewConflict: boolean };

/** All methods but `finish` must be called inside `Overlay.decide`. */
export class MergeChange {
  readonly #rows: Overlay;
  readonly #reader: RowReader;
  /** The counters after all merges so far; `undefined` until they are needed. Undone together with the writes. */
  #counters: CountersRow | undefined;
  /** The manifest that was parsed last: a new one is needed for its children, and right after that for its blobs. */
  #parsed: { readonly digest: Digest; readonly mediaType: string; readonly manifest: Manifest | undefined } | undefined;

  constructor(rows: Overlay) {
    this.#rows = rows;
    this.#reader = new RowReader(rows);
  }

  /**
   * @throws {MalformedBytesError} when the content is not what the key names: nothing else can be wrong with a change.
   */
  run(change: Change): MergeOutcome {
    const row = change.key.kind === "tag" ? this.#reader.tagRow(change.key.repo, change.key.tag) : undefined;
    const before = row?.register ?? this.#reader.register(change.key);
    const after = mergeRegisters(before, change.register);
    const bytes = { before: encodeRegister(before), after: encodeRegister(after) };
    const isChanged = !sameBytes(bytes.before, bytes.after);
    if (isChanged) {
      const key = encodeKey(change.key);
      this.#rows.replaced({ key: change.key, before, after });
      this.#indexLive(key, before, after);
      const sum = fingerprint(key, after, bytes.after) - fingerprint(key, before, bytes.before) + STATE_SUM_MODULUS;
      this.#count((counters) => ({
        ...counters,
        stateSum: (counters.stateSum + sum) % STATE_SUM_MODULUS,
      }));
    }

    switch (change.key.kind) {
      case "tag": {
        if (row === undefined) return { isChanged, isNewConflict: false };
        // A write that was replaced before it arrived still belongs to the history.
        const added = this.#recordMoves(change.key, before, change.register);
        if (!isChanged && added === 0) return { isChanged, isNewConflict: false };
        const written = { ...row, register: after, moves: row.moves + added };
        return { isChanged, isNewConflict: this.#tagWritten(change.key, row, written) };
      }
      case "manifest": {
        const { key, content } = change;
        // A first link would only wait for the bytes. A later one decides what they mean, so it comes before them.
        const isFirst = before.versions.length === 0;
        if (content !== undefined && isFirst) this.storeContent(key.digest, content, mediaTypeOf(after));
        if (isChanged) this.#linkWritten(key.repo, key.digest, before, after);
        if (content !== undefined && !isFirst) this.storeContent(key.digest, content);
        return { isChanged, isNewConflict: false };
      }
      case "blob":
        if (isChanged) this.#blobMarked(change.key.repo, change.key.digest, after);
        return { isChanged, isNewConflict: false };
      default:
        return unreachable(change.key);
    }
  }

  /** Writes the counters. Must be called last in a turn. */
  finish(): void {
    if (this.#counters !== undefined) this.#rows.put(keys.COUNTERS, encodeCounters(this.#counters));
  }

  /**
   * Keeps a manifest's bytes, and shows what has waited for them. Does nothing if they are here already. `linkedAs` is
   * the media type of a link that is about to be written.
   * @throws {MalformedBytesError} when `bytes` do not hash to `digest`.
   */
  storeContent(digest: Digest, bytes: Uint8Array, linkedAs?: string): void {
    if (this.#reader.contentRow(digest) !== undefined) return;
    if (!hasDigest(bytes, digest)) throw new MalformedBytesError(`content is not ${digest}`);

    const mediaType = this.#mediaTypeOf(digest) ?? linkedAs ?? mediaTypeByShape(bytes) ?? "";
    this.#rows.put(keys.contentRow(digest), encodeContent({ bytes, mediaType, isComplete: false }));
    this.#completeWhatCan(digest);
  }

  /** Returns the media type according to a repository that waits for the bytes; `undefined` when none waits yet. */
  #mediaTypeOf(digest: Digest): string | undefined {
    for (const { key } of this.#rows.in(keys.waiters(digest))) {
      const waiter = keys.waiterOf(key);
      if (waiter.kind !== "repository") continue;
      const mediaType = this.#reader.mediaTypeIn(waiter.repo, digest);
      if (mediaType !== undefined) return mediaType;
    }
    return undefined;
  }

  /** Marks the manifest as complete if it is, and then every index that this completes. */
  #completeWhatCan(digest: Digest): void {
    const candidates: Digest[] = [digest];
    for (let next = candidates.pop(); next !== undefined; next = candidates.pop()) {
      const content = this.#reader.contentRow(next);
      if (content === undefined || content.isComplete || !this.#hasAllChildren(next)) continue;

      this.#rows.put(keys.contentRow(next), encodeContent({ ...content, isComplete: true }));
      for (const { key } of this.#rows.in(keys.waiters(next))) {
        const waiter = keys.waiterOf(key);
        if (waiter.kind === "tags") continue;
        this.#rows.delete(keys.waitRow(next, waiter));
        if (waiter.kind === "index") candidates.push(waiter.digest);
        else this.#startCounting(waiter.repo, next);
      }
    }
  }

  /** Reports whether all children are complete, and leaves a waiter at each that is not. */
  #hasAllChildren(digest: Digest): boolean {
    const children = (this.#manifest(digest)?.children ?? []).map((child) => child.digest);
    const areComplete = this.#reader.areComplete(children);
    const missing = children.filter((_, index) => areComplete[index] !== true);
    for (const child of missing) this.#rows.put(keys.waitRow(child, { kind: "index", digest }), new Uint8Array());
    return missing.length === 0;
  }

  #linkWritten(repo: RepositoryName, digest: Digest, before: Register, after: Register): void {
    this.#rows.put(keys.registerRow({ kind: "manifest", repo, digest }), encodeRegister(after));
    const wasLinked = winnerOf(before)?.value.kind === "manifest";
    const isLinked = winnerOf(after)?.value.kind === "manifest";
    // The manifest was deleted before it was linked here. A tag that waits for it stops showing what was there before.
    if (!isLinked && before.versions.length === 0) this.#showTagsWaiting(repo, digest);
    if (wasLinked === isLinked) return;

    this.#countInRepository(repo, { manifests: isLinked ? 1 : -1, tags: 0 });
    const isComplete = this.#reader.contentRow(digest)?.isComplete === true;
    if (!isComplete) {
      const row = keys.waitRow(digest, { kind: "repository", repo });
      if (isLinked) this.#rows.put(row, new Uint8Array());
      else this.#rows.delete(row);
      // What a tag shows until the bytes are here depends on whether they are still awaited.
      this.#showTagsWaiting(repo, digest);
    } else if (isLinked) this.#startCounting(repo, digest);
    else this.#stopCounting(repo, digest);
  }

  /** A blob that is linked by itself needs no manifest that names it: it is indexed as if it named itself. */
  #blobMarked(repo: RepositoryName, digest: Digest, after: Register): void {
    this.#rows.put(keys.registerRow({ kind: "blob", repo, digest }), encodeRegister(after));
    const own = keys.namedByRow(digest, repo, digest);
    if (winnerOf(after)?.value.kind === "linked") this.#rows.put(own, new Uint8Array());
    else this.#rows.delete(own);
  }

  #startCounting(repo: RepositoryName, digest: Digest): void {
    const manifest = this.#manifest(digest);
    for (const named of namesOf(manifest)) this.#rows.put(keys.namedByRow(named, repo, digest), new Uint8Array());
    if (manifest?.subject !== undefined) {
      const size = this.#reader.contentRow(digest)?.bytes.length ?? 0;
      const row = encodeReferrer(referrerRowOf(manifest, digest, size));
      this.#rows.put(keys.referrerRow(repo, manifest.subject.digest, digest), row);
    }
    this.#showTagsWaiting(repo, digest);
  }

  #stopCounting(repo: RepositoryName, digest: Digest): void {
    const manifest = this.#manifest(digest);
    for (const named of namesOf(manifest)) this.#rows.delete(keys.namedByRow(named, repo, digest));
    if (manifest?.subject !== undefined) this.#rows.delete(keys.referrerRow(repo, manifest.subject.digest, digest));
    this.#showTagsAt(repo, digest);
  }

  /**
   * Like `#showTagsAt`, for a manifest that did not count so far: every tag that names it has then left a waiter.
   * Nearly every push learns from memory that there is none, whereas the scan for tags would cost more than the rest of
   * its turn.
   */
  #showTagsWaiting(repo: RepositoryName, digest: Digest): void {
    const row = keys.waitRow(digest, { kind: "tags", repo });
    if (this.#rows.at(row) === undefined) return;
    this.#rows.delete(row);
    this.#showTagsAt(repo, digest);
  }

  #showTagsAt(repo: RepositoryName, digest: Digest): void {
    const tags = this.#reader.tagsNaming(repo, digest);
    this.#rows.expect(tags.map((tag) => keys.registerRow({ kind: "tag", repo, tag })));
    for (const tag of tags) {
      const row = this.#reader.tagRow(repo, tag);
      this.#putTag(repo, tag, row, row);
    }
  }

  /** Writes the tag, and reports whether concurrent writes have begun to disagree about it. */
  #tagWritten({ repo, tag }: TagName, before: TagRow, after: TagRow): boolean {
    this.#putTag(repo, tag, before, { ...after, moves: this.#trimMoves(repo, tag, after.moves) });

    const wasDisputed = isDisputed(before.register);
    const isNowDisputed = isDisputed(after.register);
    if (isNowDisputed) this.#rows.put(keys.conflictRow(repo, tag), new Uint8Array());
    else if (wasDisputed) this.#rows.delete(keys.conflictRow(repo, tag));
    return isNowDisputed && !wasDisputed;
  }

  #putTag(repo: RepositoryName, tag: Tag, before: TagRow, after: TagRow): void {
    const visible = this.#visibleOf(repo, after);
    // If the shown version is not in the register, every version there is later, whatever the timestamps say.
    const shown = after.register.versions.find(({ dot }) => visible !== undefined && sameDot(dot, visible.dot));
    for (const version of after.register.versions) {
      const awaited = shown === undefined || isLater(version, shown) ? targetOf(version) : undefined;
      if (awaited !== undefined) this.#rows.put(keys.waitRow(awaited, { kind: "tags", repo }), new Uint8Array());
    }
    this.#indexTag(repo, tag, before, { ...after, visible });
    this.#rows.put(keys.registerRow({ kind: "tag", repo, tag }), encodeTagRow({ ...after, visible }));
    const more = (visible === undefined ? 0 : 1) - (before.visible === undefined ? 0 : 1);
    if (more !== 0) this.#countInRepository(repo, { manifests: 0, tags: more });
  }

  /** Indexes the tag under each manifest that it may show, so that it is updated when that one comes or goes. */
  #indexTag(repo: RepositoryName, tag: Tag, before: TagRow, after: TagRow): void {
    const [old, present] = [digestsOf(before), digestsOf(after)];
    for (const digest of old) {
      if (present.includes(digest)) continue;
      this.#rows.delete(keys.tagAtRow(repo, digest, tag));
      const waiting = keys.waitRow(digest, { kind: "tags", repo });
      const isAwaited = this.#rows.at(waiting) !== undefined;
      if (isAwaited && this.#reader.tagsNaming(repo, digest).length === 0) this.#rows.delete(waiting);
    }
    for (const digest of present) {
      if (!old.includes(digest)) this.#rows.put(keys.tagAtRow(repo, digest, tag), new Uint8Array());
    }
  }

  /** Returns the latest version whose manifest counts. A later delete, of the tag or of a manifest, hides the tag. */
  #visibleOf(repo: RepositoryName, { register, visible }: TagRow): Version | undefined {
    for (const version of register.versions.toSorted((left, right) => (isLater(left, right) ? -1 : 1))) {
      if (version.value.kind !== "tag") return undefined;
      if (this.#counts(repo, version)) return version;
      const link = winnerOf(this.#reader.register({ kind: "manifest", repo, digest: version.value.digest }));
      if (link?.value.kind === "removed") return undefined;
    }
    // No manifest of the register counts yet: what was shown before stays, if it can still be served.
    return visible !== undefined && this.#counts(repo, visible) ? visible : undefined;
  }

  #counts(repo: RepositoryName, { value }: Version): boolean {
    return value.kind === "tag" && this.#reader.hasManifest(repo, value.digest);
  }

  /** Adds the versions that are new here to the history. Returns how many there are. */
  #recordMoves({ repo, tag }: TagName, before: Register, arrived: Register): number {
    const seen = seenBefore(arrived);
    let added = 0;
    for (const version of arrived.versions) {
      const row = keys.moveRow(repo, tag, version.hlc, version.dot);
      // A version that is new to this node is not in its history either.
      if (isCovered(version.dot, before.context) && this.#rows.at(row) !== undefined) continue;
      const replaced = before.versions.filter(({ dot }) => isCovered(dot, seen));
      const from = targetOf(winnerOf({ versions: replaced, context: before.context }));
      const { dot, hlc: at, author } = version;
      this.#rows.put(row, encodeMove({ dot, at, author, from, to: targetOf(version), seen }));
      added += 1;
    }
    return added;
  }

  #trimMoves(repo: RepositoryName, tag: Tag, moves: number): number {
    if (moves <= MOVES_KEPT + HISTORY_SLACK) return moves;
    const oldest = this.#rows.in(keys.movesOf(repo, tag)).slice(0, moves - MOVES_KEPT);
    for (const { key } of oldest) this.#rows.delete(keys.keyOf(key));
    return moves - oldest.length;
  }

  #indexLive(key: Uint8Array, before: Register, after: Register): void {
    for (const { dot } of before.versions) {
      if (!after.versions.some((version) => sameDot(version.dot, dot))) this.#rows.delete(keys.liveRow(dot));
    }
    for (const { dot } of after.versions) {
      if (!before.versions.some((version) => sameDot(version.dot, dot))) {
        this.#rows.put(keys.liveRow(dot), key);
      }
    }
  }

  #countInRepository(repo: RepositoryName, more: { manifests: number; tags: number }): void {
    const before = this.#reader.repositoryRow(repo);
    const after = { manifests: before.manifests + more.manifests, tags: before.tags + more.tags };
    if (after.manifests === 0 && after.tags === 0) this.#rows.delete(keys.repositoryRow(repo));
    else this.#rows.put(keys.repositoryRow(repo), encodeRepository(after));

    const existed = before.manifests + before.tags > 0 ? 1 : 0;
    const exists = after.manifests + after.tags > 0 ? 1 : 0;
    this.#count(({ repositories, tags, stateSum }) => ({
      repositories: repositories + exists - existed,
      tags: tags + more.tags,
      stateSum,
    }));
  }

  #count(change: (counters: CountersRow) => CountersRow): void {
    if (this.#counters === undefined) {
      const row = this.#rows.at(keys.COUNTERS);
      this.#counters = row === undefined ? NO_COUNTERS : decodeCounters(row);
    }
    const last = this.#counters;
    this.#rows.onUndone(() => {
      this.#counters = last;
    });
    this.#counters = change(last);
  }

  /** Returns `undefined` also for a manifest that can't be read here: it names nothing. */
  #manifest(digest: Digest): Manifest | undefined {
    const content = this.#reader.contentRow(digest);
    if (content === undefined) return undefined;
    const { bytes, mediaType } = content;
    if (this.#parsed?.digest !== digest || this.#parsed.mediaType !== mediaType) {
      this.#parsed = { digest, mediaType, manifest: readManifest(bytes, mediaType) };
    }
    return this.#parsed.manifest;
  }
}

function namesOf(manifest: Manifest | undefined): ReadonlySet<string> {
  if (manifest === undefined) return new Set();
  const named = [...manifest.blobs, ...manifest.children, ...manifest.others];
  return new Set(named.map(({ digest }) => digest));
}

function digestsOf({ register, visible }: TagRow): readonly Digest[] {
  const digests: Digest[] = [];
  for (const version of [visible, ...register.versions]) {
    const digest = targetOf(version);
    if (digest !== undefined && !digests.includes(digest)) digests.push(digest);
  }
  return digests;
}

/** Returns what the writers of a register, which may have arrived whole, had seen: siblings had not seen each other. */
function seenBefore({ versions, context }: Register): Context {
  const seen = new Map(context);
  for (const { dot } of versions) {
    if (dot.seq > 1) seen.set(dot.origin, Math.min(dot.seq - 1, seen.get(dot.origin) ?? 0));
    else seen.delete(dot.origin);
  }
  return seen;
}

function targetOf(version: Version | undefined): Digest | undefined {
  return version?.value.kind === "tag" ? version.value.digest : undefined;
}

/** Reports whether siblings say different things. Two regions that pushed the same digest do not disagree. */
function isDisputed({ versions }: Register): boolean {
  return versions.length > 1 && new Set(versions.map((version) => targetOf(version))).size > 1;
}

/** Returns 128 bits of a hash over the key and the register, which is encoded in `bytes`; 0 if it was never written. */
export function fingerprint(key: Uint8Array, register: Register, bytes: Uint8Array): bigint {
  if (register.context.size === 0) return 0n;
  const digest = sha256(key, bytes);
  return (digest.readBigUInt64BE(0) << 64n) | digest.readBigUInt64BE(8);
}

/** Lists the rows that `MergeChange.run` reads in most cases, so that they can be fetched for many changes at once. */
export function rowsReadFor({ key, register }: Change): readonly keys.Key[] {
  const own = keys.registerRow(key);
  const repository = keys.repositoryRow(key.repo);
  switch (key.kind) {
    case "tag": {
      const rows = [own, repository];
      for (const version of register.versions) {
        const digest = targetOf(version);
        if (digest === undefined) continue;
        rows.push(keys.registerRow({ kind: "manifest", repo: key.repo, digest }), keys.contentRow(digest));
      }
      return rows;
    }
    case "manifest":
      return [own, repository, keys.contentRow(key.digest)];
    case "blob":
      return [own];
    default:
      return unreachable(key);
  }
}

function sameBytes(left: Uint8Array, right: Uint8Array): boolean {
  return Buffer.compare(left, right) === 0;
}
