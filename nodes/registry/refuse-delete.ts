import { RegistryError } from "../../shared/oci/errors.ts";

/**
 * Replaces every delete operation on a node configured with `refuseDeletes`, so that no route can bypass the setting.
 * Deletes replicated from other nodes are still applied, or the regions would diverge.
 * Source: distribution-spec, "Content Management"; CVE-2026-41888. @throws {RegistryError} `UNSUPPORTED` (405)
 */
export function refuseDelete(): never {
  throw new RegistryError("UNSUPPORTED", undefined, { message: "deleting is turned off here (refuseDeletes)" });
}
