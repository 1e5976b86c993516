import { beforeAll, expect, test } from "vitest";
import { parseReference } from "../../../shared/oci/reference.ts";
import { type PolicyDocument, parsePolicy } from "../../../shared/policy/policy.ts";
import { config, type DescriptorFields, image } from "../../support/fixtures/oci-fixtures.ts";
import { MockSigstore, RELEASE } from "../../support/security/mock-sigstore.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import type { Pushable } from "../../support/security/trivy-data.ts";
import { BlobCluster, type Member, SIGNAL } from "../../support/simulated/blob-cluster.ts";
import { tag } from "../placement/placing.ts";
import { pushImage, REPO, scanAt } from "./scanning-cluster.ts";

const [sigstore, stranger] = [await MockSigstore.create(), await MockSigstore.create()];
const GATE = { security: [{ match: "**", signedBy: [RELEASE] }], trustedRoot: sigstore.trustedRoot };
const OTHER = { ...RELEASE, identity: "mailto:other@example.com" };
const INVALID = "the image has no valid cosign signature by a trusted signer";

// Simulated time would run on while the first check loads the verifier.
beforeAll(async () => {
  await import("../../../shared/security/keyless.ts");
});

async function attach(member: Member, digest: string, [signature, parts]: Pushable): Promise<void> {
  for (const { bytes } of parts) await member.upload(REPO, bytes);
  await tag(member, `${REPO}:${signatureTag(digest)}`, signature.bytes);
}

async function signedAndPulled(policy: PolicyDocument = {}) {
  const cluster = await BlobCluster.start(["eu-1", "ap-1"]);
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  await cluster.apply({ ...GATE, ...policy });
  const digest = await pushImage(eu);
  await attach(eu, digest, await sigstore.sign(digest, "tag"));
  await cluster.world.runFor(2_000);
  await ap.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(digest)));
  return { cluster, eu, ap, digest };
}

test.each([
  ["root", { trustedRoot: stranger.trustedRoot }, "one has a certificate that trustedRoot does not vouch for"],
  ["identity", { security: [{ match: "**", signedBy: [OTHER] }] }, "one is by another identity"],
])("another %s shows in the plan, and ends a cached decision in every region", async (_, change, fault) => {
  const { cluster, eu, ap, digest } = await signedAndPulled();
  const cached = () => ap.node.operations.pullManifest.getCached(REPO, parseReference(digest));
  expect(cached()).toMatchObject({ digest });
  const draft = { ...GATE, ...change };
  const reason = expect.stringContaining(`${INVALID}: ${fault}`);

  const plan = await eu.run(async ({ planGate }) => await planGate.run(parsePolicy(draft), SIGNAL));
  await cluster.apply(draft);

  expect(plan?.images).toMatchObject([{ digest, outcome: "blocked", reason }]);
  expect(cached()).toBeUndefined();
  expect((await scanAt(ap, digest)).gate).toEqual({ blocked: true, reason });
});

test("a node does other work between the signatures of an image, and finds a valid one behind many others", async () => {
  const [trusted, other] = [new Signer(), new Signer()];
  const cluster = await BlobCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  await cluster.apply({ security: [{ match: "**", signedBy: [trusted.publicKey] }] });
  const digest = await pushImage(eu);
  const signed = [...Array.from({ length: 100 }, () => other.sign(digest)), trusted.sign(digest)];
  const layers = signed.flatMap(([{ bytes }]) => {
    const manifest: { layers: DescriptorFields[] } = JSON.parse(bytes.toString());
    return manifest.layers;
  });
  await attach(eu, digest, [image({ config: config(digest), layers }), trusted.sign(digest)[1]]);
  const before = eu.timersFired;

  await eu.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(digest)));

  expect(eu.timersFired - before).toBeGreaterThanOrEqual(100);
});

test("an immutable image keeps its keyless signature", async () => {
  const { eu, digest } = await signedAndPulled({ immutable: [{ match: "**", tags: "v*" }] });
  const { bytes } = await eu.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(digest)));
  await tag(eu, `${REPO}:v1`, Buffer.from(bytes));

  await expect(attach(eu, digest, await sigstore.sign(digest, "tag", OTHER))).rejects.toThrow("v1 is immutable");
  await attach(eu, digest, await sigstore.sign(digest, "bundle"));
  expect((await scanAt(eu, digest)).gate).toEqual({ blocked: false });
});
