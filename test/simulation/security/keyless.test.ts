import { beforeAll, expect, test } from "vitest";
import { parseReference } from "../../../shared/oci/reference.ts";
import { type PolicyDocument, parsePolicy } from "../../../shared/policy/policy.ts";
import { content, descriptorOf, EMPTY, image, index } from "../../support/fixtures/oci-fixtures.ts";
import { MockSigstore, RELEASE } from "../../support/security/mock-sigstore.ts";
import { signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl, type Pushable } from "../../support/security/trivy-data.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { tag } from "../placement/placing.ts";
import { push, pushImage, REPO, scanAt } from "./scanning-cluster.ts";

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
  const cluster = await SimCluster.start(["eu-1", "ap-1"]);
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

  const plan = await eu.run(async ({ planGate }) => await planGate(parsePolicy(draft), SIGNAL));
  await cluster.apply(draft);

  expect(plan?.images).toMatchObject([{ digest, outcome: "blocked", reason }]);
  expect(cached()).toBeUndefined();
  expect((await scanAt(ap, digest)).gate).toEqual({ blocked: true, reason });
});

const PROVENANCE = "https://slsa.dev/provenance/v1";
const ONLY_PROVENANCE =
  "the image has no cosign signature, only build provenance, which does not count; use cosign sign";

test("a refusal says that an attestation of the build is no signature, until there is one", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  await cluster.apply(GATE);
  const digest = await pushImage(eu);

  await attach(eu, digest, await sigstore.sign(digest, "bundle", { predicateType: PROVENANCE }));
  expect((await scanAt(eu, digest)).gate?.reason).toContain(ONLY_PROVENANCE);
  await attach(eu, digest, await sigstore.sign(digest, "bundle", OTHER));
  expect((await scanAt(eu, digest)).gate?.reason).toContain(INVALID);
});

test.each([
  ["BuildKit", PROVENANCE, ONLY_PROVENANCE],
  ["cosign attest", PROVENANCE, ONLY_PROVENANCE],
  ["BuildKit", "https://spdx.dev/Document", "the image has no cosign signature"],
])("the refusal of an image to which %s has added %s is: %s", async (tool, type, why) => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  await cluster.apply(GATE);
  const [built, statement] = [alpineWithMusl("1"), content("{ }", "application/vnd.in-toto+json")];
  const annotations = { [tool === "BuildKit" ? "in-toto.io/predicate-type" : "predicateType"]: type };
  const attestation = image({ layers: [{ ...descriptorOf(statement), annotations }] });
  let digest = await push(eu, built);
  await push(eu, [attestation, [EMPTY, statement]]);

  if (tool === "BuildKit") digest = await push(eu, [index([built[0], attestation]), []]);
  else await tag(eu, `${REPO}:${digest.replace(":", "-")}.att`, attestation.bytes);

  expect((await scanAt(eu, digest)).gate?.reason).toBe(`blocked by the security policy: ${why}`);
});

test("an immutable image keeps its keyless signature", async () => {
  const { eu, digest } = await signedAndPulled({ immutable: [{ match: "**", tags: "v*" }] });
  const { bytes } = await eu.run(async ({ pullManifest }) => await pullManifest.run(REPO, parseReference(digest)));
  await tag(eu, `${REPO}:v1`, Buffer.from(bytes));

  await expect(attach(eu, digest, await sigstore.sign(digest, "tag", OTHER))).rejects.toThrow("v1 is immutable");
  await attach(eu, digest, await sigstore.sign(digest, "bundle"));
  expect((await scanAt(eu, digest)).gate).toEqual({ blocked: false });
});
