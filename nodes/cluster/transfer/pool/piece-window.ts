import { freeMemory } from "../../../../shared/free-memory.ts";
import { Notifier } from "../../runtime/notifier.ts";

const NO_BYTES = new Uint8Array();

/** A range of a blob. It may take several requests, each of which resumes at `offset`. */
export type Piece = {
  offset: number;
  readonly end: number;
  readonly chunks: Uint8Array[];
  /** Set if the request ended or failed before the piece was complete. */
  outcome?: "ended" | { readonly error: unknown };
};

/** Puts the pieces of one read back in order. */
export class PieceWindow {
  /** Where the read ends. It may be raised until `chunks` has ended. */
  end: number;
  readonly #pieces: Piece[] = [];
  readonly #changed = new Notifier();
  #requestedTo: number;
  #yieldedTo: number;
  #isTruncated = false;
  #hasReceived = false;

  constructor(start: number, end: number) {
    this.end = end;
    this.#requestedTo = start;
    this.#yieldedTo = start;
  }

  /** Bytes requested or buffered: an upper bound on the read's memory use. */
  get reservedBytes(): number {
    return this.#requestedTo - this.#yieldedTo;
  }

  get unrequestedBytes(): number {
    return this.#isTruncated ? 0 : Math.max(0, this.end - this.#requestedTo);
  }

  nextPiece(bytesMax: number): Piece {
    const offset = this.#requestedTo;
    this.#requestedTo += Math.min(bytesMax, this.unrequestedBytes);
    const piece = { offset, end: this.#requestedTo, chunks: [] };
    this.#pieces.push(piece);
    return piece;
  }

  /** Copies `chunk`. @throws if it goes beyond the piece. */
  append(piece: Piece, chunk: Uint8Array): void {
    if (piece.offset + chunk.length > piece.end) throw new Error("the source sent more than the requested range");
    if (chunk.length === 0) return;
    piece.chunks.push(new Uint8Array(chunk));
    piece.offset += chunk.length;
    this.noteProgress();
  }

  noteProgress(): void {
    this.#hasReceived = true;
    this.#changed.notify();
  }

  /** Records that a piece's request has ended. If the piece is incomplete, the read ends after its bytes. */
  finish(piece: Piece, outcome: NonNullable<Piece["outcome"]>): void {
    if (piece.offset === piece.end) return;
    piece.outcome = outcome;
    this.#isTruncated = true;
    this.#changed.notify();
  }

  /** Yields chunks, each valid until the next is requested. An empty one means that out-of-order bytes arrived. */
  async *chunks(signal: AbortSignal): AsyncGenerator<Uint8Array> {
    while (this.#yieldedTo < this.end) {
      signal.throwIfAborted();
      const [piece] = this.#pieces;
      const chunk = piece?.chunks.shift();
      if (chunk !== undefined) {
        this.#hasReceived = false;
        this.#yieldedTo += chunk.length;
        yield chunk;
        freeMemory(chunk.buffer);
      } else if (piece?.outcome !== undefined) {
        if (piece.outcome === "ended") return;
        throw piece.outcome.error;
      } else if (piece !== undefined && piece.offset === piece.end) {
        this.#pieces.shift();
      } else if (this.#hasReceived) {
        this.#hasReceived = false;
        yield NO_BYTES;
      } else {
        await this.#changed.next(signal);
      }
    }
  }
}
