/** BuildKit goes on without a cache whose manifest or config it cannot read, but a refused layer fails the build. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import {
  type Content,
  content,
  type DescriptorFields,
  descriptorOf,
  image,
  index,
  layer,
} from "../../support/fixtures/oci-fixtures.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { type AccountClient, type SecuredNode, startSecuredNode } from "../accounts/secured-node.ts";

const CACHE_CONFIG = "application/vnd.buildkit.cacheconfig.v0";
const [IMAGE, [CONFIG, LAYER]] = alpineWithMusl("1");
const RECORDS = content('{"layers":[],"records":[]}', CACHE_CONFIG);
const STAGE = layer("of a build stage");
const signer = new Signer();
let node: SecuredNode;
let builder: AccountClient;
let runtime: AccountClient;

beforeAll(async () => {
  node = await startSecuredNode();
  const security = [
    { match: "signed/**", signedBy: [signer.publicKey] },
    { match: "scanned/**", unscanned: "block" },
  ];
  await node.admin.api("PUT", "policies", { text: JSON.stringify({ security }) });
  builder = await node.robot("builder", "pull,push **");
  runtime = await node.robot("runtime", "pull **");
});
afterAll(async () => await node.stop());

async function statuses(client: AccountClient, repo: string, ...blobs: readonly Content[]): Promise<number[]> {
  return await Array.fromAsync(blobs, async ({ digest }) => (await client.getBlob(repo, digest)).status);
}

describe.each(["image", "index"])("a BuildKit cache as an %s", (format) => {
  const newRepo = (gate = "signed"): string => `${gate}/${crypto.randomUUID()}`;
  const cacheOf = (config: Content, layers: readonly Content[]): Content =>
    format === "image" ? image({ config, layers }) : index([...layers, config]);

  async function exportCache(repo: string, records: Content, ...layers: readonly Content[]): Promise<void> {
    await builder.pushManifest(repo, "buildcache", cacheOf(records, layers), [records, ...layers]);
  }

  test("is read whole by an account that may push, also with a token for pull, and not by a runtime", async () => {
    const repo = newRepo();
    await builder.pushManifest(repo, "v1", IMAGE, [CONFIG, LAYER]);
    await builder.pushManifest(repo, signatureTag(IMAGE.digest), ...signer.sign(IMAGE.digest));
    await exportCache(repo, content("{ }", CACHE_CONFIG), STAGE);
    await exportCache(repo, RECORDS, LAYER, STAGE);
    const challenged = await node
      .as(`Bearer ${await builder.token(`repository:${repo}:pull`)}`)
      .getBlob(repo, STAGE.digest);

    expect((await builder.getManifest(repo, "buildcache")).status).toBe(200);
    expect(await statuses(builder, repo, RECORDS, LAYER, STAGE)).toEqual([200, 200, 200]);
    expect(challenged.headers["www-authenticate"]).toContain(`scope="repository:${repo}:pull,push"`);
    expect((await runtime.getManifest(repo, "buildcache")).status).toBe(403);
    expect(await statuses(runtime, repo, RECORDS, STAGE)).toEqual([403, 403]);
  });

  test.each(["signed", "scanned"])(
    "with a layer of an image that is not %s is refused at its config, and does not open that layer",
    async (gate) => {
      const repo = newRepo(gate);
      await exportCache(repo, RECORDS, LAYER, STAGE);
      expect(await statuses(builder, repo, RECORDS, LAYER)).toEqual([200, 200]);

      await builder.pushManifest(repo, "v1", IMAGE, [CONFIG, LAYER]);

      expect(await statuses(builder, repo, RECORDS, LAYER)).toEqual([403, 403]);
      expect((await builder.getBlob(repo, RECORDS.digest)).body.toString()).toContain(
        `the build cache has the blocked layer ${LAYER.digest}`,
      );
    },
  );

  test("does not open a blocked image's layer as its config, or its config as a layer", async () => {
    const repo = newRepo();
    await builder.pushManifest(repo, "v1", IMAGE, [CONFIG, LAYER]);

    await exportCache(repo, content(LAYER.bytes, CACHE_CONFIG), content(CONFIG.bytes, LAYER.mediaType));

    expect(await statuses(builder, repo, CONFIG, LAYER)).toEqual([403, 403]);
  });

  const elsewhere: DescriptorFields = { ...descriptorOf(LAYER), urls: ["https://parts.invalid/1"] };
  test.each([
    ["a foreign layer", image({ config: CONFIG, layers: [elsewhere] })],
    ["a config that is called a cache's", image({ config: content(CONFIG.bytes, CACHE_CONFIG), layers: [LAYER] })],
    ["an unknown type", image({ config: CONFIG, layers: [LAYER], mediaType: "application/x-new" })],
  ])("does not open the layer of an unsigned image with %s", async (_, disguised) => {
    const repo = newRepo();
    await builder.pushManifest(repo, "v1", disguised, [CONFIG, LAYER]);

    await exportCache(repo, RECORDS, LAYER);

    expect(await statuses(builder, repo, RECORDS, LAYER)).toEqual([403, 403]);
  });

  test("is refused at its config without accounts, where every runtime may push", async () => {
    await using open = await GatedCluster.create();
    const { client } = await open.add("eu");
    await open.apply({ security: [{ match: "app", signedBy: [signer.publicKey] }] });
    await client.pushManifest("app", "buildcache", cacheOf(RECORDS, [STAGE]), [RECORDS, STAGE]);

    for (const { digest } of [RECORDS, STAGE]) {
      expect((await client.getBlob("app", digest)).body.toString()).toContain("only by an account that may push");
    }
  });

  test("cannot block a signed image by calling its layer a config", async () => {
    const [repo, [unsigned, parts]] = [newRepo(), alpineWithMusl("2")];
    await builder.pushManifest(repo, "v1", IMAGE, [CONFIG, LAYER]);
    await builder.pushManifest(repo, signatureTag(IMAGE.digest), ...signer.sign(IMAGE.digest));
    await builder.pushManifest(repo, "v2", unsigned, parts);

    await exportCache(repo, content(LAYER.bytes, CACHE_CONFIG), parts[1]);

    expect(await statuses(runtime, repo, CONFIG, LAYER)).toEqual([200, 200]);
  });
});
