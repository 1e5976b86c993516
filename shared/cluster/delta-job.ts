import type { ByteSpan } from "../oci/byte-range.ts";

/** Hub and edge must have the same. Raise it for any change of the tokens or the frames. */
export const DELTA_FORMAT = 1;
/** A delta above this share of its layer is not worth the work. */
export const DELTA_SHARE_MAX = 0.6;
export const DELTA_LAYER_BYTES_MIN = 1024 * 1024;
export const DELTA_LAYER_BYTES_MAX = 4 * 1024 ** 3;

/** The input is malformed, cannot be rebuilt bit for bit, or exceeds a limit. Trying again would not help. */
export class DeltaError extends Error {
  override readonly name = "DeltaError";
}

/** Returns `undefined` at the end. The chunk has its own buffer, which the caller may free. */
export type ReadChunk = () => Promise<Uint8Array<ArrayBuffer> | undefined>;
/** The chunk is valid until the call resolves. */
export type WriteChunk = (chunk: Uint8Array) => Promise<void>;

/** `encode` turns a layer into a delta, and `decode` a delta into a layer. */
export type DeltaJob = "encode" | "decode";

/** All input and output of a job, which makes one call at a time. Limits on size are enforced here. */
export type DeltaIo = {
  readonly readBase: ReadChunk;
  readonly readInput: ReadChunk;
  readonly writeOutput: WriteChunk;
  readonly writeScratch: WriteChunk;
  /** Returns the spans in one buffer, which the caller may free. */
  readonly readScratch: (spans: readonly ByteSpan[]) => Promise<Uint8Array<ArrayBuffer>>;
};
