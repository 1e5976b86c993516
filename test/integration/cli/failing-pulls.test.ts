/** A command that makes pulls fail says which ones. Each test goes on where the last one ended. */
import { afterAll, expect, test } from "vitest";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { type } from "../../support/clients/cli-session.ts";
import { eventually } from "../../support/eventually.ts";
import { config, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";

const cluster = await GatedCluster.create();
afterAll(async () => await cluster[Symbol.asyncDispose]());
const [eu, us] = [await cluster.add("eu"), await cluster.add("us"), await cluster.add("ap")];
await eventually(async () => (await cluster.type("status")).out.includes("3 of 3 nodes"), 60_000);

const ONE_COPY = { regions: { "*": "lazy" }, minRegions: 1 } as const;
const REPLICATION: NonNullable<PolicyDocument["replication"]> = [
  { match: "eu-only/**", regions: { eu: "eager", "*": "never" } },
  { match: "not-us/**", regions: { us: "never", "*": "eager" } },
  { match: "single", ...ONE_COPY },
  { match: "**", regions: { "*": "eager" } },
];
const EU_ONLY = "pulls of eu-only/** get 403 in ap, us: eu-only/api, eu-only/web\n";
const NOT_US = "pulls of not-us/** get 403 in us: not-us/app\n";

async function push(repo: string, tag = "v1") {
  const blobs = [config(`${repo}:${tag}`), layer(`${repo}:${tag}`, 20_000)] as const;
  const manifest = image({ config: blobs[0], layers: [blobs[1]] });
  await eu.client.pushManifest(repo, tag, manifest, blobs);
  return manifest;
}

test("plan and apply name the repositories that a new never refuses, and only those", async () => {
  await cluster.apply({ replication: [{ match: "**", ...ONE_COPY }] });
  for (const repo of ["eu-only/api", "eu-only/web", "not-us/app", "single", "everywhere"]) await push(repo);
  const policy = JSON.stringify({ replication: REPLICATION });

  const planned = (await cluster.type("policy plan -", policy)).out;
  const applied = (await cluster.type("policy apply - --quiet", policy)).err;

  for (const text of [planned, applied]) {
    expect(text.match(/pulls of .* 403 .*\n/g)).toEqual([EU_ONLY, NOT_US]);
  }
  expect(await cluster.pull(us, "eu-only/api:v1")).toContain("does not allow eu-only/api in region us");
  expect((await cluster.type("policy plan -", policy)).out).not.toContain("403");
});

test("a drain names the pulls that other regions refuse, and those that a stop would fail, without asking", async () => {
  for (const repo of ["everywhere", "not-us/app"]) await cluster.type(`wait ${repo}:v1 --level resident`);
  const tried = await cluster.type("members drain eu-1 --dry-run");
  expect((await cluster.type("status")).out).not.toMatch(/drained|403/);

  const drained = await type(["members", "drain", "eu-1", "--server", eu.registry], { isTerminal: true, input: "" });

  expect([drained.exitCode, drained.out]).toEqual([0, "eu-1 drained\n"]);
  for (const { err } of [tried, drained]) {
    expect(err.match(/pulls of .* 403 .*\n/g)).toEqual([EU_ONLY, NOT_US]);
    expect(err).toMatch(/503 .* eu-1 .*stopped:\n {4}eu-only\/api:v1\n {4}eu-only\/web:v1\n {4}single:v1\n/);
  }
  expect((await cluster.type("status")).out).toContain(EU_ONLY);
});

test("a drain counts the nodes that are drained already, and says when it takes the last one", async () => {
  const second = JSON.parse((await cluster.type("members drain ap-1 --format json")).out);
  const last = await cluster.type("members drain us-1");
  for (const node of ["us-1", "ap-1", "eu-1"]) await cluster.type(`members undrain ${node}`);

  expect(second).toMatchObject({
    drained: true,
    lastCopies: { images: ["eu-only/api:v1", "eu-only/web:v1", "not-us/app:v1", "single:v1"] },
    refusedPulls: [{ match: "eu-only/**", regions: ["us"] }, { repositories: ["not-us/app"] }],
  });
  expect(last.err).toContain("no other node takes traffic");
});

test("a drain that makes no pull fail warns of nothing", async () => {
  const drained = await cluster.type("members drain us-1");
  await cluster.type("members undrain us-1");

  expect(drained).toEqual({ exitCode: 0, out: "us-1 drained\n", err: "us-1 is drained now\n" });
});

test("a forced rollback to a blocked image, and the removal of a signature, say that pulls fail", async () => {
  const signer = new Signer();
  const [, signed] = [await push("gated"), await push("gated", "v2")];
  const [signature, blobs] = signer.sign(signed.digest);
  await eu.client.pushManifest("gated", "v1", signed);
  await eu.client.pushManifest("gated", signatureTag(signed.digest), signature, blobs);
  await cluster.apply({ replication: REPLICATION, security: [{ match: "gated", signedBy: [signer.publicKey] }] });

  expect((await cluster.type("rollback gated:v1 --force")).err).toMatch(
    /pulls of gated:v1 fail: blocked by the security/,
  );
  expect((await cluster.type("rollback gated:v1 --to v2")).err).not.toContain("fail");
  for (const name of [`gated:${signatureTag(signed.digest)}`, `gated@${signature.digest}`]) {
    const removed = await cluster.type(`rm ${name}`);
    expect(removed.err).toMatch(/pulls of gated:v1, gated:v2 get 403 unless another trusted signature/);
    expect(await cluster.pull(eu, "gated:v2")).toContain("blocked");
    await cluster.type(/to undo it: meridian (.*)/.exec(removed.err)?.[1] ?? "");
    expect(await cluster.pull(eu, "gated:v2")).toBe("pulled");
  }
});

test("tag says that pulls fail if a gate blocks the image, and only then", async () => {
  await push("gated", "unsigned");

  const [blocked, signed] = [await cluster.type("tag gated:unsigned a b"), await cluster.type("tag gated:v2 c")];

  expect(blocked).toMatchObject({ exitCode: 0, err: expect.stringMatching(/pulls of gated:a, gated:b fail: blocked/) });
  expect(signed).toMatchObject({ exitCode: 0, err: "" });
});

test("a plan names an upstream that it removes", async () => {
  await cluster.apply({ replication: REPLICATION, upstreams: [{ prefix: "mirror", url: `http://${us.registry}` }] });

  const { out } = await cluster.type("policy plan -", JSON.stringify({ replication: REPLICATION }));

  expect(out).toContain("pulls of mirror/** get 404 unless the image is cached");
});

test("a person is shown what evict and admit would do, also with --quiet, and a no changes nothing", async () => {
  const decline = async (line: string) =>
    await type([...line.split(" "), "--server", eu.registry, "-q", "--format=json"], {
      isTerminal: true,
      input: "n\n",
    });

  expect(await decline("members evict ap-1")).toEqual({
    exitCode: 1,
    out: "",
    err: expect.stringMatching(/pulls of not-us.*Evict ap-1\? \[y\/N] /s),
  });
  expect(await decline("members admit ap-1")).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining("Admit ap-1"),
  });
  expect((await cluster.type("status")).out).toContain("3 of 3 nodes");
  expect((await decline("members evict nobody --yes")).exitCode).toBe(3);
});

test.for(["evict", "leave"])("%s names the pulls that other regions refuse", async (action) => {
  const { exitCode, err } = await cluster.type(`members ${action} ap-1${action === "evict" ? " --dry-run" : ""}`);

  expect([exitCode, err.match(/pulls of .*\n/g)]).toEqual([0, [NOT_US]]);
});
