import type { MemberAction } from "../../../shared/api/cluster.ts";
import { ANONYMOUS } from "../../../shared/auth/caller.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { ClusterMember, MemberStatus } from "../../../shared/cluster/member.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { LeaveCluster } from "../../cluster/leaving/leave-cluster.ts";
import type { Membership } from "../../cluster/membership/membership.ts";

/** How long a leaving node waits for others to hold what it wrote and the blobs that only it had. */
const LEAVE_MS_MAX = 60_000;

export type ChangeMemberDeps = {
  readonly membership: Pick<Membership, "decide" | "members">;
  readonly accounts: Pick<Accounts, "auditLog" | "admission">;
  readonly leaveCluster: Pick<LeaveCluster, "run">;
};

/** Carries out an operator's decision about a member: evicts it, admits it, or lets this node leave. */
export class ChangeMember {
  readonly #deps: ChangeMemberDeps;

  constructor(deps: ChangeMemberDeps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  find(node: NodeId): ClusterMember {
    const member = this.#deps.membership.members().find((one) => one.node === node);
    if (member === undefined) throw new RegistryError("NAME_UNKNOWN", { node }, { message: "no member has this name" });
    return member;
  }

  /**
   * @throws {RegistryError} `NAME_UNKNOWN` when no member has the name; `UNSUPPORTED` (409) when another node is to
   *   leave, which must be asked itself, or when one that has left is to be admitted, which takes a restart of its
   *   process.
   */
  async run(
    node: NodeId,
    action: Exclude<MemberAction, "drain" | "undrain">,
    signal: AbortSignal,
    actor = ANONYMOUS,
  ): Promise<MemberStatus> {
    const { membership, leaveCluster } = this.#deps;
    const { auditLog, admission } = this.#deps.accounts;
    if (action === "admit" && admission.isStranger(node)) {
      await admission.admit(node, actor, signal);
      if (membership.members().some((one) => one.node === node)) await membership.decide(node, false);
      return "alive";
    }
    const member = this.find(node);
    const entry = { action: `member.${action}`, subject: node };
    if (action !== "leave") {
      await membership.decide(node, action === "evict");
      await auditLog.record(actor, entry);
    } else if (member.isSelf) {
      // First, because a node that has left writes nothing.
      await auditLog.record(actor, entry);
      await leaveCluster.run(LEAVE_MS_MAX, signal);
    } else {
      const message = "only a node itself can leave; send this request to the node that is to leave";
      throw new RegistryError("UNSUPPORTED", { node, address: member.address }, { status: 409, message });
    }
    const status = membership.members().find((one) => one.node === node)?.status ?? member.status;
    if (action !== "admit" || status !== "left") return status;
    const message = `${node} has left by itself, and joins again when its process is restarted`;
    throw new RegistryError("UNSUPPORTED", { node, status }, { status: 409, message });
  }
}
