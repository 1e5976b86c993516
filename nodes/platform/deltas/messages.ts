import type { ByteSpan } from "../../../shared/oci/byte-range.ts";

/** A call of `DeltaIo` by the codec's thread. The main thread answers each with its result. */
export type IoCall =
  | { readonly kind: "readBase" | "readInput" }
  | { readonly kind: "writeOutput" | "writeScratch"; readonly chunk: Uint8Array }
  | { readonly kind: "readScratch"; readonly spans: readonly ByteSpan[] };

export type IoResult = Uint8Array<ArrayBuffer> | undefined;

/** `refusal` is the message of a `DeltaError`. */
export type ThreadMessage = IoCall | { readonly kind: "ended"; readonly refusal?: string };
