/**
 * A streaming reader for a JSON object that is too large to parse at once. It splits selected top-level arrays between
 * entries, and passes the pieces to `parseJson`. Other nested values are skipped without validation.
 */
import { isJsonArray, isJsonObject, type JsonObject, parseJson } from "./json.ts";

const [QUOTE, COMMA, BACKSLASH] = [0x22, 0x2c, 0x5c];
const [OPENING_ARRAY, CLOSING_ARRAY, OPENING_OBJECT, CLOSING_OBJECT] = [0x5b, 0x5d, 0x7b, 0x7d];
const BRACKETS = [Buffer.from("["), Buffer.from("]")] as const;
/** A piece ends with the first entry that reaches this size. */
const PIECE_BYTES = 16 * 1024;
/** Limit on the values in one piece, and on the top-level fields. */
const VALUES_MAX = 50_000;
const DEPTH_MAX = 32;
const NAME_BYTES_MAX = 128;

/** Callbacks for the entries of top-level arrays, by field name. */
export type EntryReaders = ReadonlyMap<string, (entry: unknown) => void>;

export class JsonOutline {
  readonly #readers: EntryReaders;
  readonly #outline: Uint8Array[] = [];
  #depth = 0;
  #state: "outside" | "string" | "escape" = "outside";
  /** The last top-level string, with its quotes. Before a nested value, that is the field's name. */
  #name: number[] = [];
  #list: { readonly read: (entry: unknown) => void; isSplit: boolean } | undefined;
  #piece: Uint8Array[] = [];
  #pieceBytes = 0;

  constructor(readers: EntryReaders = new Map()) {
    this.#readers = readers;
  }

  /** Retains views of `chunk`, so the caller must not reuse it. @throws {SyntaxError} */
  write(chunk: Uint8Array): void {
    let start = 0;
    for (let at = 0; at < chunk.length; at += 1) {
      const byte = chunk[at] ?? 0;
      if (this.#state !== "outside" || byte === QUOTE) {
        this.#readString(byte);
      } else if (byte === OPENING_ARRAY || byte === OPENING_OBJECT) {
        this.#depth += 1;
        if (this.#depth !== 2) continue;
        this.#keepInOutline(chunk.subarray(start, at + 1));
        start = at + 1;
        if (byte === OPENING_ARRAY) this.#openList();
      } else if (byte === CLOSING_ARRAY || byte === CLOSING_OBJECT) {
        this.#depth -= 1;
        if (this.#depth !== 1) continue;
        this.#endPiece(chunk.subarray(start, at), "last");
        start = at;
      } else if (byte === COMMA && this.#depth === 2 && this.#pieceBytes + at - start >= PIECE_BYTES) {
        this.#endPiece(chunk.subarray(start, at), "cut");
        start = at + 1;
      }
    }
    const rest = chunk.subarray(start);
    if (this.#depth < 2) this.#keepInOutline(rest);
    else if (this.#list !== undefined) {
      this.#piece.push(rest);
      this.#pieceBytes += rest.length;
    }
  }

  /** Returns the outline: the top-level object with its arrays and nested objects emptied. @throws {SyntaxError} */
  end(): JsonObject {
    const outline = parseJson(Buffer.concat(this.#outline), 2, VALUES_MAX);
    if (isJsonObject(outline)) return outline;
    throw new SyntaxError("not an object");
  }

  #readString(byte: number): void {
    if (this.#depth === 1) {
      if (this.#state === "outside") this.#name = [];
      if (this.#name.length <= NAME_BYTES_MAX) this.#name.push(byte);
    }
    if (this.#state !== "string") this.#state = "string";
    else if (byte === BACKSLASH) this.#state = "escape";
    else if (byte === QUOTE) this.#state = "outside";
  }

  #keepInOutline(bytes: Uint8Array): void {
    this.#outline.push(bytes);
    if (this.#outline.length > VALUES_MAX) throw new SyntaxError(`more than ${VALUES_MAX} values`);
  }

  #openList(): void {
    if (this.#readers.size === 0 || this.#name.length > NAME_BYTES_MAX) return;
    const read = this.#readers.get(String(parseJson(Uint8Array.from(this.#name), 0)));
    this.#list = read && { read, isSplit: false };
  }

  #endPiece(end: Uint8Array, how: "cut" | "last"): void {
    const list = this.#list;
    if (list === undefined) return;
    const entries = parseJson(Buffer.concat([BRACKETS[0], ...this.#piece, end, BRACKETS[1]]), DEPTH_MAX, VALUES_MAX);
    list.isSplit ||= how === "cut";
    if (!isJsonArray(entries) || (list.isSplit && entries.length === 0)) {
      throw new SyntaxError("a comma without an entry");
    }
    [this.#piece, this.#pieceBytes] = [[], 0];
    if (how === "last") this.#list = undefined;
    for (const entry of entries) list.read(entry);
  }
}
