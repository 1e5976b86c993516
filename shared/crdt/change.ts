/**
 * A *change* is the unit of replication: the state of one register as its sender knows it,
 * perhaps with the bytes of a manifest. An *op* is the smallest change: one version that its origin has just written,
 * with the causal context that the writer had seen. In a catch-up session nodes also send whole registers. Both are
 * merged in the same way.
 *
 * The encoding is canonical, because an op is forwarded and hash-chained as exactly the bytes that its origin wrote.
 */

import { isNodeId, isOrigin, isRegion, type Origin } from "../cluster/identity.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../encoding/bytes.ts";
import { invariant, unreachable } from "../invariant.ts";
import { ACTOR_LENGTH_MAX, MANIFEST_INLINE_BYTES_MAX } from "../limits.ts";
import { type Digest, isDigest } from "../oci/digest.ts";
import { isMediaType } from "../oci/media-types.ts";
import { isRepositoryName } from "../oci/reference.ts";
import { unlessThrows } from "../unless.ts";
import { hlcOf } from "./hlc.ts";
import {
  type Author,
  type Context,
  EMPTY_REGISTER,
  isCovered,
  joinContexts,
  type Register,
  type RegisterKey,
  type RegisterValue,
  repeatsOf,
  type Version,
} from "./register.ts";
import { nameInScope, REGISTER_KINDS, scopeOf } from "./register-kinds.ts";
import { parseRepeatMark, withRepeatMark } from "./repeats.ts";
import { compareDots, type Dot } from "./version-vector.ts";

export type Change = {
  readonly key: RegisterKey;
  readonly register: Register;
  /** Bytes of the manifest, when they are small enough to be sent along. */
  readonly content: Uint8Array | undefined;
};

/** A change of exactly one version. */
export type Op = Change;

/** Returns the op by which an origin writes `version` over everything that `seen` covers. */
export function opOf(key: RegisterKey, version: Version, seen: Context, content?: Uint8Array): Op {
  const context = joinContexts(seen, new Map([[version.dot.origin, version.dot.seq]]));
  return { key, register: new EncodedRegister({ versions: [version], context }), content };
}

/** Returns a manifest's bytes if they are small enough to be sent inline with its register. */
export function inlineContent(content: Uint8Array | undefined): Uint8Array | undefined {
  return content !== undefined && content.length <= MANIFEST_INLINE_BYTES_MAX ? content : undefined;
}

export function dotOf(op: Op): Dot {
  const [version, ...others] = op.register.versions;
  invariant(version !== undefined && others.length === 0, "an op holds one version");
  return version.dot;
}

/**
 * A change of an unknown kind, presumably from a newer version. This is not a failure: the node keeps the bytes and
 * passes them on. New kinds of keys and values get new codes; the meaning of a kind never changes.
 */
export class UnknownKindError extends MalformedBytesError {
  override readonly name = "UnknownKindError";
}

const KEY_KINDS = new Map(Object.values(REGISTER_KINDS).map((entry) => [entry.code, entry]));
const VALUE_KINDS = ["removed", "tag", "manifest", "linked", "document", "sparse-manifest"] as const;

/**
 * Returns a function that reads a name, or throws `errorMessage`. It caches the last name: most names repeat within one
 * writer's changes, and a comparison is much cheaper than allocating, validating and later hashing a new string.
 */
function nameReader<Name extends string>(
  isName: (text: string) => text is Name,
  errorMessage: string,
): (reader: ByteReader) => Name {
  let last: Name | undefined;
  return (reader) => {
    if (last !== undefined && reader.skipStringIf(last)) return last;
    const text = reader.readString();
    if (!isName(text)) throw new MalformedBytesError(errorMessage);
    last = text;
    return text;
  };
}

const readRepository = nameReader(isRepositoryName, "a key names no repository");
const readOrigin = nameReader(isOrigin, "a dot names no origin");
const readNode = nameReader(isNodeId, "an author names no node");
const readRegion = nameReader(isRegion, "an author names no region");
const readActor = nameReader((text): text is string => text.length <= ACTOR_LENGTH_MAX, "an actor's name is too long");

export function encodeChange({ key, register, content }: Change): Uint8Array {
  return joinChange(encodeKey(key), encodeRegister(register), content);
}

/** Like `encodeChange`, for a key and a register that are encoded already. */
export function joinChange(key: Uint8Array, register: Uint8Array, content: Uint8Array | undefined): Uint8Array {
  const writer = new ByteWriter().append(key).append(register);
  return (content === undefined ? writer.writeVarint(0) : writer.writeVarint(1).writeBytes(content)).finish();
}

/** @throws {MalformedBytesError} when `bytes` are not a change that this version understands. */
export function decodeChange(bytes: Uint8Array): Change {
  const reader = new ByteReader(bytes);
  const key = readKey(reader);
  const register = readRegister(reader);
  const content = readContent(reader);
  reader.expectEnd();
  if (!register.versions.every(({ value }) => fitsKey(value, key))) {
    throw new MalformedBytesError("a value does not fit its key");
  }
  if (content !== undefined && key.kind !== "manifest") throw new MalformedBytesError("only a manifest has content");
  return { key, register, content };
}

/** @throws {MalformedBytesError} when `bytes` are not a change, or {@link asOp} refuses it. */
export function decodeOp(bytes: Uint8Array): Op {
  return asOp(decodeChange(bytes));
}

/**
 * @throws {MalformedBytesError} unless the change has exactly one version, and its context ends at that version's dot.
 */
export function asOp(op: Change): Op {
  const [version] = op.register.versions;
  if (version === undefined || op.register.versions.length !== 1) {
    throw new MalformedBytesError("an op holds one version");
  }
  if (op.register.context.get(version.dot.origin) !== version.dot.seq) {
    throw new MalformedBytesError("an op's context ends at its own dot");
  }
  return op;
}

/**
 * A register that caches its encoding. A changed register is encoded for its row, the state hash and anti-entropy, and
 * the register that it replaces has just been decoded from bytes.
 */
class EncodedRegister implements Register {
  readonly versions: Register["versions"];
  readonly context: Context;
  #bytes: Uint8Array | undefined;

  constructor({ versions, context }: Register, bytes?: Uint8Array) {
    this.versions = versions;
    this.context = context;
    this.#bytes = bytes;
  }

  bytes(): Uint8Array {
    this.#bytes ??= bytesOfRegister(this);
    return this.#bytes;
  }
}

/** No versions and no context. */
const EMPTY_REGISTER_BYTES = Uint8Array.of(0, 0);

/** Returns shared bytes, which the caller must not modify. */
export function encodeRegister(register: Register): Uint8Array {
  if (register === EMPTY_REGISTER) return EMPTY_REGISTER_BYTES;
  return register instanceof EncodedRegister ? register.bytes() : bytesOfRegister(register);
}

/** @throws {MalformedBytesError} when `bytes` are not a register. */
export function decodeRegister(bytes: Uint8Array): Register {
  const reader = new ByteReader(bytes);
  const register = readRegister(reader);
  reader.expectEnd();
  return register;
}

export function encodeKey(key: RegisterKey): Uint8Array {
  const writer = new ByteWriter();
  writeKey(writer, key);
  return writer.finish();
}

/** @throws {MalformedBytesError} when `bytes` are not a register's key. */
export function decodeKey(bytes: Uint8Array): RegisterKey {
  const reader = new ByteReader(bytes);
  const key = readKey(reader);
  reader.expectEnd();
  return key;
}

/** Returns the key of a change, even if the rest can't be read; `undefined` when the key can't be read either. */
export function keyOfChange(bytes: Uint8Array): RegisterKey | undefined {
  return unlessThrows(MalformedBytesError, () => readKey(new ByteReader(bytes)));
}

function writeKey(writer: ByteWriter, key: RegisterKey): void {
  writer.writeVarint(REGISTER_KINDS[key.kind].code).writeString(scopeOf(key)).writeString(nameInScope(key));
}

function readKey(reader: ByteReader): RegisterKey {
  const entry = KEY_KINDS.get(reader.readVarint());
  if (entry === undefined) throw new UnknownKindError("an unknown kind of register");
  const key = entry.keyOf(readRepository(reader), reader.readString());
  if (key === undefined) throw new MalformedBytesError(`a key names no ${entry.kind}`);
  return key;
}

function bytesOfRegister({ versions, context }: Register): Uint8Array {
  const writer = new ByteWriter().writeVarint(versions.length);
  for (const { dot, hlc, author, value } of versions) {
    writer.writeString(dot.origin).writeVarint(dot.seq).writeUint64(hlc);
    writer.writeString(author.node).writeString(author.region);
    writer.writeString(withRepeatMark(author.actor, repeatsOf(value)));
    writeValue(writer, value);
  }
  writeContext(writer, context);
  return writer.finish();
}

export function writeContext(writer: ByteWriter, context: Context): void {
  writer.writeVarint(context.size);
  const inOrder = context.size < 2 ? context : [...context].toSorted(([left], [right]) => (left < right ? -1 : 1));
  for (const [origin, seq] of inOrder) writer.writeString(origin).writeVarint(seq);
}

function readRegister(reader: ByteReader): Register {
  const start = reader.at;
  const versions = readVersions(reader);
  const context = readContext(reader);
  if (!versions.every(({ dot }) => isCovered(dot, context))) {
    throw new MalformedBytesError("a register's context knows every version in it");
  }
  // The encoding is canonical: these bytes are what encoding the register would give.
  return new EncodedRegister({ versions, context }, reader.since(start));
}

/**
 * Reads versions, which must be in strict dot order: later merges would keep both of two versions with the same dot.
 */
function readVersions(reader: ByteReader): readonly Version[] {
  const count = reader.readVarint();
  // The common case. An array literal avoids the 17 slots that V8 allocates at the first `push`.
  if (count === 1) return [readVersion(reader)];
  const versions: Version[] = [];
  for (let left = count; left > 0; left -= 1) {
    const version = readVersion(reader);
    const last = versions.at(-1);
    if (last !== undefined && compareDots(last.dot, version.dot) >= 0) {
      throw new MalformedBytesError("versions come in the order of their dots, each once");
    }
    versions.push(version);
  }
  return versions;
}

/** @throws {MalformedBytesError} when no context follows. */
export function readContext(reader: ByteReader): Context {
  const context = new Map<Origin, number>();
  let last: Origin | undefined;
  for (let left = reader.readVarint(); left > 0; left -= 1) {
    const origin = readOrigin(reader);
    const seq = reader.readVarint();
    if (last !== undefined && last >= origin) {
      throw new MalformedBytesError("a context names its origins in order, each once");
    }
    if (seq < 1) throw new MalformedBytesError("a context counts from 1");
    context.set(origin, seq);
    last = origin;
  }
  return context;
}

function readContent(reader: ByteReader): Uint8Array | undefined {
  switch (reader.readVarint()) {
    case 0:
      return undefined;
    case 1:
      return reader.readBytes();
    default:
      throw new MalformedBytesError("content is there or it is not");
  }
}

function fitsKey(value: RegisterValue, key: RegisterKey): boolean {
  return value.kind === "removed" || value.kind === REGISTER_KINDS[key.kind].valueKind;
}

function readVersion(reader: ByteReader): Version {
  const dot = { origin: readOrigin(reader), seq: reader.readVarint() };
  if (dot.seq < 1) throw new MalformedBytesError("a dot is numbered from 1");
  const hlc = hlcOf(reader.readUint64());
  const author = readAuthor(reader);
  const value = readValue(reader);
  const mark = parseRepeatMark(author.actor);
  if (mark === undefined || value.kind !== "tag") return { dot, hlc, author, value };
  return { dot, hlc, author: { ...author, actor: mark.actor }, value: { ...value, repeats: mark.repeats } };
}

function readAuthor(reader: ByteReader): Author {
  return { node: readNode(reader), region: readRegion(reader), actor: readActor(reader) };
}

function writeValue(writer: ByteWriter, value: RegisterValue): void {
  const isSparse = value.kind === "manifest" && value.absent !== undefined;
  writer.writeVarint(VALUE_KINDS.indexOf(isSparse ? "sparse-manifest" : value.kind));
  switch (value.kind) {
    case "removed":
    case "linked":
      return;
    case "tag":
      writer.writeString(value.digest);
      return;
    case "document":
      writer.writeString(value.json);
      return;
    case "manifest":
      writer.writeString(value.mediaType).writeVarint(value.size);
      if (isSparse) writer.writeString(value.absent.join(" "));
      return;
    default:
      unreachable(value);
  }
}

function readValue(reader: ByteReader): RegisterValue {
  const kind = VALUE_KINDS[reader.readVarint()];
  switch (kind) {
    case "removed":
    case "linked":
      return { kind };
    case "tag": {
      const digest = reader.readString();
      if (!isDigest(digest)) throw new MalformedBytesError("a tag names no digest");
      return { kind, digest };
    }
    case "manifest":
    case "sparse-manifest": {
      const mediaType = reader.readString();
      // Clients get it as a header, so a peer must not be able to put a line break into it.
      if (!isMediaType(mediaType)) throw new MalformedBytesError("a manifest has no media type");
      const value = { kind: "manifest", mediaType, size: reader.readVarint() } as const;
      return kind === "manifest" ? value : { ...value, absent: readDigests(reader) };
    }
    case "document":
      return { kind, json: reader.readString() };
    case undefined:
      throw new UnknownKindError("an unknown kind of value");
    default:
      return unreachable(kind);
  }
}

function readDigests(reader: ByteReader): readonly Digest[] {
  const digests = reader.readString().split(" ");
  if (!digests.every(isDigest)) throw new MalformedBytesError("an absent part has no digest");
  return digests;
}
