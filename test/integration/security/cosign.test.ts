import { execFile } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type Content, descriptorOf, index, manifest } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";
import { signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import type { ConfiguredNode } from "../../support/servers/configured-node.ts";

const OFFLINE = "--yes --use-signing-config=false --tlog-upload=false";
const INVALID = "no valid cosign signature by a trusted key";

describe("a gate that requires a cosign signature", needs("cosign"), () => {
  let cluster: GatedCluster;
  let eu: ConfiguredNode;
  let ap: ConfiguredNode;

  async function cosign(line: string): Promise<void> {
    // Whatever cosign would ask of Sigstore's services ends at the test's own node.
    const local = `http://${eu.registry}`;
    const env = {
      PATH: process.env["PATH"],
      HOME: cluster.folder,
      COSIGN_PASSWORD: "",
      TUF_MIRROR: local,
      HTTPS_PROXY: local,
    };
    await promisify(execFile)("cosign", line.split(" "), { cwd: cluster.folder, env });
  }

  async function push(tag: string): Promise<Content> {
    const pushable = alpineWithMusl(tag);
    await eu.client.pushManifest("prod/app", tag, ...pushable);
    return pushable[0];
  }

  async function sign({ digest }: Content, key: string, isBundle = true): Promise<void> {
    await cosign(`sign ${OFFLINE} --key ${key}.key --new-bundle-format=${isBundle} ${eu.registry}/prod/app@${digest}`);
  }

  const pullInAp = ({ digest }: Content, repo = "prod/app") =>
    expect.poll(async () => await cluster.pull(ap, `${repo}@${digest}`));

  beforeAll(async () => {
    cluster = await GatedCluster.create();
    eu = await cluster.add("eu");
    ap = await cluster.add("ap");
    for (const key of ["trusted", "other"]) await cosign(`generate-key-pair --output-key-prefix ${key}`);
    const { privateKey } = generateKeyPairSync("ed25519");
    await writeFile(join(cluster.folder, "ed25519.pem"), privateKey.export({ type: "pkcs8", format: "pem" }));
    await cosign("import-key-pair --key ed25519.pem --output-key-prefix ed25519");
    const signedBy = await Array.fromAsync(
      ["trusted.pub", "ed25519.pub"],
      async (name) => await readFile(join(cluster.folder, name), "utf8"),
    );
    await cluster.apply({
      immutable: [{ match: "prod/**", tags: "release-*" }],
      security: [{ match: "prod/**", signedBy }],
    });
  });
  afterAll(async () => await cluster[Symbol.asyncDispose]());

  test.each(["bundle", "tag"])(
    "as a %s, only the image's own signature by the trusted key opens it in another region",
    async (format) => {
      const isBundle = format === "bundle";
      const [signed, impostor] = [await push(format), await push(`${format}-impostor`)];
      await pullInAp(signed).toContain("the image has no cosign signature");

      await sign(signed, "other", isBundle);
      await pullInAp(signed).toContain(INVALID);

      await sign(signed, "trusted", isBundle);
      await pullInAp(signed).toBe("pulled");

      const referrers = await eu.client.get(`/v2/prod/app/referrers/${signed.digest}`);
      const { manifests }: { manifests: { digest: string }[] } = JSON.parse(referrers.body.toString());
      for (const reference of isBundle ? manifests.map(({ digest }) => digest) : [signatureTag(signed.digest)]) {
        const separator = isBundle ? "@" : ":";
        expect(await cluster.pull(ap, `prod/app${separator}${reference}`)).toBe("pulled");
        const signature: object = JSON.parse((await eu.client.getManifest("prod/app", reference)).body.toString());
        const moved = manifest({ ...signature, subject: descriptorOf(impostor) }, signed.mediaType);
        await eu.client.pushManifest("prod/app", signatureTag(impostor.digest), moved);
      }
      expect(await cluster.pull(eu, `prod/app@${impostor.digest}`)).toContain(INVALID);
      await pullInAp(impostor).toContain(INVALID);
    },
  );

  test.each(["bundle", "tag"])("as a %s, a signature by an Ed25519 key opens it", async (format) => {
    const signed = await push(`ed25519-${format}`);
    await sign(signed, "ed25519", format === "bundle");

    expect(await cluster.pull(eu, `prod/app@${signed.digest}`)).toBe("pulled");
  });

  test.each(["bundle", "tag"])(
    "as a %s on an upstream's index, it opens the first pull through a cache",
    async (format) => {
      const [child, parts] = alpineWithMusl(`cached-${format}`);
      await eu.client.pushManifest("public", child.digest, child, parts);
      await eu.client.pushManifest("public", format, index([child]));
      await eu.client.pushManifest("public", "unsigned", ...alpineWithMusl("unsigned"));
      await cosign(
        `sign ${OFFLINE} --key trusted.key --new-bundle-format=${format === "bundle"} ${eu.registry}/public@${index([child]).digest}`,
      );
      await using cache = await GatedCluster.create();
      const us = await cache.add("us");
      await cache.apply({
        upstreams: [{ prefix: "hub", url: `http://${eu.registry}` }],
        security: [{ match: "hub/**", signedBy: [await readFile(join(cluster.folder, "trusted.pub"), "utf8")] }],
      });

      expect(await cache.pull(us, `hub/public:${format}`)).toBe("pulled");
      expect(await cache.pull(us, "hub/public:unsigned")).toContain("the image has no cosign signature");
    },
  );

  test("a signed index covers its children, also where it is promoted with its referrers", async () => {
    const child = await push("child");
    await eu.client.pushManifest("prod/app", "index", index([child]));
    await sign(index([child]), "trusted");
    await pullInAp(child).toBe("pulled");

    const names = `${eu.registry}/prod/app:index ${eu.registry}/prod/live:v1`;
    await cluster.type(`copy ${names}`);
    await pullInAp(child, "prod/live").toContain("no cosign signature");
    await cluster.type(`copy --referrers ${names}`);
    await pullInAp(child, "prod/live").toBe("pulled");
  });

  test.each(["bundle", "tag"])(
    "an index signed with a %s passes another cluster's gate after a layout",
    async (format) => {
      await using site = await GatedCluster.create();
      const node = await site.add("site");
      await site.apply({
        security: [{ match: "**", signedBy: [await readFile(join(cluster.folder, "trusted.pub"), "utf8")] }],
      });
      const child = await push(`carried-${format}`);
      const [signed, layout] = [index([child]), `oci:${join(site.folder, "disk")}`];
      await eu.client.pushManifest("prod/app", signed.digest, signed);
      await sign(signed, "trusted", format === "bundle");
      await cluster.type(`pull --referrers ${eu.registry}/prod/app@${signed.digest} ${layout}`);

      await site.type(`push ${layout} ${node.registry}/app:v1`);
      expect(await site.pull(node, "app:v1")).toContain("no cosign signature");
      await site.type(`push --referrers ${layout} ${node.registry}/app:v1`);
      expect(await site.pull(node, "app:v1")).toBe("pulled");
    },
  );

  test.each(["bundle", "tag"])(
    "as a %s, an immutable image takes more signatures and keeps the trusted",
    async (format) => {
      const signed = await push(`release-${format}`);
      for (const key of ["trusted", "other"]) await sign(signed, key, format === "bundle");

      const referrers = (await eu.client.get(`/v2/prod/app/referrers/${signed.digest}`)).body.toString();
      const references = referrers.match(/sha256:\w+/g) ?? [signatureTag(signed.digest)];
      const replies = await Array.fromAsync(
        references,
        async (one) => await eu.client.delete(`/v2/prod/app/manifests/${one}`),
      );

      expect(new Set(replies.map(({ status }) => status))).toEqual(new Set(format === "bundle" ? [202, 403] : [403]));
      expect(await cluster.pull(eu, `prod/app@${signed.digest}`)).toBe("pulled");
    },
  );

  test.each(["bundle", "tag"])("promote moves the tag only once a trusted %s signs the image", async (format) => {
    const old = await push(`stable-${format}`);
    const [build, parts] = alpineWithMusl(`build-${format}`);
    await eu.client.pushManifest("staging/app", format, build, parts);
    const target = `${eu.registry}/prod/app:stable-${format}`;
    const promote = async () => await cluster.type(`promote ${eu.registry}/staging/app:${format} ${target}`);
    const signBuild = async (key: string) =>
      await cosign(
        `sign ${OFFLINE} --key ${key}.key --new-bundle-format=${format === "bundle"} ${eu.registry}/staging/app@${build.digest}`,
      );

    expect(await promote()).toMatchObject({ exitCode: 4, err: expect.stringContaining("no cosign signature") });
    await signBuild("other");
    expect(await promote()).toMatchObject({ exitCode: 4, err: expect.stringContaining(INVALID) });
    expect((await cluster.type(`digest ${target}`)).out).toBe(`${old.digest}\n`);

    await signBuild("trusted");
    expect(await promote()).toMatchObject({ exitCode: 0, out: `${target}@${build.digest}\n` });
    await expect.poll(async () => await cluster.pull(ap, `prod/app:stable-${format}`)).toBe("pulled");
    await cosign(
      `verify --key trusted.pub --insecure-ignore-tlog --new-bundle-format=${format === "bundle"} ${target}`,
    );
  });

  test("an attestation by the trusted key is no signature", async () => {
    const attested = await push("attested");
    await writeFile(join(cluster.folder, "claim.json"), "{}");
    await cosign(
      `attest ${OFFLINE} --key trusted.key --predicate claim.json ${eu.registry}/prod/app@${attested.digest}`,
    );

    await pullInAp(attested).toContain(INVALID);
  });
});
