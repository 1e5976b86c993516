import { isOrigin, type Origin } from "../../../shared/cluster/identity.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { QuarantinedOrigin } from "../../storage/replication/quarantine.ts";

/** Lists the quarantined origins, whose changes are stored here but not merged, and releases one on request. */
export class ReleaseOrigin {
  readonly #metadata: Pick<Metadata, "quarantined" | "release" | "self">;

  constructor({ metadata }: { readonly metadata: Pick<Metadata, "quarantined" | "release" | "self"> }) {
    this.#metadata = metadata;
  }

  list(): readonly QuarantinedOrigin[] {
    return this.#metadata.quarantined();
  }

  /** Durably lifts the quarantine, on this node only. @throws {RegistryError} `NAME_UNKNOWN` if there is none. */
  async run(name: string): Promise<Origin> {
    if (isOrigin(name) && (await this.#metadata.release(name))) return name;
    const message = `no changes of this origin are held back at ${this.#metadata.self.node}`;
    const hint = "meridian status --node NODE shows what a node holds back; give release the same --node";
    throw new RegistryError("NAME_UNKNOWN", { origin: name, hint }, { message });
  }
}
