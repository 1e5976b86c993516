import type { EventData, EventType } from "../../../shared/api/events.ts";
import type { NodeId, NodeIdentity, Origin } from "../../../shared/cluster/identity.ts";
import type { MemberUpdate } from "../../../shared/cluster/member.ts";
import { encodeMemberUpdates } from "../../../shared/cluster/member-updates.ts";
import { encodeChange, inlineContent, opOf } from "../../../shared/crdt/change.ts";
import { type Collection, documentKey, documentValue } from "../../../shared/crdt/document.ts";
import { expiryMarkFor } from "../../../shared/crdt/expired-tags.ts";
import { type Hlc, hlcOf, nextHlc } from "../../../shared/crdt/hlc.ts";
import {
  type Register,
  type RegisterKey,
  type RegisterValue,
  sameValue,
  winnerOf,
} from "../../../shared/crdt/register.ts";
import type { Dot, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { ACTOR_LENGTH_MAX, BLOB_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import { type Digest, digestOf, hexOf } from "../../../shared/oci/digest.ts";
import type { RepositoryName, TagName } from "../../../shared/oci/reference.ts";
import { EventWriter } from "../events/event-rows.ts";
import { eventsOf } from "../events/register-events.ts";
import { MetadataReader } from "../reader/metadata-reader.ts";
import type { MergeChange } from "../registers/merge-change.ts";
import { fetchForRemovals, indexRegister } from "../registers/non-deleted-index.ts";
import { isDelete, isPartKey, noteOwnDelete } from "../registers/pending-deletes.ts";
import type { OpLog } from "../replication/op-log.ts";
import type { Overlay } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import {
  decodeHlc,
  encodeBlob,
  encodeHlc,
  encodeNumber,
  encodeScrub,
  encodeUpload,
  registerIn,
  type ScrubRow,
  type UploadRow,
} from "../schema/rows.ts";
import { WriteDeferredError, type WriteGate } from "./write-gate.ts";
import type { WriteRate } from "./write-rate.ts";

export type TransactionDeps = {
  readonly rows: Overlay;
  readonly merge: MergeChange;
  readonly log: OpLog;
  /** Returns the identity at the moment of a write: while a transaction reads, the node may continue under a new origin. */
  readonly self: () => NodeIdentity;
  readonly actor: string;
  readonly versionVector: () => VersionVector;
  readonly writeGate: Pick<WriteGate, "expectNoHoldFor" | "releaseDiskReserve" | "expectAllowed" | "isDeferring">;
  readonly rate: Pick<WriteRate, "expectCapacity" | "spend">;
  readonly wallMs: number;
};

/** The op that holds the value. `isNew` is false if an existing op already did. */
type WrittenOp = { readonly dot: Dot; readonly isNew: boolean };

/**
 * A serialized read-modify-write on the metadata: no other transaction runs in between. It sees its own writes, but
 * none is durable, or visible to readers, before `Metadata.transact` resolves.
 */
export class Transaction extends MetadataReader {
  readonly events: EventWriter;
  readonly #deps: TransactionDeps;
  readonly #dots: Dot[] = [];
  #hasWritten = false;
  #mark = "";
  #mayUseReserve = false;

  constructor(deps: TransactionDeps) {
    super(deps.rows);
    this.#deps = deps;
    this.events = new EventWriter(deps.rows, deps.wallMs);
  }

  /** The dots of what this transaction has written, or found to be written already. */
  get dots(): readonly Dot[] {
    return this.#dots;
  }

  /** Lets the following writes use reserved disk space, as deletes do. For writes that must work on a full disk. */
  async useDiskReserve(): Promise<void> {
    await this.#deps.writeGate.releaseDiskReserve();
    this.#mayUseReserve = true;
  }

  /**
   * Writes a register: makes an op with the next dot that replaces all known versions. Writing the current value makes
   * no op, unless `isRenewed`: the new op then also wins over deletes that are not known here yet. `content` are the
   * bytes of a manifest; they travel inside the op if they are small.
   * @throws {RegistryError} `UNAVAILABLE` when an op is needed and writes are suspended; `TOOMANYREQUESTS` when the
   * transaction's first op would exceed the rate.
   */
  async set(key: RegisterKey, value: RegisterValue, content?: Uint8Array, isRenewed = false): Promise<void> {
    const { rows, rate, writeGate } = this.#deps;
    if (value.kind === "removed" && !this.#hasWritten) await writeGate.releaseDiskReserve();
    if (value.kind === "removed" && key.kind === "tag") await fetchForRemovals(rows, [key]);
    const { dot, isNew } = await rows.decide(() => this.#write(key, value, content, isRenewed));
    this.#dots.push(dot);
    if (!isNew) return;
    this.#hasWritten = true;
    rate.spend();
    if (value.kind !== "removed" || !isPartKey(key)) return;
    const tombstone = (await this.register(key)).versions.find(isDelete);
    if (tombstone !== undefined) await noteOwnDelete(rows, key, tombstone, this.#deps.versionVector());
  }

  /** Runs `write` with `mark` appended to the actor of its ops, which is cut to make room. */
  async marked(mark: string, write: () => Promise<void>): Promise<void> {
    this.#mark = mark;
    try {
      await write();
    } finally {
      this.#mark = "";
    }
  }

  /** Deletes an immutable tag, and binds its name to `digest`. */
  async expireTag(name: TagName, digest: string): Promise<void> {
    const remove = async () => await this.set({ kind: "tag", ...name }, { kind: "removed" }, undefined, true);
    await this.marked(expiryMarkFor(digest), remove);
  }

  #write(key: RegisterKey, value: RegisterValue, content: Uint8Array | undefined, isRenewed: boolean): WrittenOp {
    const { rows, log, merge, actor, writeGate, rate } = this.#deps;
    const self = this.#deps.self();
    const rowKey = keys.registerRow(key);
    const seen = registerIn(key, rows.at(rowKey));
    const [only, ...siblings] = seen.versions;
    if (!isRenewed && only !== undefined && siblings.length === 0 && sameValue(only.value, value)) {
      if (content !== undefined && key.kind === "manifest") merge.storeContent(key.digest, content);
      merge.finish();
      return { dot: only.dot, isNew: false };
    }

    writeGate.expectAllowed(key, actor);
    writeGate.expectNoHoldFor(key, value.kind === "removed" || this.#mayUseReserve);
    if (writeGate.isDeferring) throw new WriteDeferredError();
    if (!this.#hasWritten) rate.expectCapacity();
    const hlc = this.#tick();
    const marked = actor.slice(0, ACTOR_LENGTH_MAX - this.#mark.length) + this.#mark;
    const author = { node: self.node, region: self.region, actor: marked };
    const dot = log.next(self.origin);
    const op = opOf(key, { dot, hlc, author, value }, seen.context, inlineContent(content));
    log.append(dot, encodeChange(op));
    const transition = merge.run({ change: { ...op, content }, rowKey });
    for (const event of eventsOf(transition, self)) this.events.append(event);
    merge.finish();
    return { dot, isNew: true };
  }

  /** Sets a register on this node alone, without an op: see `MergeChange.overwrite`. */
  async overwrite(key: RegisterKey, register: Register): Promise<void> {
    const { rows, merge } = this.#deps;
    await rows.decide(() => {
      merge.overwrite(key, register);
      merge.finish();
    });
  }

  /**
   * Replaces every version of the document that is known here.
   * @throws {RegistryError} as `set`, `documentKey` and `documentValue` do.
   */
  async putDocument<Value>(collection: Collection<Value>, name: string, value: NoInfer<Value>): Promise<void> {
    await this.set(documentKey(collection, name), documentValue(collection, value));
  }

  async deleteDocument(collection: Collection<unknown>, name: string): Promise<void> {
    await this.set(documentKey(collection, name), { kind: "removed" });
  }

  /** Records that the blob's bytes are durable on the disk, or will be with this transaction if `inline` holds them all. */
  storeBlob(digest: Digest, size: number, inline?: Uint8Array): void {
    const { rows } = this.#deps;
    rows.put(keys.BLOBS.row(digest), encodeBlob({ size, isInline: inline !== undefined }));
    if (inline !== undefined) rows.put(keys.INLINE_BLOBS.row(digest), inline);
    else if (size <= BLOB_INLINE_BYTES_MAX) rows.delete(keys.INLINE_BLOBS.row(digest));
  }

  /** Records that the blob was here, is lost, and has to be fetched again. */
  markBlobLost(digest: Digest): void {
    this.#deps.rows.delete(keys.BLOBS.row(digest));
    this.#deps.rows.delete(keys.INLINE_BLOBS.row(digest));
    this.#deps.rows.put(keys.LOST_BLOBS.row(digest), new Uint8Array());
  }

  forgetLostBlob(digest: Digest): void {
    this.#deps.rows.delete(keys.LOST_BLOBS.row(digest));
  }

  /** Replaces the rows of a blob with a pending-removal marker. For `BlobRemoval` only. */
  removeBlob(digest: Digest): void {
    const { rows } = this.#deps;
    for (const row of [keys.BLOBS.row, keys.INLINE_BLOBS.row, keys.LOST_BLOBS.row]) rows.delete(row(digest));
    rows.put(keys.REMOVED_BLOBS.row(digest), new Uint8Array());
  }

  forgetRemovedBlob(digest: Digest): void {
    this.#deps.rows.delete(keys.REMOVED_BLOBS.row(digest));
  }

  /** Links the blob to the repository. If any node has deleted it there, an op restores it. */
  async linkBlob(repo: RepositoryName, digest: Digest): Promise<void> {
    this.#deps.writeGate.expectAllowed({ kind: "blob", repo, digest }, this.#deps.actor);
    this.#deps.rows.put(keys.BLOB_LINKS.row(repo, digest), new Uint8Array());
    const mark = winnerOf(await this.register({ kind: "blob", repo, digest }));
    if (mark?.value.kind === "removed") await this.set({ kind: "blob", repo, digest }, { kind: "linked" });
  }

  /** Records something that this node has observed. Changes of registers make their events by themselves. */
  async recordEvent(type: EventType, details: Omit<EventData, "node" | "region">): Promise<void> {
    const { rows, wallMs: timeMs } = this.#deps;
    const { node, region } = this.#deps.self();
    const event = { type, timeMs, isLocal: true, data: { node, region, ...details } };
    const id = hexOf(digestOf(Buffer.from(JSON.stringify(event))));
    await rows.decide(() => this.events.append({ id, ...event }));
  }

  /** Records `image.resident`, and marks the image as announced until it is deleted. */
  async announceResident(repo: RepositoryName, digest: Digest): Promise<void> {
    if ((await this.manifestLink(repo, digest)) === undefined) return;
    this.#deps.rows.put(keys.ANNOUNCED.row(repo, digest), new Uint8Array());
    await this.recordEvent("image.resident", { repository: repo, digest });
  }

  /** Writes a row that exists on this node alone. */
  putLocal(key: keys.Key, value: Uint8Array): void {
    this.#deps.rows.put(key, value);
  }

  deleteLocal(key: keys.Key): void {
    this.#deps.rows.delete(key);
  }

  /** Reads the registers and their pending deletes at once, for a transaction that then reads them one by one. */
  async prefetchPending(parts: readonly RegisterKey[]): Promise<void> {
    await this.#deps.rows.fetch(parts.flatMap((key) => [keys.registerRow(key), keys.PENDING_DELETES.row(key)]));
  }

  /** Adds the registers in these rows to the index of non-deleted tags and manifests. */
  async indexRegisters(rowKeys: readonly keys.Key[]): Promise<void> {
    const { rows } = this.#deps;
    await rows.fetch(rowKeys);
    for (const rowKey of rowKeys) await rows.decide(() => indexRegister(rows, rowKey));
  }

  /** See `OpLog.empty`. */
  async emptyLog(origin: Origin, dispensable: VersionVector): Promise<boolean> {
    return await this.#deps.log.empty(origin, dispensable);
  }

  /** See `OpLog.trimUpto`. */
  async trimLog(dot: Dot): Promise<void> {
    await this.#deps.log.trimUpto(dot);
  }

  putScrub(scrub: ScrubRow): void {
    this.#deps.rows.put(keys.SCRUB, encodeScrub(scrub));
  }

  putAccountsPhase(phase: number, domain: string): void {
    this.#deps.rows.put(keys.TRUST_DOMAIN, Buffer.from(domain));
    this.#deps.rows.put(keys.ACCOUNTS_PHASE, encodeNumber(phase));
  }

  putUploadSecret(secret: Uint8Array): void {
    this.#deps.rows.put(keys.UPLOAD_SECRET, secret);
  }

  putUpload(upload: UploadRow): void {
    this.#deps.rows.put(keys.UPLOADS.row(upload.id), encodeUpload(upload));
  }

  dropUpload(id: string): void {
    this.#deps.rows.delete(keys.UPLOADS.row(id));
  }

  /** Reserves the SWIM incarnation numbers up to `upto`, so that no other process ever uses them. */
  reserveIncarnations(upto: number): void {
    this.#deps.rows.put(keys.INCARNATIONS, encodeNumber(upto));
  }

  putIsUpgraded(isUpgraded: boolean): void {
    this.#deps.rows.put(keys.UPGRADE_STATE, encodeNumber(isUpgraded ? 1 : 0));
  }

  putMember(news: MemberUpdate): void {
    this.#deps.rows.put(keys.MEMBERS.row(news.node), encodeMemberUpdates([news]));
  }

  putNodeAtSeed(seed: string, node: NodeId): void {
    this.#deps.rows.put(keys.SEEDS.row(seed), Buffer.from(node));
  }

  forgetMember(node: NodeId): void {
    this.#deps.rows.delete(keys.MEMBERS.row(node));
  }

  #tick(): Hlc {
    const { rows, wallMs } = this.#deps;
    const row = rows.at(keys.CLOCK);
    const last = row === undefined ? hlcOf(0n) : decodeHlc(row);
    const hlc = nextHlc(last, wallMs);
    rows.put(keys.CLOCK, encodeHlc(hlc));
    return hlc;
  }
}
