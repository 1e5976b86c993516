/** Begins, renews, ends and describes failover drills. `cluster/drills/drill-leases.ts` explains their leases. */

import type { DrillJson, DrillSummaryJson } from "../../../shared/api/drills.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { isInCluster } from "../../../shared/cluster/member.ts";
import { accountOfActor } from "../../../shared/crdt/token-subjects.ts";
import { defined } from "../../../shared/defined.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { DRILL_LEASE_MS, DRILL_RENEW_MS, type DrillLeases, type Reports } from "../../cluster/drills/drill-leases.ts";
import type { Drill, EndRequest } from "../../cluster/drills/drill-records.ts";
import { findRegion } from "../../cluster/drills/survivors.ts";
import type { Drain } from "../../cluster/membership/drain.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import type { ClusterView } from "../../cluster/status/cluster-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

type Deps = {
  readonly drillLeases: DrillLeases;
  readonly drain: Pick<Drain, "isDrained">;
  readonly clusterView: Pick<ClusterView, "briefReport" | "members">;
  readonly membership: Pick<Membership, "members">;
  readonly metadata: Pick<Metadata, "self">;
};

type BeginRequest = Pick<Drill, "region" | "drain" | "actor">;

export class ManageDrills {
  readonly #deps: Deps;
  #isBeginning = false;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  running(): DrillSummaryJson | undefined {
    const drill = this.#deps.drillLeases.running();
    return drill && summaryOf(drill);
  }

  /** Whether the running drill is to drain `node`. Only the node itself knows whether it does. */
  drains(node: NodeId): boolean {
    const drill = this.#deps.drillLeases.running();
    return drill?.drain === true && this.#nodesOf(drill.region).includes(node);
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` for an unknown region; `DENIED` (409) if the drill would not be safe. */
  async begin(request: BeginRequest, signal: AbortSignal): Promise<DrillJson> {
    const { drillLeases } = this.#deps;
    const region = findRegion(this.#members(), request.region);
    const reports = await this.#reports(signal);
    this.#expectNoOtherDrill(reports);
    if (drillLeases.survivorsOf(region, reports).length === 0) {
      throw conflict(`no node outside ${region} is healthy, so its clients would have nowhere to go`, STATUS_HINT);
    }
    this.#expectOutside(region);

    this.#isBeginning = true;
    try {
      const id = await drillLeases.records.begin(request);
      await drillLeases.renew(id, signal);
      return this.#toJson(this.#find(id), reports);
    } finally {
      this.#isBeginning = false;
    }
  }

  /** @throws {RegistryError} `NAME_UNKNOWN`; `DENIED` (409) at a node of the drill's region. */
  async renew(id: string, signal: AbortSignal): Promise<DrillJson> {
    const { region, ended } = this.#find(id);
    if (ended === undefined) this.#expectOutside(region);
    await this.#deps.drillLeases.renew(id, signal);
    return await this.describe(id, signal);
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  async end(id: string, request: EndRequest, signal: AbortSignal): Promise<void> {
    const { drillLeases } = this.#deps;
    const drill = this.#find(id);
    const isCorrection = drill.ended?.reason === "passed" && request.reason !== "passed";
    if (isCorrection) await drillLeases.records.correct(drill, request);
    else await drillLeases.end(id, request, signal);
  }

  /** Ends the drills of `node`'s region, as its undrain must. Returns the one that was running. */
  async endByUndrain(node: NodeId, actor: string, signal: AbortSignal): Promise<DrillSummaryJson | undefined> {
    const { drillLeases } = this.#deps;
    const drills = drillLeases.unended().filter(({ region }) => this.#nodesOf(region).includes(node));
    const request = { reason: "undrained", detail: `${accountOfActor(actor)} undrained ${node}`, actor } as const;
    for (const { id } of drills) await drillLeases.end(id, request, signal);
    const ended = drills.find(({ id }) => this.#find(id).ended?.reason === request.reason);
    return ended && summaryOf(ended);
  }

  /** @throws {RegistryError} `NAME_UNKNOWN` */
  async describe(id: string, signal: AbortSignal): Promise<DrillJson> {
    this.#find(id);
    const reports = await this.#reports(signal);
    // Read again, because the drill may have ended meanwhile.
    return this.#toJson(this.#find(id), reports);
  }

  #toJson(drill: Drill, reports: Reports): DrillJson {
    const { drillLeases, drain, clusterView } = this.#deps;
    const versions = new Map(clusterView.members().map(({ node, version }) => [node, version]));
    const nodes = this.#nodesOf(drill.region).map((node) => ({
      node,
      ...defined({ version: versions.get(node) }),
      answered: reports.has(node),
      drained: reports.get(node)?.drillLeases?.some(({ id, isDrained }) => id === drill.id && isDrained) === true,
      drainedByOperator: drain.isDrained(node),
    }));
    const survivors = drillLeases.survivorsOf(drill.region, reports);
    const json = { ...summaryOf(drill), leaseMs: DRILL_LEASE_MS, renewEveryMs: DRILL_RENEW_MS, nodes, survivors };
    if (drill.ended === undefined) return json;
    const { reason, detail, atMs, actor } = drill.ended;
    return { ...json, ended: { reason, ...defined({ detail }), at: new Date(atMs).toISOString(), actor } };
  }

  async #reports(signal: AbortSignal): Promise<Reports> {
    const { drillLeases, clusterView, metadata } = this.#deps;
    return new Map(await drillLeases.askMembers(signal)).set(metadata.self.node, clusterView.briefReport(undefined));
  }

  #find(id: string): Drill {
    const drill = this.#deps.drillLeases.records.get(id);
    if (drill !== undefined) return drill;
    throw new RegistryError("NAME_UNKNOWN", undefined, { message: "no drill has this ID" });
  }

  #members() {
    return this.#deps.membership.members().filter(({ status }) => isInCluster(status));
  }

  #nodesOf(region: string): readonly NodeId[] {
    return this.#members()
      .flatMap((member) => (member.region === region ? member.node : []))
      .toSorted();
  }

  #expectOutside(region: string): void {
    const { self } = this.#deps.metadata;
    if (self.region !== region) return;
    const others = this.#members().flatMap((member) => (member.region === region ? [] : member.node));
    const message = `${self.node} is in ${region}, and a drill must be run through a region that survives it`;
    throw conflict(message, `send the request to one of ${others.toSorted().join(", ")}`);
  }

  #expectNoOtherDrill(reports: Reports): void {
    const { drillLeases } = this.#deps;
    const drill = drillLeases.running();
    if (drill !== undefined) {
      const hint = `wait for it, or end it with meridian members undrain ${this.#nodesOf(drill.region)[0] ?? "NODE"}`;
      throw conflict(`${drill.actor} is running a drill of ${drill.region}`, hint);
    }
    const leases = [...reports.values()].flatMap(({ drillLeases: known = [] }) => known);
    const isAnyUnknown = leases.some(({ id }) => drillLeases.records.get(id) === undefined);
    if (isAnyUnknown || this.#isBeginning) throw conflict("another drill has just begun", STATUS_HINT);
  }
}

const STATUS_HINT = "see meridian status";

function summaryOf({ id, region, drain, actor, sinceMs }: Drill): DrillSummaryJson {
  return { id, region, drain, actor, since: new Date(sinceMs).toISOString() };
}

function conflict(message: string, hint: string): RegistryError {
  return new RegistryError("DENIED", { hint }, { status: 409, message });
}
