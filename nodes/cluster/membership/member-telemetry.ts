/** Logs and metrics of SWIM membership. The gauge `meridian_membership_doubt` is Lifeguard's local health score. */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { MEMBER_STATUSES, type MemberStatus } from "../../../shared/cluster/member.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Swim } from "../../protocol/membership/swim.ts";
import type { SwimProblem } from "../../protocol/membership/swim-io.ts";

/** Minimum time between two log lines about the same problem. */
const LOG_INTERVAL_MS = 60_000;

const PROBLEM_MESSAGES: Readonly<Record<SwimProblem, string>> = {
  "too-many-members": "the cluster has more members than this node can keep; the newest is ignored",
  "same-name": "another node uses this node's name",
  "evicted-self": "this node was evicted from the cluster; others ignore it until an operator admits it again",
};

type MemberTelemetryDeps = { readonly clock: Clock; readonly telemetry: Telemetry };

export class MemberTelemetry {
  readonly #deps: MemberTelemetryDeps;
  readonly #swim: Swim;
  readonly #lastLoggedMs = new Map<SwimProblem, number>();

  constructor(deps: MemberTelemetryDeps, swim: Swim) {
    this.#deps = deps;
    this.#swim = swim;
  }

  countMembers(): void {
    const [, ...others] = this.#swim.members();
    for (const status of MEMBER_STATUSES) {
      const count = others.filter((member) => member.status === status).length;
      this.#deps.telemetry.set("meridian_members", { status }, count);
    }
  }

  recordProbe(): void {
    this.#deps.telemetry.set("meridian_membership_doubt", {}, this.#swim.healthScore);
  }

  logStatusChange(peer: NodeId, from: MemberStatus | undefined, status: MemberStatus | undefined): void {
    const message = status === undefined ? "forgot a member to make room for a live node" : "a member's status changed";
    this.#deps.telemetry.log(status === "alive" ? "info" : "warn", message, { peer, from, status });
  }

  logProblem(problem: SwimProblem, peer: NodeId): void {
    const nowMs = this.#deps.clock.monotonicMs();
    if (nowMs - (this.#lastLoggedMs.get(problem) ?? Number.NEGATIVE_INFINITY) < LOG_INTERVAL_MS) return;
    this.#lastLoggedMs.set(problem, nowMs);
    this.#deps.telemetry.log("error", PROBLEM_MESSAGES[problem], { peer });
  }
}
