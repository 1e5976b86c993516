import { RegistryError } from "../../shared/oci/errors.ts";

/**
 * Takes the place of every operation that deletes, on a node with `refuseDeletes`, so that no route can get past it.
 * Deletes that another node has accepted are applied anyway: regions that chose among them would never agree.
 * Source: distribution-spec, "Content Management"; CVE-2026-41888.
 * @throws {RegistryError} `UNSUPPORTED` (405)
 */
export function refuseDelete(): never {
  throw new RegistryError("UNSUPPORTED", undefined, { message: "deleting is turned off here (refuseDeletes)" });
}
