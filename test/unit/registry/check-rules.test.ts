import { describe, expect, test } from "vitest";
import { CYCLONEDX } from "../../../shared/security/content-kind.ts";
import {
  type Content,
  config,
  content,
  descriptorOf,
  EMPTY,
  image,
  index,
} from "../../support/fixtures/oci-fixtures.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { CACHING, GatedNode, type Pushed, REPO, type Rule } from "./gated-node.ts";

const SIGNER = new Signer();
const NO_HIGH: Rule = { blockSeverity: "high" };
const SIGNED: Rule = { signedBy: [SIGNER.publicKey] };
const [APP, OTHER] = [alpineWithMusl("1"), alpineWithMusl("2")];
const [LAYER, OTHER_LAYER] = [APP[1][1], OTHER[1][1]];
const TEXT = content('{"bomFormat":"CycloneDX"}', CYCLONEDX);
const CACHE_CONFIG = content('{"layers":[]}', "application/vnd.buildkit.cacheconfig.v0");

function withBlobs(configBlob: Content, ...layers: readonly Content[]): Pushed {
  return [image({ config: configBlob, layers }), [configBlob, ...layers]];
}

function sbomOf(blob: Content): Pushed {
  return withBlobs(EMPTY, { ...blob, mediaType: CYCLONEDX });
}

async function sign(node: GatedNode, { digest }: Content): Promise<void> {
  await node.push(SIGNER.sign(digest), "clean", signatureTag(digest));
}

describe("a manifest", () => {
  test.for([
    [NO_HIGH, "clean", "allowed"],
    [NO_HIGH, "vulnerable", "vulnerable"],
    [NO_HIGH, "fails", "pending"],
    [{ ...NO_HIGH, unscanned: "allow" }, "fails", "allowed"],
    [{ blockSeverity: "critical" }, "vulnerable", "allowed"],
    [{ unscanned: "block" }, "fails", "unscanned"],
  ] as const)("under %j, with a scan that is %s, is %s, like its layer and index", async ([rule, scan, outcome]) => {
    const node = await GatedNode.start(rule);
    const both = index([OTHER[0], APP[0]]);
    await node.push(OTHER, "clean");
    await node.push(APP, scan);
    await node.push([both, []]);

    expect(await node.pullManifest(APP[0])).toBe(outcome);
    expect(await node.pullBlob(LAYER)).toBe(outcome);
    expect(await node.pullManifest(both)).toBe(outcome);
    expect(await node.pullManifest(OTHER[0])).toBe("allowed");
  });

  test("of an upstream's index is blocked only while all of its cached platforms are", async () => {
    const node = await GatedNode.start(NO_HIGH, CACHING);
    const both = index([APP[0], OTHER[0]]);

    await node.cache([both, []]);
    expect(await node.pullManifest(both)).toBe("allowed");
    await node.cache(APP, "vulnerable");
    expect(await node.pullManifest(both)).toBe("vulnerable");
    await node.cache(OTHER, "clean");
    expect(await node.pullManifest(both)).toBe("allowed");
    expect(await node.pullManifest(APP[0])).toBe("vulnerable");
  });

  test("of an upstream's index is not blocked by a platform without a scan", async () => {
    const node = await GatedNode.start({ unscanned: "block" }, CACHING);
    const both = index([APP[0], OTHER[0]]);
    await node.cache([both, []]);
    await node.cache(APP, "fails");

    expect(await node.pullManifest(both)).toBe("allowed");
    expect(await node.pullManifest(APP[0])).toBe("unscanned");
  });

  test("that claims to be an SBOM is not exempt while its content cannot be read", async () => {
    const node = await GatedNode.start(SIGNED);
    await node.push(sbomOf(TEXT));
    await node.delete(TEXT);

    expect(await node.pullManifest(sbomOf(TEXT)[0])).toBe("unverified");
  });

  test("needs a signature of its own", async () => {
    const node = await GatedNode.start(SIGNED);
    await node.push(APP);
    await node.push(OTHER);
    await sign(node, APP[0]);

    expect(await node.pullManifest(APP[0])).toBe("allowed");
    expect(await node.pullManifest(OTHER[0])).toBe("unsigned");
  });

  test("of an SBOM needs neither a scan nor a signature, unless it holds an archive", async () => {
    const node = await GatedNode.start({ ...SIGNED, unscanned: "block" });
    await node.push(sbomOf(TEXT));
    await node.push(sbomOf(LAYER));

    expect(await node.pullManifest(sbomOf(TEXT)[0])).toBe("allowed");
    expect(await node.pullBlob(TEXT)).toBe("allowed");
    expect(await node.pullManifest(sbomOf(LAYER)[0])).toBe("unsigned");
  });
});

describe("a blob", () => {
  test("passes if one image with it does", async () => {
    const node = await GatedNode.start(NO_HIGH);
    await node.push(withBlobs(config("old"), LAYER, OTHER_LAYER), "vulnerable");
    await node.push(withBlobs(config("fixed"), LAYER), "clean");

    expect(await node.pullBlob(LAYER)).toBe("allowed");
    expect(await node.pullBlob(OTHER_LAYER)).toBe("vulnerable");
  });

  test("of a blocked image stays blocked when it is declared an SBOM", async () => {
    const node = await GatedNode.start(NO_HIGH);
    await node.push(APP, "vulnerable");
    await node.push(sbomOf(LAYER));

    expect(await node.pullBlob(LAYER)).toBe("vulnerable");
  });

  test.for([
    ["vulnerable", "vulnerable"],
    ["clean", "allowed"],
  ] as const)("that a %s image has as a foreign layer is %s as an SBOM", async ([scan, outcome]) => {
    const node = await GatedNode.start(NO_HIGH);
    const mediaType = "application/vnd.oci.image.layer.nondistributable.v1.tar+gzip";
    const foreign = { ...descriptorOf(LAYER), mediaType, urls: ["https://layers.test/1"] };
    await node.push(sbomOf(LAYER));
    await node.push([image({ config: config("app"), layers: [foreign] }), [config("app")]], scan);

    expect(await node.pullBlob(LAYER)).toBe(outcome);
  });

  test("of a blocked image that claims another type stays blocked when an artifact lists it", async () => {
    const node = await GatedNode.start(NO_HIGH);
    await node.push(withBlobs({ ...APP[1][0], mediaType: "application/vnd.example.config" }, LAYER), "vulnerable");
    await node.push(withBlobs(EMPTY, { ...LAYER, mediaType: "application/zip" }));

    expect(await node.pullBlob(LAYER)).toBe("vulnerable");
  });

  test("that is attached to a signed image passes, unless an unsigned artifact has it too", async () => {
    const node = await GatedNode.start(SIGNED);
    const file = { ...TEXT, mediaType: "application/yaml" };
    await node.push(APP);
    await sign(node, APP[0]);
    await node.push([image({ layers: [file], fields: { subject: descriptorOf(APP[0]) } }), [EMPTY, file]]);

    expect(await node.pullBlob(file)).toBe("allowed");
    await node.push(withBlobs(EMPTY, file));
    expect(await node.pullBlob(file)).toBe("unsigned");
  });

  test("counts as part of a build cache, which pushers may read unsigned, only if nothing else has it", async () => {
    const node = await GatedNode.start(SIGNED);
    await node.push(withBlobs(CACHE_CONFIG, LAYER, OTHER_LAYER));
    await expect(node.member.pull(REPO, CACHE_CONFIG.bytes)).rejects.toThrow("policy: a build cache without");

    await node.push(withBlobs(EMPTY, { ...OTHER_LAYER, mediaType: "application/zip" }));

    await expect(node.member.pull(REPO, LAYER.bytes)).rejects.toThrow("a build cache without a signature");
    await expect(node.member.pull(REPO, OTHER_LAYER.bytes)).rejects.toThrow("has no cosign signature");
  });

  test("of a manifest that claims to be a build cache is not exempt while the config cannot be read", async () => {
    const node = await GatedNode.start(NO_HIGH);
    await node.push(withBlobs(CACHE_CONFIG, LAYER));
    await node.delete(CACHE_CONFIG);

    expect(await node.pullBlob(LAYER)).toBe("unverified");
  });

  test("of an unsigned artifact stays blocked when it is declared an SBOM", async () => {
    const node = await GatedNode.start(SIGNED);
    const artifact = withBlobs(EMPTY, { ...TEXT, mediaType: "application/yaml" });
    await node.push(artifact);
    await node.push(sbomOf(TEXT));

    expect(await node.pullBlob(TEXT)).toBe("unsigned");
    expect(await node.pullBlob(EMPTY)).toBe("allowed");
    await sign(node, artifact[0]);
    expect(await node.pullBlob(TEXT)).toBe("allowed");
  });

  test.for([
    ["a severity", NO_HIGH, "allowed"],
    ["a scan", { unscanned: "block" }, "unscanned"],
    ["a signature", SIGNED, "unsigned"],
  ] as const)("in no manifest meets no rule that requires an image: %s", async ([, rule, outcome]) => {
    const node = await GatedNode.start(rule);
    await node.upload(LAYER);

    expect(await node.pullBlob(LAYER)).toBe(outcome);
  });

  test.for([
    ["vulnerable", "vulnerable"],
    ["clean", "allowed"],
  ] as const)("that is the config of a build cache with a %s layer is %s", async ([scan, outcome]) => {
    const node = await GatedNode.start(NO_HIGH);
    await node.push(APP, scan);
    await node.push(alpineWithMusl("3"), "clean");
    await node.push(withBlobs(CACHE_CONFIG, OTHER_LAYER, LAYER));

    expect(await node.pullBlob(CACHE_CONFIG)).toBe(outcome);
    expect(await node.pullBlob(OTHER_LAYER)).toBe("allowed");
  });
});
