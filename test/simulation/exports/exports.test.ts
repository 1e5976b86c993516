import { expect, test } from "vitest";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { invariant } from "../../../shared/invariant.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { artifact, EMPTY, index } from "../../support/fixtures/oci-fixtures.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { built, push, statusAt, TO, tagsAt, writerAndOther } from "../../support/simulated/exporting.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { addScanner } from "../security/scanning-cluster.ts";
import { Following, policyOf } from "../upstreams/following.ts";

const RULE = { match: "prod/**", to: TO };
const POLICY = { exports: [RULE] };
const [ONE, TWO, THREE] = [built("1"), built("2"), built("3")];

async function exporting(names: readonly string[], policy: PolicyDocument = POLICY) {
  const cluster = await SimCluster.start(names);
  await cluster.apply(policy);
  return { cluster, world: cluster.world, target: cluster.target, eu: cluster.at("eu-1") };
}

test("a rule exports the matching images that exist and those that arrive, through one node", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1", "us-1", "ap-1"], {});
  await push(eu, "prod/app:v1", ONE);
  await push(eu, "prod/app:nightly", THREE);
  await push(eu, "test/app:v1", THREE);
  await cluster.apply({ exports: [{ ...RULE, tags: "v*" }] });
  await push(cluster.at("us-1"), "prod/app:v2", TWO);
  await world.runFor(3_000);

  expect(tagsAt(cluster)).toEqual({ "mirror/prod/app:v1": ONE[0].digest, "mirror/prod/app:v2": TWO[0].digest });
  expect(target.manifests.size).toBe(2);
  expect(new Set(target.requests.map(({ node }) => node)).size).toBe(1);
  expect(await statusAt(eu)).toMatchObject({ rule: "exports[0]", state: "current", behind: 0, copied: 2 });
});

test("an index arrives with its platforms, and with what is attached to them then or later", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1"], { exports: [{ ...RULE, tags: "v*" }] });
  const list = index([ONE[0], TWO[0]]);
  const sbom = artifact(ONE[0], "application/spdx+json");
  const note = artifact(sbom, "application/vnd.example.note");
  const signature = new Signer().sign(list.digest);
  for (const one of [ONE, TWO, [sbom, [EMPTY]] as const]) await push(eu, "prod/app", one);
  await push(eu, `prod/app:${ONE[0].digest.replace(":", "-")}`, [index([sbom]), []]);
  await push(eu, "prod/app:v1", [list, []]);
  await world.runFor(3_000);
  await push(eu, "prod/app", [note, []]);
  await push(eu, `prod/app:${signatureTag(list.digest)}`, signature);
  await world.runFor(3_000);

  const named = (...all: readonly { digest: string }[]) =>
    new Set(all.map(({ digest }) => `mirror/prod/app@${digest}`));
  expect(new Set(target.manifests.keys())).toEqual(named(list, ONE[0], TWO[0], sbom, note, signature[0]));
  expect(target.listedReferrers).toEqual(named(sbom, note));
  expect(tagsAt(cluster)).toEqual({
    "mirror/prod/app:v1": list.digest,
    [`mirror/prod/app:${signatureTag(list.digest)}`]: signature[0].digest,
  });
});

test("a tag moves there too, also back, and a delete removes nothing", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1"]);
  const seen: unknown[] = [];
  for (const one of [ONE, TWO, ONE]) {
    await push(eu, "prod/app:latest", one);
    await world.runFor(7_000);
    seen.push(tagsAt(cluster)["mirror/prod/app:latest"]);
  }
  await eu.deleteManifest("prod/app", await eu.putManifest("prod/app", ONE[0].bytes));
  await world.runFor(7_000);

  expect(seen).toEqual([ONE[0].digest, TWO[0].digest, ONE[0].digest]);
  expect([target.manifests.size, target.tags.size]).toEqual([2, 1]);
  expect(await statusAt(eu)).toMatchObject({ state: "current" });
});

test("signatures that only the target has are kept", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1"], {});
  const tag = signatureTag(await push(eu, "prod/app:v1", ONE));
  await push(eu, `prod/app:${tag}`, new Signer().sign(ONE[0].digest));
  const [theirs] = new Signer().sign(ONE[0].digest);
  const digest = parseDigest(theirs.digest);
  target.manifests.set(`mirror/prod/app@${digest}`, { ...theirs, digest });
  target.tags.set(`mirror/prod/app:${tag}`, digest);
  await cluster.apply(POLICY);
  await world.runFor(3_000);

  expect(tagsAt(cluster)).toEqual({ "mirror/prod/app:v1": ONE[0].digest, [`mirror/prod/app:${tag}`]: digest });
  expect((await statusAt(eu)).problems).toMatchObject([{ message: expect.stringContaining("has entries there") }]);
});

test("a cosign tag that the target withholds is not replaced", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1"]);
  const tag = signatureTag(await push(eu, "prod/app:v1", ONE));
  const first = await push(eu, `prod/app:${tag}`, new Signer().sign(ONE[0].digest));
  await world.runFor(3_000);
  target.withheld.add(first);
  const { rules } = await eu.run(async ({ describeSync }) => await describeSync.runNow(SIGNAL));
  expect(rules).toMatchObject([{ state: "current" }]);

  await push(eu, `prod/app:${tag}`, new Signer().sign(ONE[0].digest));
  await world.runFor(10_000);
  expect(tagsAt(cluster)[`mirror/prod/app:${tag}`]).toBe(first);
  expect((await statusAt(eu)).problems).toMatchObject([{ message: expect.stringContaining("the target withholds") }]);
});

test("an outage shows since when it lasts, costs few requests, and is made up for after a crash", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1"]);
  target.fault = () => new UpstreamError("unreachable", "other.test refuses connections");
  for (let at = 0; at < 30; at += 1) await push(eu, `prod/app:v${at}`, built(`${at}`));
  await world.runFor(60_000);
  const [during, asked] = [await statusAt(eu), target.requests.length];
  await world.runFor(60_000);
  expect(during).toMatchObject({ state: "failing", behind: 30, behindSince: expect.any(String) });
  expect(during.problems).toEqual([
    { kind: "unreachable", message: "other.test refuses connections", since: expect.any(String) },
  ]);
  expect(target.requests.length - asked).toBeLessThanOrEqual(12);

  await eu.crash();
  target.fault = () => undefined;
  await eu.start();
  await world.runFor(10_000);
  expect(Object.keys(tagsAt(cluster))).toHaveLength(30);
  expect(await statusAt(eu)).toMatchObject({ state: "current", problems: [] });

  target.requests.length = 0;
  await eu.stop();
  await eu.start();
  await world.runFor(10_000);
  expect(target.requests).toEqual([]);
});

test("another node takes over what a dead one has left undone, but a move only when it is pushed again", async () => {
  const replication = [{ match: "**", regions: { "*": "eager" as const } }];
  const { cluster, world, target, eu } = await exporting(["eu-1", "us-1", "ap-1"], { ...POLICY, replication });
  await push(eu, "prod/app:v1", ONE);
  await world.runFor(3_000);
  const [writer, other] = writerAndOther(cluster);
  target.fault = () => new UpstreamError("unreachable", "down");
  for (const tag of ["v1", "v2"]) await push(other, `prod/app:${tag}`, TWO);
  await world.runFor(10_000);
  await writer.crash();
  target.fault = () => undefined;
  await world.runFor(30_000);

  expect(tagsAt(cluster)).toEqual({ "mirror/prod/app:v1": ONE[0].digest, "mirror/prod/app:v2": TWO[0].digest });
  await push(other, "prod/app:v1", TWO);
  await world.runFor(10_000);
  expect(tagsAt(cluster)).toMatchObject({ "mirror/prod/app:v1": TWO[0].digest });
});

test("both sides of a cut export their pushes, and the side that is behind sets no tag back", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1", "us-1"]);
  await push(eu, "prod/app:latest", ONE);
  await world.runFor(3_000);
  const [writer, other] = writerAndOther(cluster);
  const heal = cluster.isolate(other);
  await world.runFor(1_000);
  await push(writer, "prod/app:latest", TWO);
  await push(other, "prod/app:v3", THREE);
  await world.runFor(60_000);
  const expected = { "mirror/prod/app:latest": TWO[0].digest, "mirror/prod/app:v3": THREE[0].digest };
  expect(tagsAt(cluster)).toEqual(expected);
  expect(target.requests.filter(({ call, name }) => call === "putManifest" && name === "latest")).toHaveLength(2);

  await push(other, "prod/app:latest", THREE);
  heal();
  await world.runFor(60_000);
  expect(tagsAt(cluster)).toEqual({ ...expected, "mirror/prod/app:latest": THREE[0].digest });
  expect(await statusAt(eu)).toMatchObject({ state: "current", problems: [] });
});

test("a node that has missed a rollback does not undo it at the target", async () => {
  const { cluster, world, eu } = await exporting(["eu-1", "us-1"]);
  const us = cluster.at("us-1");
  for (const image of [ONE, TWO]) {
    await push(eu, "prod/app:live", image);
    await world.runFor(10_000);
  }
  await us.stop();
  await push(eu, "prod/app:live", ONE);
  await world.runFor(30_000);

  cluster.isolate(us);
  await us.start();
  await world.runFor(120_000);

  expect(tagsAt(cluster)).toEqual({ "mirror/prod/app:live": ONE[0].digest });
  expect((await statusAt(us)).problems).toMatchObject([{ message: expect.stringContaining("may come from eu-1") }]);
});

/** Exports ONE and TWO as `live`. The target then fails for one node, whose next export stays queued. */
async function startWithQueue(names = ["eu-1", "us-1"]) {
  const started = await exporting(names);
  const { cluster, world, target, eu } = started;
  for (const image of [ONE, TWO]) {
    await push(eu, "prod/app:live", image);
    await world.runFor(10_000);
  }
  const [queuing, other] = writerAndOther(cluster);
  target.fault = ({ node }) => (node === queuing.name ? new UpstreamError("unreachable", "down") : undefined);
  const resume = async (): Promise<string | undefined> => {
    await world.runFor(20_000);
    target.fault = () => undefined;
    await world.runFor(60_000);
    return tagsAt(cluster)["mirror/prod/app:live"];
  };
  return { ...started, queuing, other, resume };
}

test.for([
  ["a second", 1_000, 0],
  ["a moment", 200, 0],
  ["a moment, by a clock that is ahead,", 200, 3_000],
] as const)(
  "the queued export of a move %s before a cut does not undo a rollback beyond it",
  async ([, ms, aheadMs]) => {
    const { cluster, world, queuing, other, resume } = await startWithQueue();
    queuing.clock.shift(aheadMs);
    await push(queuing, "prod/app:live", THREE);
    queuing.clock.shift(-aheadMs);
    await world.runFor(ms);
    const heal = cluster.isolate(queuing);
    await push(other, "prod/app:live", TWO);

    expect(await resume()).toBe(TWO[0].digest);
    heal();
    expect(await resume()).toBe(TWO[0].digest);
    expect(await statusAt(queuing)).toMatchObject({ state: "current", problems: [] });
  },
);

test.for([
  ["a new image", THREE],
  ["the image that is rolled back", TWO],
] as const)("nor does the queued export of %s that was pushed during the cut", async ([, image]) => {
  const { cluster, world, queuing, other, resume } = await startWithQueue();
  cluster.isolate(queuing);
  await world.runFor(1_000);
  await push(queuing, "prod/app:live", image);
  await world.runFor(1_000);
  await push(other, "prod/app:live", ONE);

  expect(await resume()).toBe(ONE[0].digest);
});

test("while a member is down, new moves and rollbacks are exported", async () => {
  const { world, queuing, other, resume } = await startWithQueue();
  await other.crash();
  await world.runFor(1_000);

  for (const images of [[THREE], [TWO, ONE]]) {
    for (const image of images) await push(queuing, "prod/app:live", image);
    expect(await resume()).toBe(images.at(-1)?.[0].digest);
  }
});

test("a move that is made a second after a member has fallen silent is exported", async () => {
  const { cluster, world, queuing, other, resume } = await startWithQueue();
  cluster.isolate(other);
  await world.runFor(1_000);
  await push(queuing, "prod/app:live", THREE);

  expect(await resume()).toBe(THREE[0].digest);
});

/** Cuts `other` off from a queuing node and a third one. */
async function startWithOutage() {
  const started = await startWithQueue(["eu-1", "us-1", "ap-1"]);
  const { cluster, world, queuing, other } = started;
  const third = cluster.members.find((one) => one !== queuing && one !== other);
  invariant(third !== undefined, "the cluster has three members");
  cluster.isolate(other);
  await world.runFor(10_000);
  const link = async (change: "cut" | "heal", peer: Member): Promise<void> => {
    cluster.network[change](third.name, peer.name);
    await world.runFor(10_000);
  };
  return { ...started, third, link };
}

test("the restart of a third member does not hold up a queued move of the outage", async () => {
  const { world, target, queuing, third, resume } = await startWithOutage();
  target.fault = () => new UpstreamError("unreachable", "down");
  await push(queuing, "prod/app:live", THREE);
  await world.runFor(2_000);
  await third.stop();
  await third.start();

  expect(await resume()).toBe(THREE[0].digest);
});

test.for(["carried", "made"] as const)(
  "a move that a third member has %s beyond the cut does not undo a rollback there",
  async (how) => {
    const { world, target, queuing, other, third, link, resume } = await startWithOutage();
    target.fault = () => new UpstreamError("unreachable", "down");
    if (how === "carried") await push(queuing, "prod/app:live", THREE);
    await world.runFor(2_000);
    await link("cut", queuing);
    if (how === "made") await push(third, "prod/app:live", THREE);
    await link("heal", other);
    await link("cut", other);
    await push(other, "prod/app:live", TWO);
    await link("heal", queuing);

    expect(await resume()).toBe(TWO[0].digest);
  },
);

test("a refused repository or tag holds up no other, and `sync run` tries it at once", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1"], {});
  target.fault = ({ call, remote, name }) => {
    if (call === "putBlob" && remote === "mirror/prod/absent") return new UpstreamError("missing", "no repository");
    return call === "putManifest" && name === "fixed" ? new UpstreamError("invalid", "immutable") : undefined;
  };
  for (let at = 0; at < 20; at += 1) await push(eu, `prod/absent:v${at}`, built(`${at}`));
  for (const tag of ["fixed", "v1"]) await push(eu, `prod/app:${tag}`, ONE);
  await cluster.apply(POLICY);
  await world.runFor(2_000);

  expect(tagsAt(cluster)).toEqual({ "mirror/prod/app:v1": ONE[0].digest });
  expect((await statusAt(eu)).problems).toMatchObject([
    { repository: "prod/absent", kind: "missing", message: "no repository" },
    { repository: "prod/app", reference: "fixed", kind: "invalid", message: "the tag fixed cannot be set: immutable" },
  ]);

  const run = async () => (await eu.run(async ({ describeSync }) => await describeSync.runNow(SIGNAL))).rules;
  expect(await run()).toMatchObject([{ state: "failing", behind: 21 }]);
  target.fault = () => undefined;
  expect(await run()).toMatchObject([{ state: "current", behind: 0 }]);
  expect(target.tags.size).toBe(22);
});

test("an unsigned image stays here until its signature comes", async () => {
  const signer = new Signer();
  const security = [{ match: "prod/**", signedBy: [signer.publicKey] }];
  const { cluster, world, target, eu } = await exporting(["eu-1"], { ...POLICY, security });
  const list = index([ONE[0]]);
  await push(eu, "prod/app", ONE);
  await push(eu, "prod/app:v1", [list, []]);
  await world.runFor(3_000);
  expect(target.blobs.size + target.manifests.size).toBe(0);
  expect(await statusAt(eu)).toMatchObject({ behind: 0, problems: [{ kind: "blocked", reference: "v1" }] });

  await push(eu, `prod/app:${signatureTag(list.digest)}`, signer.sign(list.digest));
  await world.runFor(3_000);
  expect(tagsAt(cluster)).toMatchObject({ "mirror/prod/app:v1": list.digest });
  expect(await statusAt(eu)).toMatchObject({ state: "current", problems: [] });
});

test("an image waits for its scan, and a vulnerable one for a policy that lets it pass", async () => {
  const security = (blockSeverity: "critical" | "high") => [
    { match: "**", blockSeverity, unscanned: "block" as const },
  ];
  const { cluster, world, target, eu } = await exporting(["eu-1"]);
  const scanner = await addScanner(cluster, "eu-1");
  await cluster.apply({ ...POLICY, security: security("critical") });
  await push(eu, "prod/app:v1", alpineWithMusl("1"));
  await world.runFor(1_000);
  expect(target.blobs.size).toBe(0);
  await world.runFor(5_000);
  expect([...target.tags.keys()]).toEqual(["mirror/prod/app:v1"]);

  scanner.severity = "CRITICAL";
  await push(eu, "prod/app:v2", alpineWithMusl("2"));
  await world.runFor(10_000);
  expect([...target.tags.keys()]).toEqual(["mirror/prod/app:v1"]);
  await cluster.apply(POLICY);
  await world.runFor(2_000);
  expect([...target.tags.keys()]).toEqual(["mirror/prod/app:v1", "mirror/prod/app:v2"]);
});

test("a mirror job's pushes of an unchanged image cause no scan, and no upload to the target", async () => {
  const security = [{ match: "**", blockSeverity: "critical", unscanned: "block" } as const];
  const { cluster, world, target, eu } = await exporting(["eu-1"]);
  const scanner = await addScanner(cluster, "eu-1");
  await cluster.apply({ ...POLICY, security });
  await push(eu, "prod/app:v1", alpineWithMusl("1"));
  await world.runFor(6_000);
  const before = target.requests.length;

  for (let count = 0; count < 3; count += 1) {
    await push(eu, "prod/app:v1", alpineWithMusl("1"));
    await world.runFor(6_000);
  }

  expect(scanner.read).toHaveLength(1);
  const calls = target.requests.slice(before).map(({ call }) => call);
  expect(new Set(calls)).toEqual(new Set(["resolve", "listAsReferrer"]));
  expect(await statusAt(eu)).toMatchObject({ state: "current", copied: 1 });
});

test("an image that its scan blocks while its layers are sent gets no manifest there", async () => {
  const security = [{ match: "**", blockSeverity: "critical", unscanned: "allow" } as const];
  const { cluster, world, target, eu } = await exporting(["eu-1"]);
  (await addScanner(cluster, "eu-1")).severity = "CRITICAL";
  await cluster.apply({ ...POLICY, security });
  const vulnerable = alpineWithMusl("1");
  // The target is asked for the digest once the gate has let the image pass.
  target.fault = ({ name }) => {
    if (name === vulnerable[0].digest) target.roundTripMs = 10_000;
    return undefined;
  };

  await push(eu, "prod/app:v1", vulnerable);
  await world.runFor(60_000);

  const [manifest, parts] = vulnerable;
  expect(parts.map(({ digest }) => target.blobs.has(`mirror/prod/app@${digest}`))).toEqual([true, true]);
  expect([target.manifests.has(`mirror/prod/app@${manifest.digest}`), tagsAt(cluster)]).toEqual([false, {}]);
});

test("layers under a never rule leave only with overrideNever, and pass through no barred region", async () => {
  const replication = [{ match: "prod/**", regions: { eu: "eager" as const, "*": "never" as const } }];
  const { cluster, world, target, eu } = await exporting(["eu-1", "us-1", "ap-1"], { ...POLICY, replication });
  await push(eu, "prod/app:v1", ONE);
  await world.runFor(3_000);
  expect(target.blobs.size + target.manifests.size).toBe(0);
  expect((await statusAt(eu)).problems).toMatchObject([{ repository: "prod/app", kind: "blocked" }]);

  await cluster.apply({ exports: [{ ...RULE, overrideNever: true }], replication });
  await world.runFor(3_000);
  expect(tagsAt(cluster)).toEqual({ "mirror/prod/app:v1": ONE[0].digest });
  expect(ONE[1].flatMap(({ bytes }) => cluster.holders(bytes))).toEqual(["eu-1", "eu-1"]);
});

test("a removed rule stops, and leaves nothing pending", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1"]);
  target.fault = () => new UpstreamError("unreachable", "down");
  await push(eu, "prod/app:v1", ONE);
  await world.runFor(10_000);
  await cluster.apply({});
  target.requests.length = 0;
  await world.runFor(60_000);

  expect(target.requests).toEqual([]);
  const workers = eu.node.operations.workers.status().filter(({ name }) => name.startsWith("export"));
  expect(workers.map(({ backlog }) => backlog)).toEqual([0, 0]);
});

test("what the target has lost is back within a day", async () => {
  const { cluster, world, target, eu } = await exporting(["eu-1"]);
  await push(eu, "prod/app:v1", ONE);
  await world.runFor(3_000);
  for (const held of [target.tags, target.manifests, target.blobs]) held.clear();
  eu.clock.shift(24 * 3_600_000);
  await push(eu, "other/app:v1", TWO);
  await world.runFor(3_000);

  expect(tagsAt(cluster)).toEqual({ "mirror/prod/app:v1": ONE[0].digest });
});

test("stripPrefix shortens the names at the target, and a change of it exports everything again", async () => {
  const rule = { match: "prod/team/**", to: TO };
  const { cluster, world, eu } = await exporting(["eu-1"], { exports: [{ ...rule, stripPrefix: "prod" }] });
  await push(eu, "prod/team/api:v1", ONE);
  await push(eu, "prod/team:v1", TWO);
  await world.runFor(3_000);
  const before = { "mirror/team/api:v1": ONE[0].digest, "mirror/team:v1": TWO[0].digest };
  expect(tagsAt(cluster)).toEqual(before);

  await cluster.apply({ exports: [{ ...rule, stripPrefix: "prod/team" }] });
  await world.runFor(3_000);
  expect(tagsAt(cluster)).toEqual({ ...before, "mirror/api:v1": ONE[0].digest });
  expect(await statusAt(eu)).toMatchObject({
    behind: 0,
    problems: [{ repository: "prod/team", kind: "blocked", message: "stripPrefix leaves nothing of its name" }],
  });
});

test("no layer of a blocked platform is exported, although its cached index passes the gate", async () => {
  const it = await Following.start();
  const platform = it.store("app", ...alpineWithMusl("1"));
  const { digest } = it.store("app:v1", index([platform]));
  const policy = { ...policyOf([{}]), exports: [{ match: "hub/**", tags: "v*", to: TO }] };

  await it.follow({ ...policy, security: [{ match: "**", unscanned: "block" }] });
  expect(await it.tags()).toEqual({ v1: digest });
  expect([it.cluster.target.blobs.size, it.cluster.target.manifests.size]).toEqual([0, 0]);

  await it.follow(policy);
  expect(tagsAt(it.cluster)).toEqual({ "mirror/hub/app:v1": digest });
});
