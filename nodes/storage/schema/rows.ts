/** Encodes and decodes the rows. Decoding an invalid row throws {@link MalformedBytesError}. */

import { isNodeId, isOrigin, isRegion, type Origin } from "../../../shared/cluster/identity.ts";
import { decodeRegister, encodeRegister, readContext, writeContext } from "../../../shared/crdt/change.ts";
import { type Hlc, hlcOf } from "../../../shared/crdt/hlc.ts";
import {
  type Author,
  type Context,
  EMPTY_REGISTER,
  type Register,
  type RegisterKey,
  registerOf,
  type Version,
} from "../../../shared/crdt/register.ts";
import type { RegisterKind } from "../../../shared/crdt/register-kinds.ts";
import { parseRepeatMark, withRepeatMark } from "../../../shared/crdt/repeats.ts";
import type { Dot, SeqRange } from "../../../shared/crdt/version-vector.ts";
import { ByteReader, ByteWriter, MalformedBytesError, NO_BYTES } from "../../../shared/encoding/bytes.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { type Manifest, referrerDescriptorOf } from "../../../shared/oci/manifest.ts";
import { isRepositoryName, type RepositoryName } from "../../../shared/oci/reference.ts";

/** The value of `keys.SUSPECTED_LOSS` for a store that is intact, but may be older than what its node has written. */
export const RESTORED = "restored from a backup";

/** Identity of the data directory, and of its last start. */
export type SelfRow = {
  readonly node: string;
  readonly origin: Origin;
  readonly boot: number;
  /** Empty in a directory that an earlier version has written. */
  readonly nonce: string;
};

export function encodeSelf({ node, origin, boot, nonce }: SelfRow): Uint8Array {
  return new ByteWriter().writeString(node).writeString(origin).writeVarint(boot).writeString(nonce).finish();
}

export function decodeSelf(bytes: Uint8Array): SelfRow {
  const reader = new ByteReader(bytes);
  const row = { node: reader.readString(), origin: readOrigin(reader), boot: reader.readVarint() };
  return { ...row, nonce: reader.isAtEnd ? "" : reader.readString() };
}

/** A tag's register, and which version is visible: not the winner while the winner's manifest has not arrived. */
export type TagRow = {
  readonly register: Register;
  readonly visible: Version | undefined;
  /** Number of rows in the tag's history, so that trimming need not count them; 0 if the tag was written only once. */
  readonly moves: number;
};

export const EMPTY_TAG: TagRow = { register: EMPTY_REGISTER, visible: undefined, moves: 0 };

export function encodeTagRow({ register, visible, moves }: TagRow): Uint8Array {
  return new ByteWriter()
    .writeBytes(encodeRegister(register))
    .writeBytes(encodeVisible(visible, register))
    .writeVarint(moves)
    .finish();
}

/** Empty means the register's first version. Any other is stored in full, because the register may have replaced it. */
function encodeVisible(visible: Version | undefined, { versions: [first] }: Register): Uint8Array {
  if (visible === undefined) return encodeRegister(EMPTY_REGISTER);
  return visible === first ? NO_BYTES : encodeRegister(registerOf(visible));
}

export function decodeTagRow(bytes: Uint8Array): TagRow {
  const reader = new ByteReader(bytes);
  const register = decodeRegister(reader.readBytes());
  const visibleBytes = reader.readBytes();
  const [visible] = (visibleBytes.length === 0 ? register : decodeRegister(visibleBytes)).versions;
  return { register, visible, moves: reader.readVarint() };
}

/** Reports whether the tag has a visible version, without decoding the rest of the row. */
export function hasVisibleVersion(row: Uint8Array): boolean {
  const reader = new ByteReader(row);
  reader.readBytes();
  return reader.readVarint() === 0 || reader.readVarint() > 0;
}

export function registerIn(key: RegisterKey, row: Uint8Array | undefined): Register {
  return row === undefined ? EMPTY_REGISTER : decodeRegister(encodedRegisterIn(key, row));
}

export function encodedRegisterIn(key: RegisterKey, row: Uint8Array): Uint8Array {
  return key.kind === "tag" ? new ByteReader(row).readBytes() : row;
}

/** A manifest's bytes. `isComplete`: all its descendant manifests are stored locally too. */
export type ContentRow = { readonly bytes: Uint8Array; readonly mediaType: string; readonly isComplete: boolean };

export function encodeContent({ bytes, mediaType, isComplete }: ContentRow): Uint8Array {
  return new ByteWriter()
    .writeVarint(isComplete ? 1 : 0)
    .writeString(mediaType)
    .writeBytes(bytes)
    .finish();
}

export function decodeContent(bytes: Uint8Array): ContentRow {
  const reader = new ByteReader(bytes);
  return { isComplete: reader.readVarint() === 1, mediaType: reader.readString(), bytes: reader.readBytes() };
}

export function isCompleteContent(firstByte: number | undefined): boolean {
  return firstByte === 1;
}

/** A pre-serialized entry of a referrers list, so that serving a page reads no manifest. */
export type ReferrerRow = {
  /** Empty when the manifest references none. */
  readonly artifactType: string;
  /** The OCI descriptor, as JSON in UTF-8. */
  readonly descriptor: Uint8Array;
};

export function encodeReferrer({ artifactType, descriptor }: ReferrerRow): Uint8Array {
  return new ByteWriter().writeString(artifactType).writeBytes(descriptor).finish();
}

export function decodeReferrer(bytes: Uint8Array): ReferrerRow {
  const reader = new ByteReader(bytes);
  return { artifactType: reader.readString(), descriptor: reader.readBytes() };
}

/** Describes a manifest for the referrers list of its subject. */
export function referrerRowOf(manifest: Manifest, digest: Digest, size: number): ReferrerRow {
  const descriptor = referrerDescriptorOf(manifest, digest, size);
  return { artifactType: descriptor.artifactType ?? "", descriptor: Buffer.from(JSON.stringify(descriptor)) };
}

/** One origin's version vector entry, and the extent of its op log. */
export type OriginRow = {
  readonly upto: number;
  /** Ranges of ops after `upto`. More may be stored in pages: see `rows/origins.ts`. */
  readonly beyond: readonly SeqRange[];
  /** The origin's hash chain at `upto`; empty when the ops up to there were not applied in sequence. */
  readonly chain: Uint8Array;
  /** The log holds every op from here to `upto`. */
  readonly logFrom: number;
  /** The hash chain before `logFrom`; empty when it is not known, or when the row of the op before is still there. */
  readonly base: Uint8Array;
};

export const UNKNOWN_ORIGIN: OriginRow = {
  upto: 0,
  beyond: [],
  chain: new Uint8Array(),
  logFrom: 1,
  base: new Uint8Array(),
};

export function encodeOrigin({ upto, beyond, chain, logFrom, base }: OriginRow): Uint8Array {
  const writer = new ByteWriter().writeVarint(upto).writeVarint(logFrom).writeBytes(chain);
  return writer.append(encodeRanges(beyond)).writeBytes(base).finish();
}

export function decodeOrigin(bytes: Uint8Array): OriginRow {
  const reader = new ByteReader(bytes);
  const upto = reader.readVarint();
  const logFrom = reader.readVarint();
  const chain = reader.readBytes();
  const beyond = readRanges(reader);
  return { upto, beyond, chain, logFrom, base: reader.isAtEnd ? NO_BYTES : reader.readBytes() };
}

/** Reads only `upto` of an origin's row, which may be long. */
export function headIn(row: Uint8Array): number {
  return new ByteReader(row).readVarint();
}

export function encodeRanges(ranges: readonly SeqRange[]): Uint8Array {
  const writer = new ByteWriter().writeVarint(ranges.length);
  for (const { from, to } of ranges) writer.writeVarint(from).writeVarint(to);
  return writer.finish();
}

export function decodeRanges(bytes: Uint8Array): readonly SeqRange[] {
  return readRanges(new ByteReader(bytes));
}

function readRanges(reader: ByteReader): readonly SeqRange[] {
  return Array.from({ length: reader.readVarint() }, () => ({ from: reader.readVarint(), to: reader.readVarint() }));
}

/** One op as its origin wrote it, with the origin's hash chain after it. */
export type LogEntry = { readonly chain: Uint8Array; readonly op: Uint8Array };

/** A row of the log holds a *run*: one entry or more, of ops that follow one another. */
export function encodeRun(entries: readonly LogEntry[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { chain, op } of entries) writer.writeBytes(chain).writeBytes(op);
  return writer.finish();
}

export function decodeRun(bytes: Uint8Array): readonly LogEntry[] {
  const reader = new ByteReader(bytes);
  const entries: LogEntry[] = [];
  while (!reader.isAtEnd) entries.push({ chain: reader.readBytes(), op: reader.readBytes() });
  return entries;
}

export type CountersRow = {
  readonly repositories: number;
  readonly tags: number;
  /** Sum modulo 2^128 of a hash of every register of a repository: equal on two nodes exactly when those are. */
  readonly stateSum: bigint;
  /** The same for documents. Separate, so that the rest can be compared with nodes that do not know them. */
  readonly documentSum: bigint;
};

export function sumOfKind(kind: RegisterKind): "stateSum" | "documentSum" {
  return kind === "document" ? "documentSum" : "stateSum";
}

export const NO_COUNTERS: CountersRow = { repositories: 0, tags: 0, stateSum: 0n, documentSum: 0n };

const LOW_64_BITS = (1n << 64n) - 1n;

export function encodeCounters({ repositories, tags, stateSum, documentSum }: CountersRow): Uint8Array {
  return new ByteWriter()
    .writeVarint(repositories)
    .writeVarint(tags)
    .writeUint64(stateSum >> 64n)
    .writeUint64(stateSum & LOW_64_BITS)
    .writeUint64(documentSum >> 64n)
    .writeUint64(documentSum & LOW_64_BITS)
    .finish();
}

export function decodeCounters(bytes: Uint8Array): CountersRow {
  const reader = new ByteReader(bytes);
  const repositories = reader.readVarint();
  const tags = reader.readVarint();
  const readSum = (): bigint => (reader.readUint64() << 64n) | reader.readUint64();
  return { repositories, tags, stateSum: readSum(), documentSum: reader.isAtEnd ? 0n : readSum() };
}

/** Live manifests and visible tags of one repository. */
export type RepositoryRow = { readonly manifests: number; readonly tags: number };

export const EMPTY_REPOSITORY: RepositoryRow = { manifests: 0, tags: 0 };

export function encodeRepository({ manifests, tags }: RepositoryRow): Uint8Array {
  return new ByteWriter().writeVarint(manifests).writeVarint(tags).finish();
}

export function decodeRepository(bytes: Uint8Array): RepositoryRow {
  const reader = new ByteReader(bytes);
  return { manifests: reader.readVarint(), tags: reader.readVarint() };
}

/** One write to a tag, for its history. */
export type MoveRow = {
  readonly dot: Dot;
  readonly at: Hlc;
  readonly author: Author;
  /** The tag's local target when the write arrived. The write that it really replaced may arrive later. */
  readonly from: Digest | undefined;
  readonly to: Digest | undefined;
  /** For a re-push of the same digest, the timestamp of the original move. */
  readonly repeats: Hlc | undefined;
  /** The causal context of the write; `undefined` in rows of earlier versions. */
  readonly seen: Context | undefined;
  /** Set only in rows of earlier releases: the write lost a conflict to a concurrent one. */
  readonly hasLost: boolean;
  /** Moves just before this one may be missing permanently: they had expired at the peer that was to supply them. */
  readonly followsExpired: boolean;
};

/** The bits of a move's flags. Earlier releases know only the first. */
const HAS_LOST = 1;
const FOLLOWS_EXPIRED = 2;

export function encodeMove({ dot, at, author, from, to, repeats, seen, hasLost, followsExpired }: MoveRow): Uint8Array {
  const writer = new ByteWriter().writeString(dot.origin).writeVarint(dot.seq).writeUint64(at);
  writer.writeString(author.node).writeString(author.region).writeString(withRepeatMark(author.actor, repeats));
  writer
    .writeString(from ?? "")
    .writeString(to ?? "")
    .writeVarint((hasLost ? HAS_LOST : 0) | (followsExpired ? FOLLOWS_EXPIRED : 0));
  if (seen !== undefined) writeContext(writer, seen);
  return writer.finish();
}

export function decodeMove(bytes: Uint8Array): MoveRow {
  const reader = new ByteReader(bytes);
  const dot = { origin: readOrigin(reader), seq: reader.readVarint() };
  const at = hlcOf(reader.readUint64());
  const node = reader.readString();
  const region = reader.readString();
  const actor = reader.readString();
  if (!isNodeId(node) || !isRegion(region)) throw new MalformedBytesError("a move names no node or no region");
  const [from, to, flags] = [readDigest(reader), readDigest(reader), reader.readVarint()];
  const mark = to === undefined ? undefined : parseRepeatMark(actor);
  return {
    dot,
    at,
    author: { node, region, actor: mark?.actor ?? actor },
    from,
    to,
    repeats: mark?.repeats,
    hasLost: (flags & HAS_LOST) !== 0,
    followsExpired: (flags & FOLLOWS_EXPIRED) !== 0,
    seen: reader.isAtEnd ? undefined : readContext(reader),
  };
}

export type UploadRow = {
  /** Issued by `upload-ids.ts`. */
  readonly id: string;
  readonly repo: RepositoryName;
  /** Wall-clock milliseconds. */
  readonly startedMs: number;
  readonly touchedMs: number;
};

export function encodeUpload({ id, repo, startedMs, touchedMs }: UploadRow): Uint8Array {
  return new ByteWriter().writeString(id).writeString(repo).writeVarint(startedMs).writeVarint(touchedMs).finish();
}

export function decodeUpload(bytes: Uint8Array): UploadRow {
  const reader = new ByteReader(bytes);
  const id = reader.readString();
  const repo = reader.readString();
  if (!isRepositoryName(repo)) throw new MalformedBytesError("an upload names no repository");
  return { id, repo, startedMs: reader.readVarint(), touchedMs: reader.readVarint() };
}

/** State of the scrubber's round, or of the last one when none is in progress. */
export type ScrubRow = {
  /** When the round began, in wall-clock milliseconds; 0 before the first. */
  readonly startedMs: number;
  /** The last blob that was hashed; `undefined` when no round is in progress. */
  readonly after: Digest | undefined;
  readonly blobs: number;
  readonly bytes: number;
  readonly corrupt: number;
};

export const NO_SCRUB: ScrubRow = { startedMs: 0, after: undefined, blobs: 0, bytes: 0, corrupt: 0 };

export function encodeScrub({ startedMs, after, blobs, bytes, corrupt }: ScrubRow): Uint8Array {
  return new ByteWriter()
    .writeVarint(startedMs)
    .writeString(after ?? "")
    .writeVarint(blobs)
    .writeVarint(bytes)
    .writeVarint(corrupt)
    .finish();
}

export function decodeScrub(row: Uint8Array): ScrubRow {
  const reader = new ByteReader(row);
  const startedMs = reader.readVarint();
  const after = readDigest(reader);
  return { startedMs, after, blobs: reader.readVarint(), bytes: reader.readVarint(), corrupt: reader.readVarint() };
}

/** A blob that is durable here. `isInline`: its bytes are in another row, and not in a file. */
export type BlobRow = { readonly size: number; readonly isInline: boolean };

export function encodeBlob({ size, isInline }: BlobRow): Uint8Array {
  const writer = new ByteWriter().writeVarint(size);
  return (isInline ? writer.writeVarint(1) : writer).finish();
}

/** Earlier versions wrote the size alone. */
export function decodeBlob(bytes: Uint8Array): BlobRow {
  const reader = new ByteReader(bytes);
  return { size: reader.readVarint(), isInline: !reader.isAtEnd && reader.readVarint() === 1 };
}

export function encodeNumber(value: number): Uint8Array {
  return new ByteWriter().writeVarint(value).finish();
}

export function decodeNumber(bytes: Uint8Array): number {
  return new ByteReader(bytes).readVarint();
}

export function encodeHlc(hlc: Hlc): Uint8Array {
  return new ByteWriter().writeUint64(hlc).finish();
}

export function decodeHlc(bytes: Uint8Array): Hlc {
  return hlcOf(new ByteReader(bytes).readUint64());
}

function readOrigin(reader: ByteReader): Origin {
  const origin = reader.readString();
  if (!isOrigin(origin)) throw new MalformedBytesError("a row names no origin");
  return origin;
}

function readDigest(reader: ByteReader): Digest | undefined {
  const text = reader.readString();
  if (text === "") return undefined;
  if (!isDigest(text)) throw new MalformedBytesError("a row names no digest");
  return text;
}
