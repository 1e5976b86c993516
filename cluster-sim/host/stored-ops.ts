/** Which ops a disk holds, according to its own rows. This decides whether an op is lost. */
import type { KvWrite } from "../../nodes/ports/kv.ts";
import { isOrigin } from "../../shared/cluster/identity.ts";
import { type Dot, type VectorEntry, VersionVector } from "../../shared/crdt/version-vector.ts";
import { ByteReader } from "../../shared/encoding/bytes.ts";
import type { KvImage } from "../ports/sim-kv.ts";

const ORIGIN_LETTER = "v".charCodeAt(0);
const PAGE_LETTER = "d".charCodeAt(0);
const UNAPPLIED_LETTER = "y".charCodeAt(0);
/** Bytes before each value in the metadata store: a version and a checksum (see `nodes/storage/schema/envelope.ts`). */
const ENVELOPE_BYTES = 5;

export class StoredOps {
  #held = new VersionVector();
  #unapplied = new Set<string>();

  /** Takes in a write. @returns whether it is a row that says which ops are held. */
  note(write: KvWrite): boolean {
    const unapplied = unappliedInRow(write.key);
    if (unapplied !== undefined && write.kind === "put") this.#unapplied.add(unapplied);
    else if (unapplied !== undefined) this.#unapplied.delete(unapplied);
    const entry = write.kind === "put" ? entryInRow(write.key, write.value) : undefined;
    if (entry !== undefined) this.#held.merge(VersionVector.from([entry]));
    return entry !== undefined;
  }

  reset(image: KvImage): void {
    this.#held = new VersionVector();
    this.#unapplied = new Set();
    for (const { key, value } of image) this.note({ kind: "put", key, value });
  }

  hasNotApplied({ origin, seq }: Dot): boolean {
    return this.#unapplied.has(`${origin} ${seq}`);
  }

  includes(dot: Dot): boolean {
    return this.#held.includes(dot);
  }
}

/** The op whose row says that it was not applied; `undefined` when the row is another one. */
function unappliedInRow(key: Uint8Array): string | undefined {
  if (key[0] !== UNAPPLIED_LETTER) return undefined;
  const bytes = Buffer.from(key);
  return `${bytes.toString("utf8", 1, key.length - 9)} ${bytes.readBigUInt64BE(key.length - 8)}`;
}

/** What the row of an origin, or a page of its dots, says is held; `undefined` when the row is another one. */
function entryInRow(key: Uint8Array, value: Uint8Array): VectorEntry | undefined {
  if (key[0] !== ORIGIN_LETTER && key[0] !== PAGE_LETTER) return undefined;
  const origin = Buffer.from(key).toString("utf8", 1, key.indexOf(0));
  if (!isOrigin(origin)) return undefined;
  const reader = new ByteReader(value.subarray(ENVELOPE_BYTES));
  if (key[0] === PAGE_LETTER) return { origin, upto: 0, beyond: readRanges(reader) };
  const upto = reader.readVarint();
  reader.readVarint();
  reader.readBytes();
  return { origin, upto, beyond: readRanges(reader) };
}

function readRanges(reader: ByteReader): VectorEntry["beyond"] {
  return Array.from({ length: reader.readVarint() }, () => ({ from: reader.readVarint(), to: reader.readVarint() }));
}
