/** The day of a new CVE: grace periods, bans, exceptions, and who is told. */
import { describe, expect, test } from "vitest";
import { PULLER } from "../../../cluster-sim/ports/hub-port.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type PolicyDocument, parsePolicy } from "../../../shared/policy/policy.ts";
import { dayOf, formatDay } from "../../../shared/policy/sections/security.ts";
import { inUseAlerts } from "../../../shared/status/in-use.ts";
import { DAY_MS } from "../../../shared/units.ts";
import { index } from "../../support/fixtures/oci-fixtures.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { push as pushAs, TO, tagsAt } from "../../support/simulated/exporting.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { outcomeOf } from "../../unit/registry/gated-node.ts";
import { addScanner, push, pushImage, REPO, scanAt } from "./scanning-cluster.ts";

const NEW = "CVE-2099-7";
const GATE = { match: "prod/**", blockSeverity: "high", grace: "60s" } as const;
const RESCAN_MS = 8_000;
const ADMIN = { name: "ada", may: () => true, isClusterAdmin: () => true, isClusterViewer: () => true };
const VIEWER = { caller: ADMIN, host: "registry.test" };

/** eu scans. `prod/app:v1` has one finding of low severity, and is in use. */
async function running(policy: PolicyDocument, names = ["eu-1", "ap-1"]) {
  const cluster = await SimCluster.start(names);
  const scanner = await addScanner(cluster, "eu-1");
  scanner.severity = "LOW";
  await cluster.apply(policy);
  const [eu, ap] = [cluster.at("eu-1"), cluster.at(names.length - 1)];
  const digest = parseDigest(await pushAs(ap, "prod/app:v1", alpineWithMusl("1")));
  const list = { list: "prod", region: "eu", images: [{ reference: "registry.test/prod/app:v1" }], platforms: [] };
  await ap.run(async ({ reportInUse }) => await reportInUse({ ...list, caller: ADMIN, hosts: [VIEWER.host] }, SIGNAL));
  await cluster.world.runFor(RESCAN_MS);
  const publish = async (id: string, fields: Parameters<typeof scanner.publish>[1] = { Severity: "HIGH" }) => {
    scanner.publish(id, fields);
    await cluster.world.runFor(RESCAN_MS);
  };
  return { cluster, world: cluster.world, scanner, eu, ap, digest, publish };
}

/** Returns the warning, "allowed" without one, or the message of the refusal. */
async function pull(member: Member, digest: string, repo = REPO) {
  return await member
    .run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference(digest)))
    .then(
      ({ gateWarning = "allowed" }) => gateWarning,
      (cause: unknown) => (cause instanceof RegistryError ? `${cause.status} ${cause.message}` : String(cause)),
    );
}

async function pullLayer(member: Member) {
  return await outcomeOf(member.pull(REPO, alpineWithMusl("1")[1][1].bytes));
}

async function blockEvents(member: Member) {
  const events = await member.run(async (operations) => await operations.events.store.after(0));
  return events.filter(({ type }) => type === "image.blocked");
}

function alertsAt({ node: { operations } }: Member, caller = ADMIN) {
  const inUseProblems = operations.describeInUse.problems({ ...VIEWER, caller });
  return [...inUseAlerts({ inUseProblems }), ...operations.endingExceptions.alerts(caller)];
}

const dayFrom = (member: Member, days: number) => formatDay(dayOf(member.process.clock.wallMs()) + days);

describe("a grace period", () => {
  test("serves an image that had passed until one deadline, which no rescan, restart, withdrawal or copy renews", async () => {
    const { world, eu, ap, digest, publish } = await running({ security: [GATE] });
    await publish(NEW);
    const warning = await pull(ap, digest);
    const { graceEndsAt = "" } = (await scanAt(ap, digest)).gate ?? {};

    expect(warning).toBe(`the security policy blocks this from ${graceEndsAt}: the image has ${NEW} (high)`);
    expect(ap.node.operations.pullManifest.getCached(REPO, parseReference(digest))?.gateWarning).toBe(warning);
    await publish(NEW, null);
    expect(await pull(ap, digest)).toBe("allowed");
    await publish(NEW, { Severity: "HIGH", FixedVersion: "2" });
    await eu.run(async ({ requestScan }) => await requestScan({ repo: REPO, digest }));
    await eu.stop();
    await eu.start();
    const copy = parseRepositoryName("prod/copy");
    await push(eu, alpineWithMusl("1"), copy);
    await world.runFor(Date.parse(graceEndsAt) - ap.process.clock.wallMs() - 1_000);
    expect([await pull(eu, digest), await pull(ap, digest), await pull(ap, digest, copy)]).toEqual(
      Array(3).fill(warning),
    );
    expect(await pullLayer(ap)).toBe("allowed");

    await world.runFor(1_000);
    expect(ap.node.operations.pullManifest.getCached(REPO, parseReference(digest))).toBeUndefined();
    expect([await pull(eu, digest), await pull(ap, digest), await pull(ap, digest, copy)]).toEqual(
      Array(3).fill(`403 blocked by the security policy: the image has ${NEW} (high)`),
    );
    expect(await pullLayer(ap)).toBe("vulnerable");
  });

  test.each([
    ["a raised severity", {}, { Severity: "MEDIUM" }, { Severity: "HIGH" }],
    ["a fix under fixableOnly", { fixableOnly: true }, { Severity: "HIGH" }, { Severity: "HIGH", FixedVersion: "2" }],
  ])("begins with %s", async (_, keys, before, after) => {
    const { world, eu, digest, publish } = await running({ security: [{ ...GATE, ...keys }] }, ["eu-1"]);
    await publish(NEW, before);
    await world.runFor(60_000);
    expect(await pull(eu, digest)).toBe("allowed");

    await publish(NEW, after);
    expect(await pull(eu, digest)).toContain("blocks this from");
  });

  test("is not for a new image, a ban, a finding that blocks already, or an image that was blocked", async () => {
    const { cluster, world, eu, digest, publish } = await running({ security: [GATE] }, ["eu-1"]);
    await publish(NEW);
    const fresh = await pushImage(eu, "2");
    expect(await pull(eu, fresh)).toMatch(/^403 /);

    await cluster.apply({ security: [GATE], bans: [{ vulnerability: NEW }] });
    expect(await pull(eu, digest)).toMatch(/^403 .*banned/);
    await cluster.apply({ security: [GATE] });
    await world.runFor(60_000);
    await publish(NEW, { Severity: "CRITICAL" });
    expect(await pull(eu, digest)).toMatch(/^403 /);

    await publish("CVE-2099-8");
    await publish(NEW, null);
    expect([await pull(eu, digest), await pull(eu, fresh)]).toEqual(
      Array(2).fill("403 blocked by the security policy: the image has CVE-2099-8 (high)"),
    );
  });

  test("of a second finding ends for the message too, although the first blocks the image already", async () => {
    const { world, eu, digest, publish } = await running({ security: [GATE] }, ["eu-1"]);
    await publish(NEW);
    await world.runFor(20_000);
    await publish("CVE-2099-8");
    await world.runFor(35_000);
    expect(await pull(eu, digest)).toMatch(/^403 .*CVE-2099-7 \(high\)$/);

    await world.runFor(30_000);
    expect(await pull(eu, digest)).toMatch(/^403 .*CVE-2099-7 \(high\), CVE-2099-8 \(high\)$/);
  });

  test("counts from the first of two scanners that a partition has separated", async () => {
    const { cluster, world, eu, ap, digest, publish } = await running({ security: [GATE] });
    const second = await addScanner(cluster, "ap-1");
    second.severity = "LOW";
    const heal = cluster.isolate(ap);
    await world.runFor(20_000);
    await publish(NEW);
    const warning = await pull(eu, digest);
    second.publish("CVE-2099-2");
    second.publish(NEW, { Severity: "HIGH" });
    await world.runFor(RESCAN_MS);
    expect(await pull(ap, digest)).toSatisfy((later: string) => later.includes("blocks this from") && later > warning);

    heal();
    await world.runFor(20_000);
    expect([await pull(eu, digest), await pull(ap, digest)]).toEqual([warning, warning]);
  });
});

test("an image in use is named when its grace period begins and when it is blocked, and one node tells its owner", async () => {
  const { world, eu, ap, digest, publish } = await running({ security: [GATE] });
  const listed = async () => await ap.run(async ({ describeInUse }) => await describeInUse.one("prod", VIEWER, SIGNAL));
  expect(alertsAt(ap)).toEqual([]);
  await publish(NEW);
  await world.runFor(4_000);
  const deadline = (await scanAt(ap, digest)).gate?.graceEndsAt;
  const [image, reason] = ["prod/app:v1", `the image has ${NEW} (high)`];

  expect(alertsAt(ap)).toMatchObject([
    { kind: "in-use-grace", severity: "warning", images: [{ image, cause: `blocked from ${deadline}: ${reason}` }] },
  ]);
  expect(await listed()).toMatchObject({ canStart: "yes", blocked: [{ image, reason, graceEndsAt: deadline }] });
  for (const member of [eu, ap]) {
    await member.stop();
    await member.start();
  }
  await world.runFor(65_000);
  expect(alertsAt(ap)).toMatchObject([{ kind: "in-use-blocked", severity: "critical", images: [{ image }] }]);
  expect(alertsAt(ap, { ...ADMIN, may: () => false, isClusterAdmin: () => false })).toEqual([]);
  expect(await listed()).toMatchObject({ canStart: "no", blocked: [{ image, reason }] });

  const [atEu, atAp] = [await blockEvents(eu), await blockEvents(ap)];
  const about = { repository: REPO, digest, findings: [NEW], tags: ["v1"], pusher: "test" };
  expect(atAp.map(({ data }) => data)).toMatchObject([
    { ...about, status: "grace", deadline },
    { ...about, status: "blocked" },
  ]);
  expect(atEu.map(({ id, isLocal }) => [id, !isLocal])).toEqual(atAp.map(({ id, isLocal }) => [id, isLocal]));
});

test("a block is announced by another node if the first cannot write, and again after it had ended", async () => {
  const { cluster, world, eu, ap, digest } = await running({});
  const ban = { bans: [{ digest }] };
  for (const stuck of [eu, ap]) {
    await cluster.apply(ban);
    await world.runFor(5_000);
    await cluster.apply({});
    await world.runFor(5_000);
    const other = stuck === eu ? ap : eu;
    stuck.parts.storage.metadata.writeGate.hold("identity", "it has not asked yet");
    await other.run(async ({ applyPolicy }) => await applyPolicy.run({ text: JSON.stringify(ban), actor: "ada" }));
    await world.runFor(40_000);
    stuck.parts.storage.metadata.writeGate.lift("identity");
    await cluster.apply({});
    await world.runFor(5_000);
  }

  expect(await blockEvents(ap)).toHaveLength(4);
});

describe("a ban", () => {
  test("refuses a vulnerability of any severity without a gate, and the plan marks the image in use", async () => {
    const { cluster, eu, ap, digest } = await running({});
    await pushAs(ap, "dev/app:v1", alpineWithMusl("1"));
    const bans = [{ vulnerability: "cve-2099-1", match: "prod/**", reason: "exploited" }];
    const plan = await ap.run(async ({ planGate }) => await planGate(parsePolicy({ bans }), SIGNAL));
    await cluster.apply({ bans });

    expect(plan).toMatchObject({ blocked: 1, images: [{ name: REPO, tags: ["v1"], inUse: ["prod"] }] });
    expect([await pull(eu, digest), await pull(ap, digest)]).toEqual(
      Array(2).fill("403 blocked by the security policy: the image has CVE-2099-1 (banned: exploited)"),
    );
    expect([await pullLayer(ap), await pull(ap, digest, parseRepositoryName("dev/app"))]).toEqual([
      "banned",
      "allowed",
    ]);
  });

  test.each(["manifest", "layer"])(
    "of the digest of a %s refuses it, its index, its push and its export",
    async (part) => {
      const { cluster, world, eu, digest } = await running({}, ["eu-1"]);
      const [bad, good] = [alpineWithMusl("1"), alpineWithMusl("2")];
      const other = await push(eu, good);
      const both = index([bad[0], good[0]]);
      await push(eu, [both, []]);
      const outer = await push(eu, [index([both]), []]);
      const bans = [{ digest: part === "manifest" ? digest : bad[1][1].digest }];
      await cluster.apply({ bans, exports: [{ match: "prod/**", to: TO }] });
      await world.runFor(RESCAN_MS);

      for (const banned of [digest, both.digest, outer]) expect(await pull(eu, banned)).toMatch(/^403 .*banned/);
      expect([await pullLayer(eu), await pull(eu, other), tagsAt(cluster)]).toEqual(["banned", "allowed", {}]);
      expect(await outcomeOf(pushAs(eu, "dev/app:v1", bad))).toBe("banned");
      const repeated = eu.run(async ({ pullManifest, checkRepeatedPush }) => {
        const found = await pullManifest.head(REPO, parseReference(digest), {
          caller: { ...PULLER, may: () => true },
          isLookup: true,
        });
        await checkRepeatedPush({ repo: REPO, found, pusher: "possible" }, SIGNAL);
      });
      expect(await outcomeOf(repeated)).toBe("banned");
      await cluster.apply({});
      expect([await pull(eu, outer), await outcomeOf(pushAs(eu, "dev/app:v1", bad))]).toEqual(["allowed", "allowed"]);
    },
  );

  test("of an index refuses the platforms and layers that no tag and no other index has", async () => {
    const { cluster, eu, digest: tagged } = await running({}, ["eu-1"]);
    const [one, own, shared] = [alpineWithMusl("1"), alpineWithMusl("2"), alpineWithMusl("3")];
    const [bad, good] = [index([one[0], own[0], shared[0]]), index([shared[0]])];
    for (const pushable of [own, shared, [bad, []], [good, []]] as const) await push(eu, pushable);
    await cluster.apply({ bans: [{ digest: bad.digest }] });

    expect(await pull(eu, own[0].digest)).toContain(`403 blocked by the security policy: its index is ${bad.digest}`);
    expect(await outcomeOf(eu.pull(REPO, own[1][1].bytes))).toBe("banned");
    for (const digest of [tagged, shared[0].digest, good.digest]) expect(await pull(eu, digest)).toBe("allowed");
    await eu.deleteManifest(REPO, parseDigest(good.digest));
    expect(await pull(eu, shared[0].digest)).toMatch(/^403 /);
  });

  test("keeps a digest out of a cache, with the index that lists it, until it ends", async () => {
    const cluster = await SimCluster.start(["eu-1"]);
    const [eu, upstream, cached] = [cluster.at("eu-1"), "https://upstream.test", parseRepositoryName("hub/app")];
    const [bad, parts] = alpineWithMusl("1");
    const list = index([bad]);
    cluster.upstreams.at(upstream).publish(
      "app",
      bad.bytes,
      parts.map(({ bytes }) => bytes),
    );
    cluster.upstreams.at(upstream).publish("app", list.bytes, []);
    const upstreams = [{ prefix: "hub", url: upstream }];
    await cluster.apply({ upstreams, bans: [{ digest: bad.digest }] });

    for (const { digest } of [bad, list]) {
      expect(await pull(eu, digest, cached)).toMatch(/^403 .*banned/);
      expect(
        await eu.run(async () => await eu.parts.storage.metadata.reader.manifestLink(cached, parseDigest(digest))),
      ).toBeUndefined();
    }
    await cluster.apply({ upstreams });
    for (const { digest } of [bad, list]) expect(await pull(eu, digest, cached)).toBe("allowed");
  });

  test("of each of two conflicting edits applies, whatever exception the other has", async () => {
    const { cluster, world, eu, ap, digest } = await running({});
    const other = await pushImage(eu, "2");
    const ignore = [{ id: "CVE-2099-1", match: "prod/app", until: dayFrom(eu, 30) }];
    const heal = cluster.isolate(ap);
    for (const [member, policy] of [
      [eu, { bans: [{ digest: other }], security: [{ match: "**", ignore }] }],
      [ap, { bans: [{ vulnerability: "CVE-2099-1" }] }],
    ] as const) {
      await member.run(
        async ({ applyPolicy }) => await applyPolicy.run({ text: JSON.stringify(policy), actor: "ada" }),
      );
    }
    heal();
    await world.runFor(20_000);

    for (const member of [eu, ap]) {
      expect([await pull(member, digest), await pull(member, other)]).toEqual([
        expect.stringContaining("CVE-2099-1 (banned)"),
        expect.stringContaining(`${other} (banned)`),
      ]);
    }
  });

  test("is lifted only by an exception with its own match and until, of which status warns before it ends", async () => {
    const { cluster, world, eu, digest } = await running({}, ["eu-1"]);
    const [id, mail] = ["CVE-2099-1", parseRepositoryName("prod/mail")];
    await pushAs(eu, "prod/mail:v1", alpineWithMusl("1"));
    const except = async (...ignore: { id: string; match?: string; until?: string; reason?: string }[]) =>
      await cluster.apply({ bans: [{ vulnerability: id }], security: [{ match: "prod/**", ignore }] });
    const kinds = () => alertsAt(eu).flatMap(({ kind }) => (kind.startsWith("in-use") ? [] : kind));
    const until = dayFrom(eu, 4);

    await except({ id, until }, { id, match: "prod/mail" });
    expect([await pull(eu, digest, mail), kinds()]).toEqual([expect.stringMatching(/^403 /), []]);
    await except({ id, match: "prod/mail", until, reason: "not reachable" }, { id: NEW, until: dayFrom(eu, 1) });
    await world.runFor(RESCAN_MS);
    expect([await pull(eu, digest, mail), await pull(eu, digest)]).toEqual(["allowed", expect.stringMatching(/^403 /)]);
    expect(alertsAt(eu).filter(({ kind }) => !kind.startsWith("in-use"))).toMatchObject([
      { kind: "ban-lifted", summary: `the ban of ${id} is lifted for prod/mail until ${until}: not reachable` },
    ]);

    await cluster.suspendFor(DAY_MS);
    await world.runFor(RESCAN_MS);
    expect(alertsAt(eu)).toContainEqual(
      expect.objectContaining({ kind: "exception-ending", images: [{ image: "prod/mail:v1" }] }),
    );
    await cluster.suspendFor(4 * DAY_MS);
    await world.runFor(RESCAN_MS);
    expect([await pull(eu, digest, mail), kinds()]).toEqual([expect.stringMatching(/^403 /), []]);
    expect((await blockEvents(eu)).at(-1)?.data).toMatchObject({ repository: mail, status: "blocked", findings: [id] });
  });
});
