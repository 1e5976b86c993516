/**
 * Watches `peers.tls.caKeyFile`, which is otherwise read only months apart. While the file is unusable, the node does
 * not announce the key, so invitations and renewals go to another holder.
 */
import type { CertificateJson } from "../../../shared/api/cluster.ts";
import { CA_KEY_FEATURE } from "../../../shared/cluster/member.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import type { Pki } from "../../ports/pki.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Membership } from "../membership/membership.ts";
import type { Workers } from "../runtime/worker.ts";

const PERIOD_MS = 2_000;

type Deps = Pick<Ports, "telemetry"> & {
  readonly config: Pick<NodeConfig, "peers">;
  readonly pki: Pick<Pki, "caKeyProblem">;
  readonly membership: Pick<Membership, "addFeature" | "removeFeature">;
  readonly workers: Pick<Workers, "every">;
};

export class CaKeyCheck {
  readonly #deps: Deps;
  #problem: string | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
    if (deps.config.peers?.tls?.caKeyFile === undefined) return;
    deps.workers.every(PERIOD_MS, { name: "ca-key-check", work: async () => await this.#check() });
  }

  /** Adds the problem, if there is one, to the peer certificate among `certificates`. */
  annotate(certificates: readonly CertificateJson[]): readonly CertificateJson[] {
    const caKeyProblem = this.#problem;
    if (caKeyProblem === undefined) return certificates;
    return certificates.map((one) => (one.listener === "peer" && one.role === "leaf" ? { ...one, caKeyProblem } : one));
  }

  async #check(): Promise<void> {
    const { pki, membership, telemetry } = this.#deps;
    const problem = await pki.caKeyProblem();
    if (problem === this.#problem) return;
    this.#problem = problem;
    if (problem === undefined) {
      telemetry.log("info", "the CA's key is usable again", {});
      membership.addFeature(CA_KEY_FEATURE);
    } else {
      telemetry.log("warn", "cannot use the CA's key, so this node issues no certificates", { problem });
      membership.removeFeature(CA_KEY_FEATURE);
    }
  }
}
