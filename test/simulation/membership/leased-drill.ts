/** A cluster in which a drill drains one region. */
import type { World } from "../../../cluster-sim/world.ts";
import { DRILL_RENEW_MS } from "../../../nodes/cluster/drills/drill-leases.ts";
import type { DrillJson, DrillSummaryJson } from "../../../shared/api/drills.ts";
import { type Member, type Settings, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH } from "../accounts/secure-cluster.ts";

const NAMES = ["eu-1", "eu-2", "us-1", "ap-1"];
export const EU = ["eu-1", "eu-2"];
/** The time in which the region's nodes follow a start or an end. */
export const FOLLOW_MS = 2_000;

type Scene = Record<"eu" | "us", Member> & {
  readonly cluster: SimCluster;
  readonly world: World;
  readonly drained: () => readonly string[];
  /** Returns each node that was drained at any moment. */
  readonly drainedDuring: (forMs: number) => Promise<readonly string[]>;
  readonly renewFor: (member: Member, drill: DrillJson, forMs: number) => Promise<void>;
};

export async function start(names = NAMES, settings: Settings = { config: AUTH }): Promise<Scene> {
  const cluster = await SimCluster.start(names, settings);
  const { world } = cluster;
  const drained = () =>
    cluster.members.flatMap(({ name, listening }) =>
      listening?.health().checks.some((check) => check.name === "drill" && !check.isPassing) === true ? name : [],
    );
  const drainedDuring = async (forMs: number) => {
    const seen = new Set<string>();
    for (let ms = 0; ms < forMs; ms += 100) {
      for (const name of drained()) seen.add(name);
      await world.runFor(100);
    }
    return [...seen].toSorted();
  };
  const renewFor = async (member: Member, drill: DrillJson, forMs: number) => {
    for (let ms = 0; ms < forMs; ms += DRILL_RENEW_MS) {
      await world.runFor(DRILL_RENEW_MS);
      await renew(member, drill);
    }
  };
  return { cluster, world, drained, drainedDuring, renewFor, eu: cluster.at("eu-1"), us: cluster.at("us-1") };
}

export async function startDrill(names = NAMES, settings?: Settings): Promise<Scene & { readonly drill: DrillJson }> {
  const setting = await start(names, settings);
  const drill = await begin(setting.us);
  await setting.world.runFor(FOLLOW_MS);
  return { ...setting, drill };
}

export async function begin(member: Member, region = "eu", drain = true): Promise<DrillJson> {
  return await member.run(
    async ({ manageDrills }) => await manageDrills.begin({ region, drain, actor: "ann" }, SIGNAL),
  );
}

export async function renew(member: Member, { id }: DrillJson): Promise<DrillJson> {
  return await member.run(async ({ manageDrills }) => await manageDrills.renew(id, SIGNAL));
}

export async function read(member: Member, { id }: DrillJson): Promise<DrillJson> {
  return await member.run(async ({ manageDrills }) => await manageDrills.describe(id, SIGNAL));
}

export async function end(member: Member, { id }: DrillJson): Promise<void> {
  await member.run(async ({ manageDrills }) => await manageDrills.end(id, { reason: "passed", actor: "ann" }, SIGNAL));
}

export async function undrain(member: Member, { name }: Member): Promise<DrillSummaryJson | undefined> {
  return await member.run(async ({ manageDrills }) => await manageDrills.endByUndrain(name, "bob", SIGNAL));
}

/** Returns the drills' entries, oldest first, without their IDs. */
export async function audit(member: Member): Promise<readonly string[]> {
  const entries = await member.run(
    async ({ accounts }) => await accounts.auditLog.list({ limit: 99 }, { action: "drill" }),
  );
  return entries
    .map(
      ({ author, action, subject, detail }) =>
        `${author.actor} ${action} ${subject}${detail?.replace(/^drill \w+/, "")}`,
    )
    .toReversed();
}

export const STARTED = "ann drill.start eu: drains the region";
