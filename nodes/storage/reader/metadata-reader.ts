/**
 * Reads the rows and interprets them. `Metadata.reader` shows what is durable. A transaction of the writer has the same
 * methods, and sees its own writes.
 */

import type { Origin } from "../../../shared/cluster/identity.ts";
import type { MemberNews } from "../../../shared/cluster/member.ts";
import { decodeMemberNews } from "../../../shared/cluster/member-news.ts";
import { decodeRegister } from "../../../shared/crdt/change.ts";
import { type ClusterDocument, type Collection, documentOf, hasLiveVersion } from "../../../shared/crdt/document.ts";
import {
  type Author,
  isLater,
  type Register,
  type RegisterKey,
  sameDot,
  type Version,
  winnerOf,
} from "../../../shared/crdt/register.ts";
import { nameInScope } from "../../../shared/crdt/register-kinds.ts";
import { absentPartsOf } from "../../../shared/crdt/sparse.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { type Manifest, readManifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { type Move, readHistory } from "../registers/history.ts";
import type { Row, RowsOptions, View } from "../rows/view.ts";
import { DamagedRowError } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import {
  type BlobRow,
  type ContentRow,
  decodeBlob,
  decodeContent,
  decodeNumber,
  decodeRepository,
  decodeScrub,
  decodeTagRow,
  decodeUpload,
  EMPTY_REPOSITORY,
  EMPTY_TAG,
  NO_SCRUB,
  type RepositoryRow,
  registerIn,
  type ScrubRow,
  type TagRow,
  type UploadRow,
} from "../schema/rows.ts";
import type { Page } from "./lists.ts";

/** Manifests that are read to learn who has pushed a blob that they name. */
const AUTHORS_SAMPLED_MAX = 32;

export type { UploadRow } from "../schema/rows.ts";

export type TagState = { readonly digest: Digest; readonly version: Version };
export type ManifestRecord = { readonly digest: Digest; readonly mediaType: string; readonly bytes: Uint8Array };
export type ManifestLink = { readonly mediaType: string; readonly size: number; readonly version: Version };

export type Conflict = {
  readonly repo: RepositoryName;
  readonly tag: Tag;
  readonly winner: Version;
  readonly losers: readonly Version[];
};

export class MetadataReader {
  readonly view: View;

  constructor(view: View) {
    this.view = view;
  }

  /** Returns what the tag shows: the winner or, until the winner's manifest has arrived, what it showed before. */
  async tag(repo: RepositoryName, tag: Tag): Promise<TagState | undefined> {
    const { visible } = await this.tagRow(repo, tag);
    return visible?.value.kind === "tag" ? { digest: visible.value.digest, version: visible } : undefined;
  }

  /** Returns the tag's last write, shown or not; `undefined` also if its manifest was deleted: nobody sends that. */
  async lastWrittenTo(repo: RepositoryName, tag: Tag): Promise<TagState | undefined> {
    const version = winnerOf((await this.tagRow(repo, tag)).register);
    if (version?.value.kind !== "tag") return undefined;
    const { digest } = version.value;
    const link = winnerOf(await this.register({ kind: "manifest", repo, digest }));
    return link?.value.kind === "removed" ? undefined : { digest, version };
  }

  /** Reports whether the tag does not show its last write yet, because the manifest has not arrived. */
  async isBehind(repo: RepositoryName, tag: Tag): Promise<boolean> {
    const { register, visible } = await this.tagRow(repo, tag);
    const winner = winnerOf(register);
    if (winner !== undefined && visible !== undefined && sameDot(winner.dot, visible.dot)) return false;
    return (await this.lastWrittenTo(repo, tag)) !== undefined;
  }

  /**
   * Reports whether lists of `repo` may lack a write of an origin that `isMeant`, because a manifest has not arrived.
   * The number of the write that waits says nothing: it may have replaced earlier ones that were never shown here.
   */
  async listsLack(repo: RepositoryName, isMeant: (origin: Origin) => boolean): Promise<boolean> {
    const isWrittenBy = ({ context }: Register): boolean => context.keys().some(isMeant);
    for await (const { key } of this.view.rows(keys.allWaiters())) {
      const waiter = keys.waiterOf(key);
      if (waiter.kind !== "repository" || waiter.repo !== repo) continue;
      const digest = keys.digestPart(key, 0);
      if (isWrittenBy(await this.register({ kind: "manifest", repo, digest }))) return true;
      for (const tag of await this.tagsAt(repo, digest)) {
        if (isWrittenBy((await this.tagRow(repo, tag)).register)) return true;
      }
    }
    return false;
  }

  /** Returns a manifest that is linked in `repo` and whose bytes are here; for an index, those of its children too. */
  async manifest(repo: RepositoryName, digest: Digest): Promise<ManifestRecord | undefined> {
    const link = await this.manifestLink(repo, digest);
    if (link === undefined) return undefined;
    const content = await this.contentRow(digest);
    return content?.isComplete === true ? { digest, mediaType: link.mediaType, bytes: content.bytes } : undefined;
  }

  /** Returns the link of a manifest in `repo`. The bytes may still be elsewhere. */
  async manifestLink(repo: RepositoryName, digest: Digest): Promise<ManifestLink | undefined> {
    const version = winnerOf(await this.register({ kind: "manifest", repo, digest }));
    if (version?.value.kind !== "manifest") return undefined;
    return { mediaType: version.value.mediaType, size: version.value.size, version };
  }

  /** Lists the parts that a sparse manifest was pushed without. */
  async absentParts(repo: RepositoryName, digest: Digest): Promise<readonly Digest[]> {
    return absentPartsOf(await this.register({ kind: "manifest", repo, digest }));
  }

  /** Parses a manifest of `repo`, without its absent parts. Children that were pushed after it count. */
  async presentParts(
    repo: RepositoryName,
    { digest, bytes, mediaType }: ManifestRecord,
  ): Promise<Manifest | undefined> {
    const manifest = readManifest(bytes, mediaType);
    const absent = new Set<Digest>();
    for (const part of await this.absentParts(repo, digest)) {
      if (manifest?.kind !== "index" || (await this.manifestLink(repo, part)) === undefined) absent.add(part);
    }
    if (manifest === undefined || absent.size === 0) return manifest;
    const isPresent = (part: { readonly digest: Digest }): boolean => !absent.has(part.digest);
    const { blobs, children, others } = manifest;
    return {
      ...manifest,
      blobs: blobs.filter(isPresent),
      children: children.filter(isPresent),
      others: others.filter(isPresent),
    };
  }

  /** A manifest's bytes, whichever repository has it. */
  async content(digest: Digest): Promise<Uint8Array | undefined> {
    return (await this.contentRow(digest))?.bytes;
  }

  /**
   * Lists the manifests of more than `bytesMin` bytes that are here and that a repository has or an index names. These
   * do not travel in ops. Reads every link to a manifest; one that several repositories have is listed once for each.
   */
  async *largeManifests(bytesMin: number): AsyncIterable<{ readonly digest: Digest; readonly size: number }> {
    for await (const { key, value } of this.view.rows(keys.manifestRegisters())) {
      const digest = keys.digestPart(key, 1);
      const link = winnerOf(registerIn(keys.registerOfRow(key), value))?.value;
      const isWanted = link?.kind === "manifest" ? link.size > bytesMin : await this.#isNamed(digest);
      const size = isWanted ? (await this.content(digest))?.length : undefined;
      if (size !== undefined && size > bytesMin) yield { digest, size };
    }
  }

  async #isNamed(digest: Digest): Promise<boolean> {
    for await (const _ of this.view.rows(keys.manifestsNaming(digest), { limit: 1 })) return true;
    return false;
  }

  /** Returns the size in bytes, if the blob is durable on this node. */
  async blobSize(digest: Digest): Promise<number | undefined> {
    return (await this.blob(digest))?.size;
  }

  /** What is known of a blob that is durable on this node. */
  async blob(digest: Digest): Promise<BlobRow | undefined> {
    const row = await this.view.get(keys.blobRow(digest));
    return row === undefined ? undefined : decodeBlob(row);
  }

  /** Returns the bytes of an inline blob as they were stored. A caller that serves them has to hash them. */
  async blobBytes(digest: Digest): Promise<Uint8Array | undefined> {
    return await this.view.get(keys.blobBytesRow(digest));
  }

  /** Every blob that is durable here, in the order of their digests. */
  async *blobs(): AsyncIterable<BlobRow & { readonly digest: Digest }> {
    for await (const { key, value } of this.view.rows(keys.blobs(undefined))) {
      yield { digest: keys.digestPart(key, 0), ...decodeBlob(value) };
    }
  }

  /** Returns the first blob after `digest`, or the first of all. Skips damaged rows and passes them to `onDamaged`. */
  async blobAfter(
    digest: Digest | undefined,
    onDamaged: (error: DamagedRowError) => void,
  ): Promise<{ readonly digest: Digest; readonly size: number } | undefined> {
    const span = keys.blobs(digest);
    try {
      for await (const { key, value } of this.view.rows(span, { limit: 1 })) {
        return { digest: keys.digestPart(key, 0), size: decodeBlob(value).size };
      }
      return undefined;
    } catch (cause) {
      // An error at the start of the range means a damaged table, not a damaged row: the next key is unknown.
      if (!(cause instanceof DamagedRowError) || keys.keyOf(cause.key) === span.from) throw cause;
      onDamaged(cause);
      return await this.blobAfter(keys.digestPart(cause.key, 0), onDamaged);
    }
  }

  /** Lists the blobs that were lost here and have to be fetched again. */
  async lostBlobs(): Promise<readonly Digest[]> {
    const lost: Digest[] = [];
    for await (const { key } of this.view.rows(keys.lostBlobs())) lost.push(keys.digestPart(key, 0));
    return lost;
  }

  /** Lists the blobs whose removal has begun and not ended. */
  async removedBlobs(): Promise<readonly Digest[]> {
    return await Array.fromAsync(this.view.rows(keys.removedBlobs()), ({ key }) => keys.digestPart(key, 0));
  }

  /** Returns a repository that names the blob or was given it, and has not deleted it since. */
  async repositoryOfBlob(digest: Digest): Promise<RepositoryName | undefined> {
    for await (const repo of this.repositoriesOfBlob(digest)) return repo;
    return undefined;
  }

  /** Yields every such repository. Reads one row for each, however many of its manifests name the blob. */
  async *repositoriesOfBlob(digest: Digest): AsyncGenerator<RepositoryName, void> {
    for (let span = keys.manifestsNaming(digest); ; ) {
      const [row] = await Array.fromAsync(this.view.rows(span, { limit: 1 }));
      if (row === undefined) return;
      const repo = keys.repositoryPart(row.key, 1);
      if (await this.linksBlob(repo, digest)) yield repo;
      span = { from: keys.namedBy(digest, repo).to, to: span.to };
    }
  }

  /** Reports whether `repo` has the blob: uploaded or mounted here, or named by a manifest, and not deleted since. */
  async linksBlob(repo: RepositoryName, digest: Digest): Promise<boolean> {
    const mark = winnerOf(await this.register({ kind: "blob", repo, digest }));
    if (mark?.value.kind === "removed") return await this.#isNamedAfter(mark, repo, digest);
    if ((await this.view.get(keys.blobLinkRow(repo, digest))) !== undefined) return true;
    for await (const _ of this.view.rows(keys.namedBy(digest, repo), { limit: 1 })) return true;
    return false;
  }

  /** Reports whether the repository has the blob and its bytes are here. */
  async holdsBlob(repo: RepositoryName, digest: Digest): Promise<boolean> {
    return (await this.blobSize(digest)) !== undefined && (await this.linksBlob(repo, digest));
  }

  /** Like `holdsBlob`, for a digest that may be that of a blob or of a manifest. */
  async holdsPart(repo: RepositoryName, digest: Digest): Promise<boolean> {
    return (await this.holdsBlob(repo, digest)) || (await this.manifest(repo, digest)) !== undefined;
  }

  /** Reports whether someone who did not know of the delete has since pushed the blob and a manifest that names it. */
  async #isNamedAfter(removal: Version, repo: RepositoryName, digest: Digest): Promise<boolean> {
    for await (const version of this.#namings(repo, digest)) if (isLater(version, removal)) return true;
    return false;
  }

  /**
   * Returns who pushed what names the blob in `repo`, one entry per node: these nodes are likely to hold it. Only a
   * sample of the manifests is read, because a base layer is named by all of them, and a client is waiting.
   */
  async blobAuthors(repo: RepositoryName, digest: Digest): Promise<readonly Author[]> {
    const authors = new Map<string, Author>();
    const sample = { limit: AUTHORS_SAMPLED_MAX };
    for await (const { author } of this.#namings(repo, digest, sample)) authors.set(author.node, author);
    return [...authors.values()];
  }

  /** Yields the writes of the manifests of `repo` that name the blob, and the one that links the blob by itself. */
  async *#namings(repo: RepositoryName, digest: Digest, options?: RowsOptions): AsyncGenerator<Version, void, void> {
    for await (const { key } of this.view.rows(keys.namedBy(digest, repo), options)) {
      const by = keys.digestPart(key, 2);
      yield* (await this.register({ kind: by === digest ? "blob" : "manifest", repo, digest: by })).versions;
    }
  }

  /** Lists the tags whose winner is the manifest, whether they show it or not. */
  async tagsAt(repo: RepositoryName, digest: Digest): Promise<readonly Tag[]> {
    const tags: Tag[] = [];
    for await (const { key } of this.view.rows(keys.tagsAt(repo, digest))) {
      const tag = keys.tagPart(key, 2);
      const value = winnerOf((await this.tagRow(repo, tag)).register)?.value;
      if (value?.kind === "tag" && value.digest === digest) tags.push(tag);
    }
    return tags;
  }

  async repositoryExists(repo: RepositoryName): Promise<boolean> {
    return (await this.view.get(keys.repositoryRow(repo))) !== undefined;
  }

  /** The last moves of a tag, newest first. */
  async history(repo: RepositoryName, tag: Tag): Promise<readonly Move[]> {
    return await readHistory(this.view, { repo, tag }, await this.tagRow(repo, tag));
  }

  /** Lists the tags whose siblings disagree. `after` is the `repo:tag` at which the last page ended. */
  async conflicts({ after, limit }: Page): Promise<readonly Conflict[]> {
    const found: Conflict[] = [];
    if (limit <= 0) return found;
    for await (const { key } of this.view.rows(keys.conflicts(after), { limit })) {
      const repo = keys.repositoryPart(key, 0);
      const tag = keys.tagPart(key, 1);
      const { register } = await this.tagRow(repo, tag);
      const winner = winnerOf(register);
      invariant(winner !== undefined, "a conflict has a winner");
      const losers = register.versions.filter((version) => !sameDot(version.dot, winner.dot));
      found.push({ repo, tag, winner, losers });
    }
    return found;
  }

  async document<Value>(collection: Collection<Value>, name: string): Promise<ClusterDocument<Value>> {
    return documentOf(collection, name, await this.register({ kind: "document", collection: collection.name, name }));
  }

  /** Yields the documents that have a live version, in byte order of their names. */
  async *documents<Value>(
    collection: Collection<Value>,
    range: keys.DocumentRange = {},
  ): AsyncIterable<ClusterDocument<Value>> {
    const rows = this.view.rows(keys.documentsOf(collection.name, range), { reverse: range.reverse ?? false });
    for await (const { key, value } of rows) {
      const document = documentOf(collection, nameInScope(keys.registerOfRow(key)), decodeRegister(value));
      if (hasLiveVersion(document)) yield document;
    }
  }

  /** Returns 0 if the row is absent or damaged: the signing key and the peers tell as well that accounts are on. */
  async accountsPhase(): Promise<number> {
    try {
      const row = await this.view.get(keys.ACCOUNTS_PHASE);
      return row === undefined ? 0 : decodeNumber(row);
    } catch (cause) {
      if (cause instanceof DamagedRowError) return 0;
      throw cause;
    }
  }

  /** Returns `undefined` if the row is absent or damaged. */
  async trustDomain(): Promise<string | undefined> {
    try {
      const row = await this.view.get(keys.TRUST_DOMAIN);
      return row === undefined ? undefined : Buffer.from(row).toString();
    } catch (cause) {
      if (cause instanceof DamagedRowError) return undefined;
      throw cause;
    }
  }

  async scrub(): Promise<ScrubRow> {
    const row = await this.view.get(keys.SCRUB);
    return row === undefined ? NO_SCRUB : decodeScrub(row);
  }

  async upload(id: string): Promise<UploadRow | undefined> {
    const row = await this.view.get(keys.uploadRow(id));
    return row === undefined ? undefined : decodeUpload(row);
  }

  /** Returns the secret that signs the names of uploads; `undefined` before the first upload. */
  async uploadSecret(): Promise<Uint8Array | undefined> {
    return await this.view.get(keys.UPLOAD_SECRET);
  }

  /** Yields every session. Skips damaged rows, and reports them to `onDamaged`. */
  async *uploads(onDamaged: (error: DamagedRowError) => void): AsyncIterable<UploadRow> {
    for await (const { value } of this.#validRows(keys.allUploads(), onDamaged)) yield decodeUpload(value);
  }

  /** Returns the highest incarnation in use; 0 in a store that never had one, or whose row is damaged. */
  async incarnationsReserved(onDamaged: (error: DamagedRowError) => void): Promise<number> {
    try {
      const row = await this.view.get(keys.INCARNATIONS);
      return row === undefined ? 0 : decodeNumber(row);
    } catch (cause) {
      if (!(cause instanceof DamagedRowError)) throw cause;
      onDamaged(cause);
      return 0;
    }
  }

  /** See `cluster/membership/upgrade-state.ts`. `undefined` until it is recorded; false if the row is damaged. */
  async isUpgraded(): Promise<boolean | undefined> {
    try {
      const row = await this.view.get(keys.UPGRADE_STATE);
      return row === undefined ? undefined : decodeNumber(row) === 1;
    } catch (cause) {
      if (!(cause instanceof DamagedRowError)) throw cause;
      // The other members restore a true mark, whereas a false one would spread to them.
      return false;
    }
  }

  /** Yields what was last heard of each member. Damaged news, which comes again, is reported to `onDamaged`. */
  async *members(onDamaged: (error: DamagedRowError) => void): AsyncIterable<MemberNews> {
    for await (const { value } of this.#validRows(keys.allMembers(), onDamaged)) yield* decodeMemberNews(value);
  }

  /** Yields the rows of `all`, except for damaged ones, which are reported to `onDamaged`. */
  async *#validRows(all: keys.KeySpan, onDamaged: (error: DamagedRowError) => void): AsyncIterable<Row> {
    let { from } = all;
    for (let isAtEnd = false; !isAtEnd; ) {
      try {
        yield* this.view.rows({ ...all, from });
        isAtEnd = true;
      } catch (cause) {
        if (!(cause instanceof DamagedRowError)) throw cause;
        onDamaged(cause);
        const damaged = keys.keyOf(cause.key);
        // An error at the very start means that the table is damaged, not one row: reading on would fail there again.
        isAtEnd = damaged === from;
        from = keys.justAfter(damaged);
      }
    }
  }

  async register(key: RegisterKey): Promise<Register> {
    return registerIn(key, await this.view.get(keys.registerRow(key)));
  }

  async tagRow(repo: RepositoryName, tag: Tag): Promise<TagRow> {
    const row = await this.view.get(keys.registerRow({ kind: "tag", repo, tag }));
    return row === undefined ? EMPTY_TAG : decodeTagRow(row);
  }

  async contentRow(digest: Digest): Promise<ContentRow | undefined> {
    const row = await this.view.get(keys.contentRow(digest));
    return row === undefined ? undefined : decodeContent(row);
  }

  async repositoryRow(repo: RepositoryName): Promise<RepositoryRow> {
    const row = await this.view.get(keys.repositoryRow(repo));
    return row === undefined ? EMPTY_REPOSITORY : decodeRepository(row);
  }
}
