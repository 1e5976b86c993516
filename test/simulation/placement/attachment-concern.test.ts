/** The write concern of signatures and other attachments, whether they come before the image's tag or after it. */
import { describe, expect, test } from "vitest";
import { ATTACHMENT_BYTES_MAX, ATTACHMENTS_MAX } from "../../../nodes/cluster/placement/attachments.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { type Content, content, descriptorOf, image, index } from "../../support/fixtures/oci-fixtures.ts";
import { signatureTag } from "../../support/security/signer.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, headBeforePush, LAZY, SETTLE_MS, THREE, tag } from "./placing.ts";

const UNMET = "write concern not met";
const SIGNATURE_TYPE = "application/vnd.dev.sigstore.bundle.v0.3+json";
const repo = parseRepositoryName("app");
const actor = "test";

type Pushable = { readonly manifest: Content; readonly layer: Buffer };

function imageOf(name: string, { subject, type = "application/octet-stream", size = 100_000 }: Shape = {}): Pushable {
  const layer = content(blob(name, size), type);
  const fields = subject === undefined ? {} : { subject: descriptorOf(subject) };
  return { manifest: image({ config: layer, layers: [layer], fields }), layer: layer.bytes };
}
type Shape = { readonly subject?: Content; readonly type?: string; readonly size?: number };

const APP = imageOf("app");
const SIGNATURE = imageOf("signature", { subject: APP.manifest, type: SIGNATURE_TYPE });
const TAGGED_SIGNATURE = imageOf("signature", { type: SIGNATURE_TYPE });
const SBOM = imageOf("sbom", { subject: APP.manifest });
const FORMATS = [
  { format: "a referrer", attachment: SIGNATURE, name: SIGNATURE.manifest.digest },
  { format: "cosign's tag", attachment: TAGGED_SIGNATURE, name: signatureTag(APP.manifest.digest) },
];

/** The bandwidth limit leaves the copying to the write concern. */
async function start(names = THREE) {
  const cluster = await SimCluster.start(names);
  await cluster.apply({
    replication: [{ ...LAZY, tags: "v*", writeConcern: { regions: 2, timeout: "5s" } }, LAZY],
    bandwidth: [{ from: "*", to: "*", limit: "1KB/s" }],
  });
  return { cluster, eu: cluster.at("eu-1"), us: cluster.at("us-1") };
}

async function put(member: Member, name: string, { bytes }: Content, futureTag?: string): Promise<string | undefined> {
  const beforeTag = futureTag === undefined ? undefined : parseTag(futureTag);
  const request = { repo, reference: parseReference(name), tags: [], beforeTag, bytes, contentType: undefined, actor };
  const precondition = { oneOf: undefined, noneOf: undefined };
  return (await member.run(async ({ pushManifest }) => await pushManifest.run({ ...request, precondition }, SIGNAL)))
    .degraded;
}

async function push(
  member: Member,
  { manifest, layer }: Pushable,
  name = manifest.digest,
): Promise<string | undefined> {
  await member.upload(repo, layer);
  return await put(member, name, manifest);
}

/** Returns the nodes that store all of them. */
function holdersOf(cluster: SimCluster, ...all: readonly Pushable[]): readonly string[] {
  return cluster.members.flatMap(({ name }) =>
    all.every(({ layer }) => cluster.holders(layer).includes(name)) ? name : [],
  );
}

function fillDisk(member: Member): void {
  member.storageFaults.takenBytes = 2 ** 40 - 1e8;
}

describe.for(FORMATS)("a signature as $format", ({ attachment, name }) => {
  test.for([
    ["has the tag of a release", "v1"],
    ["has no tag yet", APP.manifest.digest],
  ])("is acknowledged when two regions hold it and its image, which %s", async ([, imageName]) => {
    const { cluster, eu } = await start();
    await push(eu, APP, imageName);

    await push(eu, attachment, name);

    expect(holdersOf(cluster, APP, attachment)).toHaveLength(2);
  });

  test("waits for nobody if its image's tag does not, until the image is released", async () => {
    const { cluster, eu } = await start();
    await push(eu, APP, "nightly");
    await push(eu, attachment, name);
    expect(holdersOf(cluster, attachment)).toEqual(["eu-1"]);

    await put(eu, "v1", APP.manifest);

    expect(holdersOf(cluster, APP, attachment)).toHaveLength(2);
  });

  test("takes the rule of the tag that the client announces, but not instead of a tag that its image has", async () => {
    const { cluster, eu } = await start();
    await push(eu, APP);
    await eu.upload(repo, attachment.layer);
    const heal = cluster.isolate(eu);

    expect(await put(eu, name, attachment.manifest, "nightly")).toBeUndefined();
    await expect(put(eu, name, attachment.manifest, "v1")).rejects.toThrow(UNMET);

    heal();
    await cluster.world.runFor(SETTLE_MS);
    await put(eu, "v1", APP.manifest);
    cluster.isolate(eu);
    await expect(put(eu, name, attachment.manifest, "nightly")).rejects.toThrow(UNMET);
  });

  test("is not found by a pusher's HEAD, nor is a later tag, until two regions hold it", async () => {
    const { cluster, eu, us } = await start(["eu-1", "us-1"]);
    await push(eu, APP, "v1");
    fillDisk(us);
    await expect(push(eu, attachment, name)).rejects.toThrow(UNMET);
    await expect(put(eu, "v2", APP.manifest)).rejects.toThrow(UNMET);
    const answers = async () =>
      await Array.fromAsync([name, "v2"], async (one) => await headBeforePush(eu, `app:${one}`, "possible"));

    expect(await answers()).toEqual([undefined, undefined]);
    us.storageFaults.takenBytes = 0;
    await cluster.world.runFor(300_000);
    expect(await answers()).toEqual([attachment.manifest.digest, APP.manifest.digest]);
  });
});

test("the fallback tag of the referrers takes the rule of its subject", async () => {
  const { cluster, eu } = await start();
  await push(eu, APP, "v1");
  await push(eu, SIGNATURE);
  cluster.isolate(eu);

  const listing = put(eu, APP.manifest.digest.replace(":", "-"), index([SIGNATURE.manifest]));

  await expect(listing).rejects.toThrow(UNMET);
});

test("BuildKit's attestation, which comes before its index, waits only if the tag of that index does", async () => {
  const { cluster, eu } = await start();
  const statement = content(blob("provenance", 100_000), "application/vnd.in-toto+json");
  const artifactType = "application/vnd.docker.attestation.manifest.v1+json";
  const fields = { artifactType, subject: descriptorOf(APP.manifest) };
  const attestation = { manifest: image({ config: statement, layers: [statement], fields }), layer: statement.bytes };
  const all = index([APP.manifest, attestation.manifest]);
  const heal = cluster.isolate(eu);

  await push(eu, APP);
  await push(eu, attestation);
  await put(eu, "nightly", all);

  heal();
  await cluster.world.runFor(SETTLE_MS);
  expect(holdersOf(cluster, attestation)).toEqual(["eu-1"]);
  await put(eu, "v1", all);
  expect(holdersOf(cluster, APP, attestation)).toHaveLength(2);
});

test("a signature goes where its image is, and a region that stands in gets both", async () => {
  const { cluster, eu } = await start();
  await push(eu, APP, "v1");
  const [, second = ""] = holdersOf(cluster, APP);
  cluster.isolate(cluster.at(second));

  await push(eu, SIGNATURE);

  expect(holdersOf(cluster, APP, SIGNATURE)).toEqual(THREE.filter((name) => name !== second));
});

test.for(["before", "after"])("the signature of a platform counts if it comes %s the index's release", async (when) => {
  const { cluster, eu } = await start();
  const all = index([APP.manifest]);
  await push(eu, APP);
  await put(eu, when === "after" ? "v1" : "nightly", all);

  await push(eu, SIGNATURE);
  if (when === "before") await put(eu, "v1", all);

  expect(holdersOf(cluster, APP, SIGNATURE)).toHaveLength(2);
});

test("a rollback waits for the signed SBOM of the image that it goes back to", async () => {
  const { cluster, eu } = await start();
  const signature = imageOf("signature", { subject: SBOM.manifest, type: SIGNATURE_TYPE });
  await push(eu, APP, "nightly");
  for (const attachment of [SBOM, signature]) await push(eu, attachment);
  await push(eu, imageOf("other"), "v1");

  const request = { repo, tag: parseTag("v1"), to: digestOf(APP.manifest.bytes), actor };
  await eu.run(async ({ rollbackTag }) => await rollbackTag(request, SIGNAL));

  expect(holdersOf(cluster, APP, SBOM, signature)).toHaveLength(2);
});

test("an undelete waits for the signatures that it restores", async () => {
  const { eu, us } = await start(["eu-1", "us-1"]);
  await push(eu, APP, "v1");
  fillDisk(us);
  await expect(push(eu, SIGNATURE)).rejects.toThrow(UNMET);
  for (const { manifest } of [APP, SIGNATURE]) await eu.deleteManifest(repo, digestOf(manifest.bytes));

  const restoring = eu.run(
    async ({ undelete }) => await undelete({ repo, reference: parseReference("v1"), actor }, SIGNAL),
  );

  await expect(restoring).rejects.toThrow(UNMET);
});

describe("a release can be tagged, and its signature is held, although somebody has attached", () => {
  async function signedNightly(names = THREE) {
    const started = await start(names);
    await push(started.eu, APP, "nightly");
    await push(started.eu, SIGNATURE);
    await started.cluster.world.runFor(SETTLE_MS);
    return { ...started, held: () => holdersOf(started.cluster, APP, SIGNATURE).length };
  }

  test("something whose layer was deleted", async () => {
    const { eu, held } = await signedNightly();
    await push(eu, SBOM);
    await eu.run(async ({ deleteBlob }) => await deleteBlob({ repo, digest: digestOf(SBOM.layer), actor }, SIGNAL));

    expect([await put(eu, "v1", APP.manifest), held()]).toEqual([undefined, 2]);
  });

  test("something that is deleted while the tag waits", async () => {
    const { cluster, eu, us, held } = await signedNightly(["eu-1", "us-1"]);
    await push(eu, SBOM);
    await cluster.world.runFor(SETTLE_MS);
    await us.deleteManifest(repo, digestOf(SBOM.manifest.bytes));

    expect([await put(eu, "v1", APP.manifest), held()]).toEqual([undefined, 2]);
  });

  test("a signature whose only holder is down", async () => {
    const { cluster, eu, us, held } = await signedNightly();
    await push(us, imageOf("junk", { subject: APP.manifest, type: SIGNATURE_TYPE }));
    await cluster.world.runFor(SETTLE_MS);
    await us.crash();

    expect([await put(eu, "v1", APP.manifest), held()]).toEqual([
      expect.stringContaining("on no node that answers"),
      2,
    ]);
  });

  test("something huge that claims to be small", async () => {
    const { eu, held } = await signedNightly();
    const layer = content(blob("huge", ATTACHMENT_BYTES_MAX + 1), SIGNATURE_TYPE);
    const small = { ...descriptorOf(layer), size: 1 };
    const manifest = image({ config: small, layers: [small], fields: { subject: descriptorOf(APP.manifest) } });
    await push(eu, { manifest, layer: layer.bytes });

    expect([await put(eu, "v1", APP.manifest), held()]).toEqual([expect.stringContaining("too large"), 2]);
  });

  test("more than a push waits for", async () => {
    const { cluster, eu } = await start(["eu-1", "us-1"]);
    await push(eu, APP, "nightly");
    await push(eu, TAGGED_SIGNATURE, signatureTag(APP.manifest.digest));
    for (let count = 0; count < ATTACHMENTS_MAX; count += 1) {
      await push(eu, imageOf(`junk ${count}`, { subject: APP.manifest, size: 20 }));
    }

    expect(await tag(eu, "app:v1", APP.manifest.bytes)).toContain(`more than ${ATTACHMENTS_MAX} attachments`);
    expect(holdersOf(cluster, APP, TAGGED_SIGNATURE)).toHaveLength(2);
  });
});

test("a release whose only signature is on a member that is down fails, until it is signed again", async () => {
  const { cluster, eu, us } = await start();
  await push(eu, APP, "nightly");
  await cluster.world.runFor(SETTLE_MS);
  await push(us, SIGNATURE);
  await cluster.world.runFor(SETTLE_MS);
  await us.crash();
  const again = imageOf("again", { subject: APP.manifest, type: SIGNATURE_TYPE });

  await expect(put(eu, "v1", APP.manifest)).rejects.toThrow(UNMET);
  await push(eu, again);
  await put(eu, "v1", APP.manifest);

  expect(holdersOf(cluster, APP, again)).toEqual(["eu-1", "ap-1"]);
});
