import type { MemberAction } from "../../../shared/api/cluster.ts";
import { ANONYMOUS } from "../../../shared/auth/caller.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { ClusterMember, MemberStatus } from "../../../shared/cluster/member.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import { UNKNOWN_NODE_HINT } from "../../cluster/admission/admission.ts";
import type { Departures } from "../../cluster/leaving/departures.ts";
import type { Drain } from "../../cluster/membership/drain.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { awaitReplication, type SyncBarrierDeps } from "../../cluster/replication/sync-barrier.ts";
import type { RestoredNode } from "../../storage/metadata/restored-node.ts";

export type ChangeMemberDeps = SyncBarrierDeps & {
  readonly membership: Pick<Membership, "setEvicted" | "members" | "expectAdmissible" | "rejoin">;
  readonly config: Pick<NodeConfig, "peers">;
  readonly restored: Pick<RestoredNode, "pending" | "isTotalLoss">;
  readonly accounts: Pick<Accounts, "phase" | "auditLog" | "admission" | "keyRenewal">;
  readonly departures: Pick<Departures, "run" | "mayRejoin">;
  readonly drain: Pick<Drain, "endForRemoval">;
};

type Leave = {
  readonly node: NodeId;
  readonly actor: string;
  readonly isForced?: boolean;
  readonly isDryRun?: boolean;
};

type LeaveOutcome = {
  readonly status: MemberStatus;
  /** The members that lack the new signing key. Absent if this node has left, and so cannot ask them. */
  readonly unconfirmed?: readonly NodeId[];
};

/** Runs an operator's command on a member: evict it, admit it to the cluster, or have it leave gracefully. */
export class ChangeMember {
  readonly #deps: ChangeMemberDeps;

  constructor(deps: ChangeMemberDeps) {
    this.#deps = deps;
  }

  /**
   * Whether this node, if it has left, needs no member to admit it. That is so after a total loss, and where neither
   * accounts nor certificates keep anybody from giving the command at a member.
   */
  get mayAdmitItself(): boolean {
    const { config, accounts, restored } = this.#deps;
    if (restored.pending !== undefined && restored.isTotalLoss) return true;
    return accounts.phase === "off" && config.peers?.tls === undefined;
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  find(node: NodeId): ClusterMember {
    const member = this.#deps.membership.members().find((one) => one.node === node);
    if (member === undefined) throw new RegistryError("NAME_UNKNOWN", { node }, { message: "no member has this name" });
    return member;
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` when no member has the name; also any error of `Departures.run`. */
  async run(
    node: NodeId,
    action: Exclude<MemberAction, "drain" | "undrain">,
    signal: AbortSignal,
    actor = ANONYMOUS,
  ): Promise<MemberStatus> {
    if (action === "leave") return (await this.leave({ node, actor }, signal)).status;
    const { membership, departures, drain } = this.#deps;
    const { auditLog, admission } = this.#deps.accounts;
    const isKnown = (): boolean => membership.members().some((one) => one.node === node);
    if (action === "admit") membership.expectAdmissible(node);
    const untrusted = action === "admit" ? await admission.find(node, signal) : undefined;
    if (untrusted !== undefined) {
      await admission.admit(untrusted, actor, signal);
      if (isKnown()) await membership.setEvicted(node, false);
      return "alive";
    }
    if (action === "admit" && !isKnown()) {
      throw new RegistryError(
        "NAME_UNKNOWN",
        { node, hint: UNKNOWN_NODE_HINT },
        { message: "no member has this name" },
      );
    }
    const member = this.find(node);
    const entry = { action: `member.${action}`, subject: node };
    const isOwnReturn = action === "admit" && member.isSelf && member.status === "left";
    if (isOwnReturn && (this.mayAdmitItself || (await departures.mayRejoin(signal)))) {
      await auditLog.record(actor, entry);
      await membership.rejoin(this.mayAdmitItself);
      return "alive";
    }
    await membership.setEvicted(node, action === "evict");
    await auditLog.record(actor, entry);
    if (action === "evict") await drain.endForRemoval(node, actor);
    const { status } = this.find(node);
    if (action === "evict" || status !== "left") return status;
    await departures.run(member, { action: "rejoin" }, signal);
    return "alive";
  }

  /** A dry run throws what the leave would. @throws {RegistryError} as `run`. */
  async leave({ node, actor, isForced = false, isDryRun = false }: Leave, signal: AbortSignal): Promise<LeaveOutcome> {
    const { departures, accounts } = this.#deps;
    const member = this.find(node);
    if (isDryRun) {
      await departures.run(member, { action: "check-leave", isForced }, signal);
      return { status: member.status };
    }
    // The audit entry comes first, because a node that has left writes nothing.
    const entry = { action: "member.leave", subject: node, ...(isForced && { detail: "forced" }) };
    if (member.status !== "left") await accounts.auditLog.record(actor, entry);
    await departures.run(member, { action: "leave", isForced }, signal);
    await accounts.keyRenewal.renewAfterLeave();
    const status = this.find(node).status === "evicted" ? "evicted" : "left";
    if (member.isSelf || accounts.phase === "off") return { status };
    return { status, unconfirmed: await awaitReplication(this.#deps, signal) };
  }
}
