/** Messages of the threads that hash and write staging files. A slot is a shared buffer; a lane is one file. */
import type { DigestAlgorithm } from "../../../shared/oci/digest.ts";

export type LaneRequest =
  | { readonly kind: "slot"; readonly slot: number; readonly memory: SharedArrayBuffer }
  /** Registers an open, possibly non-empty file. Later requests refer to it by the ID `lane`. */
  | { readonly kind: "open"; readonly lane: number; readonly fd: number }
  | {
      readonly kind: "write";
      readonly lane: number;
      readonly slot: number;
      readonly bytes: number;
      readonly position: number;
    }
  /** Rewinds the hashes to `length`, and clears any write error. */
  | { readonly kind: "rewind"; readonly lane: number; readonly length: number }
  | { readonly kind: "digest"; readonly lane: number; readonly algorithm: DigestAlgorithm; readonly length: number }
  | { readonly kind: "close"; readonly lane: number };

/** The reply to a write or digest request, in request order. `code` and `message` describe a failure. */
export type LaneReply = {
  readonly lane: number;
  readonly hex?: string;
  readonly code?: string;
  readonly message?: string;
};

export function isLaneReply(value: unknown): value is LaneReply {
  return typeof value === "object" && value !== null && "lane" in value && typeof value.lane === "number";
}

export function isLaneRequest(value: unknown): value is LaneRequest {
  return typeof value === "object" && value !== null && "kind" in value && typeof value.kind === "string";
}
