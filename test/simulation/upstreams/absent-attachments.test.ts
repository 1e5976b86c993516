/** Without its upstream, a node says that a signature is absent only if the upstream has said so. */
import { expect, test } from "vitest";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseReference } from "../../../shared/oci/reference.ts";
import { artifact, EMPTY } from "../../support/fixtures/oci-fixtures.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { cachingRegions, HUB, pull, REPO, TTL_MS } from "./caching-regions.ts";

const LACKED = /^404 manifest unknown: the upstream .* did not have it when it last answered/;
const BROKEN = new UpstreamError("unreachable", "502");

async function referrersAt(member: Member, digest: string): Promise<unknown> {
  const request = { repo: REPO, subject: parseDigest(digest), artifactTypes: [], after: undefined, limit: 9 };
  return await member.run(async ({ listReferrers }) => await listReferrers(request));
}

test("an edge knows which of cosign's tags its hub lacks, also after a restart, and waits for no silent hub", async () => {
  const cluster = await SimCluster.start(["shop-1"], { config: { join: [], follow: { url: HUB.url } } });
  const [edge, hub, { world }] = [cluster.at("shop-1"), cluster.upstreams.at(HUB.url), cluster];
  const [plain, signed] = ["1", "2"].map((version) => {
    const [manifest, blobs] = alpineWithMusl(version);
    const bytes = blobs.map((blob) => blob.bytes);
    return hub.publish(`${REPO}:v${version}`, manifest.bytes, bytes);
  });
  const [signature] = new Signer().sign(String(signed));
  hub.publish(`${REPO}:${signatureTag(String(signed))}`, signature.bytes);
  hub.fault = ({ name }) => (name === signature.digest ? BROKEN : undefined);
  await world.runFor(20 * 60_000);
  hub.fault = () => "silent";
  await edge.stop();
  await edge.start();

  for (const suffix of [".sig", ".att", ".sbom", ""]) {
    const startedMs = world.nowMs;
    expect(await pull(edge, String(plain).replace(":", "-") + suffix)).toMatch(LACKED);
    expect(world.nowMs - startedMs).toBeLessThan(2_000);
  }
  for (const other of [String(signed), EMPTY.digest]) expect(await pull(edge, signatureTag(other))).toMatch(/^503 /);
});

test("a cache repeats in every region what the upstream said of a signature, and nothing that it did not say", async () => {
  const { world, upstream, eu, us, publish } = await cachingRegions();
  const [asked, unasked, uncached] = [publish("1"), publish("2", "v2"), publish("3", "v3")];
  for (const name of ["v1", "v2", signatureTag(asked), signatureTag(uncached)]) await pull(eu, name);
  await referrersAt(eu, asked);
  upstream.kill();
  await world.runFor(TTL_MS);

  for (const member of [eu, us]) {
    expect(await pull(member, signatureTag(asked))).toMatch(LACKED);
    expect(await referrersAt(member, asked)).toMatchObject({ entries: [], warning: expect.any(String) });
  }
  for (const digest of [unasked, uncached]) {
    expect(await pull(eu, signatureTag(digest))).toMatch(/^503 /);
    await expect(referrersAt(eu, digest)).rejects.toMatchObject({ status: 503 });
  }
  const refresh = eu.run(
    async ({ pullManifest }) =>
      await pullManifest.run(REPO, parseReference(signatureTag(asked)), { askUpstream: "now" }),
  );
  await expect(refresh).rejects.toMatchObject({ status: 503 });
});

test("a signature that the upstream has shown since is not called absent, although it could not be fetched", async () => {
  const { world, upstream, eu, store, publish } = await cachingRegions();
  const digest = publish("1");
  for (const name of ["v1", signatureTag(digest)]) await pull(eu, name);
  await referrersAt(eu, digest);
  store(signatureTag(digest), ...new Signer().sign(digest));
  store(undefined, artifact(alpineWithMusl("1")[0], "text/signature"), [EMPTY]);
  upstream.fault = ({ call }) => (call === "manifest" ? BROKEN : undefined);
  await world.runFor(TTL_MS);

  expect(await pull(eu, signatureTag(digest))).toMatch(/^503 /);
  await referrersAt(eu, digest);
  upstream.kill();
  await world.runFor(TTL_MS);
  expect(await pull(eu, signatureTag(digest))).toMatch(/^503 /);
  await expect(referrersAt(eu, digest)).rejects.toMatchObject({ status: 503 });
});

test("a gate does not go by an earlier absence", async () => {
  const security = [{ match: "hub/**", signedBy: [new Signer().publicKey] }];
  const { world, upstream, eu, publish } = await cachingRegions({ security });
  const digest = publish("1");
  expect(await pull(eu)).toMatch(/^403 /);
  upstream.kill();
  await world.runFor(TTL_MS);

  expect(await pull(eu, signatureTag(digest))).toMatch(LACKED);
  expect(await pull(eu)).toMatch(/^503 /);
});

test("absences that two nodes record at once both count", async () => {
  const { world, upstream, eu, us, publish } = await cachingRegions();
  const prefix = publish("1").replace(":", "-");
  for (const member of [eu, us]) await pull(member);
  const lookUp = async ({ node }: Member, suffix: string) =>
    await node.operations.pullManifest.run(REPO, parseReference(prefix + suffix));
  await eu.run(async () => await Promise.allSettled([lookUp(eu, ".sig"), lookUp(us, ".att")]));
  upstream.kill();
  await world.runFor(TTL_MS);

  for (const suffix of [".sig", ".att"]) expect(await pull(eu, prefix + suffix)).toMatch(LACKED);
});

test("a tag whose clients look for a signature moves with the answer for its new image", async () => {
  const { world, upstream, eu, publish } = await cachingRegions();
  const old = publish("1");
  for (const name of ["v1", signatureTag(old)]) await pull(eu, name);
  const next = publish("2");
  await world.runFor(TTL_MS);
  await pull(eu);
  await world.runFor(TTL_MS);
  upstream.kill();

  expect(await pull(eu, signatureTag(next))).toMatch(LACKED);
});
