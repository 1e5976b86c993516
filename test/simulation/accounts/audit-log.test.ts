import { expect, test } from "vitest";
import { reportOf } from "../../../cluster-sim/host/node-host.ts";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { World } from "../../../cluster-sim/world.ts";
import { AuditLog } from "../../../nodes/cluster/accounts/audit-log.ts";
import type { AccountsPhase } from "../../../nodes/cluster/accounts/enforcement.ts";
import { FailedLogins } from "../../../nodes/cluster/accounts/failed-logins.ts";
import { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { parseClusterId, parseNodeId, parseRegion } from "../../../shared/cluster/identity.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, startPair } from "./secure-cluster.ts";

async function opsOf(at: Member): Promise<number> {
  return (await at.run(async () => await reportOf(at.node))).held.upto(at.node.self.origin);
}

async function entriesAt(at: Member, action: string): Promise<readonly (string | undefined)[]> {
  const all = await at.run(async ({ accounts }) => await accounts.auditLog.list({ limit: 1000 }));
  return all.filter((entry) => entry.action === action).map(({ detail }) => detail);
}

async function openLog(phase: AccountsPhase) {
  const world = new World(1);
  const ports = {
    kv: new SimKv(),
    clock: new SimClock(world),
    telemetry: new SimTelemetry(),
    random: world.prngFor("node"),
  };
  const metadata = await world.run(
    Metadata.open(ports, { cluster: parseClusterId("test"), node: parseNodeId("eu-1"), region: parseRegion("eu") }),
  );
  const enforcement: { phase: AccountsPhase } = { phase };
  const auditLog = new AuditLog({ ...ports, metadata, enforcement });
  const failedLogins = new FailedLogins({ ...ports, metadata, auditLog });
  return { ...ports, world, metadata, enforcement, auditLog, failedLogins };
}

test("failed logins cost one op a minute, and one entry a day that a restart continues", async () => {
  const { eu, ap, settle } = await startPair();
  await settle();
  const before = await opsOf(eu);

  for (const name of ["admin", undefined, "admin"]) {
    accountsOf(eu).failedLogins.count(name);
    await settle();
  }
  expect((await opsOf(eu)) - before).toBe(1);

  await eu.stop();
  await eu.start();
  accountsOf(eu).failedLogins.count(undefined);
  await settle();
  expect(await entriesAt(ap, "login.fail")).toEqual(["4 on this day (UTC): 2 as admin, 2 as other names"]);
});

test("failed logins take 30 entries however long they go on, and pages list each entry once", async () => {
  const cluster = await SimCluster.start(["eu-1"], { config: AUTH });
  const eu = cluster.at("eu-1");
  const { failedLogins, auditLog } = accountsOf(eu);
  for (let day = 0; day < 70; day += 1) {
    eu.clock.shift(86_400_000);
    failedLogins.count(undefined);
    await cluster.world.run(failedLogins.write());
    await cluster.world.run(auditLog.recordRead("admin", { action: "backup.start", subject: "eu-1" }));
  }

  expect(await entriesAt(eu, "login.fail")).toEqual(
    Array.from({ length: 30 }, () => "1 on this day (UTC): 1 as other names"),
  );
  const first = await cluster.world.run(auditLog.list({ limit: 7 }));
  const rest = await cluster.world.run(auditLog.list({ after: first.at(-1)?.id ?? "", limit: 1000 }));
  expect([...first, ...rest]).toEqual(await cluster.world.run(auditLog.list({ limit: 1000 })));
});

test.each(["full", "unadmitted", "fenced"])(
  "a node that is %s makes no op for failed logins and backups",
  async (state) => {
    const phase = state === "unadmitted" ? "pending" : "ready";
    const { world, metadata, enforcement, auditLog, failedLogins } = await openLog(phase);
    if (state === "full") metadata.writeGate.hold("disk", "the disk is full");
    if (state === "fenced") metadata.fence(new Error("the disk has failed"));

    failedLogins.count("admin");
    await world.run(failedLogins.write());
    await world.run(auditLog.recordRead("admin", { action: "backup.start", subject: "eu-1" }));
    expect(metadata.ownHead()).toBe(0);

    metadata.writeGate.lift("disk");
    enforcement.phase = "ready";
    await world.run(Promise.all([failedLogins.write(), auditLog.retry()]));
    const details = (await world.run(auditLog.list({ limit: 9 }))).map(({ detail }) => detail);
    expect(details).toEqual(
      state === "fenced" ? [] : ["1 on this day (UTC): 1 as admin", "at 2026-01-01T00:00:00.000Z"],
    );
  },
);

test("a failed login does not make a node that restarted in a cut take a new origin", async () => {
  const { cluster, ap, duringCut } = await startPair();
  const { origin } = ap.node.self;

  await duringCut(async () => {
    await ap.stop();
    await ap.start();
    accountsOf(ap).failedLogins.count(undefined);
    await cluster.world.runFor(20_000);
  });

  expect(ap.node.self.origin).toBe(origin);
});

test("an entry whose write is refused says when the backup began, not when it was written", async () => {
  const { world, clock, metadata, auditLog } = await openLog("ready");
  const recorded = auditLog.recordRead("admin", { action: "backup.start", subject: "eu-1" });
  metadata.writeGate.hold("clock", "the clock is wrong");
  await world.run(recorded);

  clock.shift(86_400_000);
  metadata.writeGate.lift("clock");
  await world.run(auditLog.retry());

  expect(await world.run(auditLog.list({ limit: 9 }))).toMatchObject([{ detail: "at 2026-01-01T00:00:00.000Z" }]);
});

test("a filter applies to the sums of failed logins too", async () => {
  const { world, auditLog, failedLogins } = await openLog("ready");
  failedLogins.count(undefined);
  await world.run(failedLogins.write());
  await world.run(auditLog.recordRead("admin", { action: "backup.start", subject: "eu-1" }));
  const actionsOf = async (action: string) =>
    (await world.run(auditLog.list({ limit: 9 }, { action }))).map((entry) => entry.action);

  expect([await actionsOf("backup"), await actionsOf("login")]).toEqual([["backup.start"], ["login.fail"]]);
});

test("a filter by time finds the entries of a node whose clock is behind their timestamps", async () => {
  const { world, clock, auditLog } = await openLog("ready");
  const sinceMs = Math.floor(clock.wallMs());
  for (const subject of ["a", "b", "c"]) {
    await world.run(auditLog.recordRead("admin", { action: "backup.start", subject }));
    clock.shift(-10_000);
  }

  const found = await world.run(auditLog.list({ limit: 9 }, { sinceMs }));

  expect(found.map(({ subject }) => subject)).toEqual(["a", "b", "c"]);
});
