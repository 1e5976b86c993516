import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { ChainError } from "./hash-chain.ts";

/** Returns a value of the label `reason`; `undefined` when the fault is not in what the peer sent. */
export function refusalReason(cause: unknown): "chain" | "malformed" | undefined {
  if (cause instanceof ChainError) return "chain";
  if (cause instanceof MalformedBytesError) return "malformed";
  // What came as a manifest is not one.
  return cause instanceof RegistryError && cause.code !== "UNAVAILABLE" ? "malformed" : undefined;
}
