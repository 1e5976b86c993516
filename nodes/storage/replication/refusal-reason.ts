import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { ChainError } from "./hash-chain.ts";

/** Classifies why a peer's data was rejected, for the metric label `reason`; `undefined` if the data is not at fault. */
export function refusalReason(cause: unknown): "chain" | "malformed" | undefined {
  if (cause instanceof ChainError) return "chain";
  if (cause instanceof MalformedBytesError) return "malformed";
  // The peer sent an invalid manifest.
  return cause instanceof RegistryError && cause.code !== "UNAVAILABLE" ? "malformed" : undefined;
}
