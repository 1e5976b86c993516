/** The signatures of an immutable image in a repository that requires one. */
import { expect, test } from "vitest";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseManifest } from "../../../shared/oci/manifest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { type Content, config, descriptorOf, image } from "../../support/fixtures/oci-fixtures.ts";
import { Signer } from "../../support/security/signer.ts";
import { SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { named, signatureTag, startRegions } from "./repository.ts";

const repo = parseRepositoryName("ci/app");
const match = "ci/**";
const [trusted, stranger] = [new Signer(), new Signer()];
const child = named("child");
const middle = named("middle", [child]);
const root = named("root", [middle]);
const REFUSED = "ci/app:v1 is immutable";

async function released(release: Content, policy: PolicyDocument = {}) {
  const regions = await startRegions({
    immutable: [{ match, tags: "v*" }],
    security: [{ match, signedBy: [trusted.publicKey] }],
    ...policy,
  });
  const { cluster, owner } = regions;
  for (const manifest of [child, middle, root]) await owner.push(manifest);
  await owner.push(release, "v1");

  /** Pushes one manifest with a signature by each signer. */
  const sign = async (subject: Content, signers: readonly Signer[], form = "tag"): Promise<Content> => {
    const signed = signers.map((signer) => signer.sign(subject.digest));
    for (const { bytes } of signed.flatMap(([, blobs]) => blobs)) await owner.member.upload(repo, bytes);
    const layers = signed
      .flatMap(([{ bytes }]) => parseManifest(bytes, undefined).blobs.slice(1))
      .map(({ mediaType, digest, size, annotations }) => ({ mediaType, digest, size, annotations }));
    const fields = form === "tag" ? {} : { subject: descriptorOf(subject) };
    const signature = image({ config: config(subject.digest), layers, fields });
    await owner.push(signature, form === "tag" ? signatureTag(subject) : undefined);
    await cluster.world.runFor(500);
    return signature;
  };
  return { ...regions, sign };
}

test.each(["tag", "referrer"])(
  "as a %s of the image, its index or its child, neither manifest nor blobs can be deleted",
  async (form) => {
    const { other, sign } = await released(middle);

    for (const subject of [root, child, middle]) {
      const signature = await sign(subject, [trusted], form);

      await expect(other.remove(signature.digest)).rejects.toThrow(REFUSED);
      for (const { digest } of trusted.sign(subject.digest)[1]) {
        const request = { repo, digest: parseDigest(digest), actor: "ada" };
        await expect(other.member.run(async ({ deleteBlob }) => await deleteBlob(request, SIGNAL))).rejects.toThrow(
          REFUSED,
        );
      }
    }
  },
);

test("the tag moves only to a manifest that has a trusted signature too", async () => {
  const { owner, sign } = await released(root);
  const first = await sign(root, [trusted]);

  await expect(owner.remove(signatureTag(root))).rejects.toThrow(REFUSED);
  await expect(owner.push(child, signatureTag(root))).rejects.toThrow(REFUSED);
  await expect(sign(root, [stranger])).rejects.toThrow(REFUSED);
  await sign(root, [trusted, stranger]);
  await owner.remove(first.digest);
});

test("other attachments, untrusted signatures and those of other images can be deleted", async () => {
  const { owner, sign } = await released(root);
  const [sbom, mutable] = [named("sbom", [], { subject: descriptorOf(root) }), named("mutable")];
  await owner.push(sbom);
  await owner.push(mutable, "dev");
  await sign(root, [trusted], "referrer");

  for (const junk of [
    sbom,
    await sign(root, [stranger]),
    await sign(root, [stranger], "referrer"),
    await sign(mutable, [trusted]),
  ]) {
    await owner.remove(junk.digest);
    expect(await owner.has(junk)).toBe(false);
  }
});

test("a signed index stays while an immutable child relies on it, also against retention", async () => {
  const { owner, sign } = await released(child, { retention: [{ match, untagged: "0s" }] });
  await sign(root, [trusted]);

  for (const { digest } of [root, middle]) await expect(owner.remove(digest)).rejects.toThrow(REFUSED);
  expect(await owner.runRetention()).toEqual({ tags: 0, manifests: 0 });
  await sign(child, [trusted]);
  await owner.remove(root.digest);
});

test("a signature that is out of reach is not deleted", async () => {
  const { cluster, other, sign } = await released(root, { replication: [{ match, minRegions: 1 }] });
  const signature = await sign(root, [trusted]);

  cluster.isolate(other.member);

  await expect(other.remove(signature.digest)).rejects.toMatchObject({ status: 503 });
});
