/** Applies the gate's decisions to a pull, with the exemptions that depend on who asks. */
import type { Caller } from "../../../../shared/auth/caller.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import type { Accounts } from "../../../cluster/accounts/accounts.ts";
import type { Gate } from "./gate.ts";

export type Puller = {
  /** Without one, no exemption applies. */
  readonly caller?: Caller;
  /** The client looks the manifest up, and is not about to run the image. */
  readonly isLookup?: boolean;
};

type PullGateDeps = { readonly gate: Gate; readonly accounts: Pick<Accounts, "phase"> };

export class PullGate {
  readonly #deps: PullGateDeps;

  constructor(deps: PullGateDeps) {
    this.#deps = deps;
  }

  /** Whether it passes for everybody, as far as is known without waiting. */
  isKnownToPass(part: "manifest" | "blob", repo: RepositoryName, digest: Digest): boolean {
    return this.#deps.gate.isKnownToPass(part, repo, digest);
  }

  /**
   * Whoever may push reads blocked manifests, to sign, tag or replace them. Without accounts that is everybody, so there
   * a vulnerable manifest, which no signature would help, can only be looked up.
   */
  async expectManifest(repo: RepositoryName, digest: Digest, { caller, isLookup = false }: Puller): Promise<void> {
    const { gate, accounts } = this.#deps;
    const violation = await gate.check("manifest", repo, digest);
    if (violation === undefined) return;
    const isRefusedToAll = accounts.phase === "off" && !isLookup && violation.reason === "vulnerable";
    if (isRefusedToAll || caller?.may("push", repo) !== true) gate.enforce(violation);
  }

  async expectBlob(repo: RepositoryName, digest: Digest): Promise<void> {
    const { gate } = this.#deps;
    gate.enforce(await gate.check("blob", repo, digest));
  }
}
