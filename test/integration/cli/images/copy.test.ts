/** Promotion, moving in from another registry, and names as people type them. */
import { describe, expect, test } from "vitest";
import { type } from "../../../support/clients/cli-session.ts";
import { digestAfter, meridian, startWorkspace } from "../../../support/clients/cli-workspace.ts";
import {
  artifact,
  type Content,
  descriptorOf,
  EMPTY,
  image,
  index,
  layer,
} from "../../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../../support/runner/requirements.ts";
import { startDockerRegistry } from "../../../support/servers/docker-registry.ts";
import { startScriptedServer } from "../../../support/servers/scripted-server.ts";

const { node, host } = await startWorkspace();
const CHILD = image({ layers: [layer("app")] });
const INDEX = index([{ ...descriptorOf(CHILD), platform: { os: "linux", architecture: "amd64" } }]);
const SBOM = artifact(CHILD, "application/spdx+json", { by: "ci" });
const SBOM_SIGNATURE = artifact(SBOM, "application/x.signature");
const COSIGN = image({ layers: [layer("signature")] });
const tagOf = ({ digest }: Content): string => digest.replace(":", "-");
const COSIGN_TAG = `${tagOf(INDEX)}.sig`;

await node.client.pushManifest("signed", CHILD.digest, CHILD, [EMPTY, layer("app")]);
await node.client.pushManifest("signed", "1", INDEX);
await node.client.pushManifest("signed", COSIGN_TAG, COSIGN, [layer("signature")]);
for (const referrer of [SBOM, SBOM_SIGNATURE]) await node.client.pushManifest("signed", referrer.digest, referrer);

async function expectSigned(repo: string): Promise<void> {
  expect(await meridian(`digest ${host}/${repo}:1`)).toBe(INDEX.digest);
  expect(await meridian(`digest ${host}/${repo}:${COSIGN_TAG}`)).toBe(COSIGN.digest);
  for (const [subject, { digest }] of [
    [CHILD, SBOM],
    [SBOM, SBOM_SIGNATURE],
  ] as const) {
    const { body } = await node.client.get(`/v2/${repo}/referrers/${subject.digest}`);
    expect(JSON.parse(body.toString())).toMatchObject({ manifests: [{ digest }] });
  }
}

describe("copy", () => {
  test("says what it left, until --referrers has taken it along", async () => {
    const words = ["copy", "-q", `${host}/signed:1`, `${host}/prod:1`];

    expect((await type(words)).err).toContain("left behind: 2; --referrers copies them");
    expect(JSON.parse(await meridian(`${words.join(" ")} --referrers --format json`))).toMatchObject({
      referrers: { copied: 3, left: 0 },
    });
    await expectSigned("prod");
    expect((await type(words)).err).toBe("");
  });

  test("does not replace cosign signatures that only the target has", async () => {
    const own = image({ layers: [layer("release")] });
    await node.client.pushManifest("resigned", COSIGN_TAG, own, [EMPTY, layer("release")]);

    expect((await type(["copy", "--referrers", `${host}/signed:1`, `${host}/resigned:1`])).err).toContain("is kept");
    expect(await meridian(`digest ${host}/resigned:${COSIGN_TAG}`)).toBe(own.digest);
  });

  test("--all-tags copies what is missing or different, and refuses a tag", async () => {
    for (const tag of ["a", "b", "c"]) await meridian(`push sample:${tag} ${host}/many:${tag}`);
    for (const tag of ["a", "b"]) await meridian(`push sample:a ${host}/mirror:${tag}`);

    expect(await meridian(`copy --all-tags ${host}/many ${host}/mirror`)).toContain(
      "1 copied, 1 replaced, 1 skipped, 0 failed",
    );
    expect(await meridian(`digest ${host}/mirror:b`)).toBe(await meridian(`digest ${host}/many:b`));
    expect((await type(["copy", "--all-tags", `${host}/many:a`, `${host}/mirror`])).exitCode).toBe(2);
  });

  test("--all-tags says that it leaves untagged images behind", async () => {
    await meridian(`push sample:a ${host}/partly:a`);
    await meridian(`copy ${host}/signed@${CHILD.digest} ${host}/partly@${CHILD.digest}`);

    expect((await type(["copy", "--all-tags", `${host}/partly`, `${host}/tagged`])).err).toContain("untagged images");
    expect((await node.client.getManifest("tagged", CHILD.digest)).status).toBe(404);
  });
});

describe("promote", () => {
  test("takes all attachments along, and needs a tag to set", async () => {
    expect(await meridian(`promote ${host}/signed:1 ${host}/a.b/live:1`)).toBe(`${host}/a.b/live:1@${INDEX.digest}`);

    await expectSigned("a.b/live");
    expect((await type(["promote", `${host}/signed:1`, `${host}/live`])).exitCode).toBe(2);
  });

  test("warns that another registry has no gate to ask", needs("distribution"), async () => {
    await using other = await startDockerRegistry();

    expect((await type(["promote", `${host}/signed:1`, `${other.host}/live:1`])).err).toContain("no security policy");
    expect(await meridian(`digest ${other.host}/live:1`)).toBe(INDEX.digest);
  });
});

describe("docker-registry, which has no referrers API,", needs("distribution"), () => {
  test("has its referrers tag kept up to date by copy and rm", async () => {
    await using old = await startDockerRegistry();
    const listed = async (): Promise<unknown> =>
      JSON.parse(await meridian(`inspect --raw ${old.host}/app:${tagOf(CHILD)}`));

    await meridian(`copy --referrers ${host}/signed:1 ${old.host}/app:1`);
    expect(await listed()).toMatchObject({
      manifests: [{ ...descriptorOf(SBOM), artifactType: "application/spdx+json", annotations: { by: "ci" } }],
    });
    await meridian(`rm ${old.host}/app@${SBOM.digest}`);
    expect(await listed()).toMatchObject({ manifests: [] });
  });

  test("is imported with its indexes and attachments, digests unchanged, and nothing twice", async () => {
    await using old = await startDockerRegistry({ catalog: { maxentries: 100 } });
    await meridian(`copy --referrers ${host}/signed:1 ${old.host}/team/app:1`);
    await meridian(`copy ${host}/signed:1 ${old.host}/teams:1`);

    const first = await type(["import", old.host, host]);
    const again = await meridian(`import ${old.host} ${host}`);
    await meridian(`import http://${old.host}/team ${host}/shop/`);

    expect(first.err).toMatch(/repository 2\/2 {2}teams\n.* mounted .*teams:1 {2}copied\n$/s);
    expect(again).toBe("tags: 0 copied, 0 replaced, 5 skipped, 0 failed; referrers: 0 copied");
    await expectSigned("team/app");
    await expectSigned("shop/app");
    expect((await meridian(`repos ${host}`)).match(/^shop.*/gm)).toEqual(["shop/app"]);
  });

  test("with a lost layer has its other images imported, and the import fails", async () => {
    await using old = await startDockerRegistry();
    await meridian(`copy ${host}/signed:1 ${old.host}/app:broken`);
    const digest = await digestAfter(`push sample:whole ${old.host}/app:whole`);
    await fetch(`http://${old.host}/v2/app/blobs/${layer("app").digest}`, { method: "DELETE" });

    const { exitCode, out } = await type(["import", old.host, `${host}/partly`, "--format", "json"]);

    expect(exitCode).toBe(1);
    expect(JSON.parse(out)).toMatchObject({ images: [{ digest }], failures: [{ source: `${old.host}/app:broken` }] });
  });
});

describe("a name", () => {
  test.each(["http://", "docker://"])("may begin with %s", async (scheme) => {
    expect(await meridian(`digest ${scheme}${host}/signed:1`)).toBe(INDEX.digest);
    expect(await meridian(`history ${scheme}${host}/signed:1`)).toContain("current");
  });

  test("may have a short digest from history, even one that no tag names any more", async () => {
    const digest = await digestAfter(`push sample:old ${host}/moved:1`);
    await meridian(`push sample:new ${host}/moved:1`);
    const short = /sha256:\w+/.exec(await meridian(`history ${host}/moved:1`))?.[0];

    expect(await meridian(`digest ${host}/moved:1@${short}`)).toBe(digest);
    expect(await meridian(`rm ${host}/moved@${short}`)).toBe(`${host}/moved@${digest}`);
    expect((await type(["digest", `${host}/moved@000000000000`])).exitCode).toBe(3);
  });

  test("with a short digest that fits two images is refused", async () => {
    await using server = await startScriptedServer(({ url }) => ({
      json: { tags: ["a", "b"] },
      headers: { "docker-content-digest": `sha256:${url.pathname.slice(-1).padStart(64, "0")}` },
    }));

    expect(await type(["rm", `${server.host}/app@0000000`])).toMatchObject({
      exitCode: 2,
      err: expect.stringContaining("ambiguous"),
    });
  });

  test.each([
    ["signed:2", COSIGN_TAG],
    ["singed:1", "signed"],
  ])("that is unknown, such as %s, gets a hint that works", async (name, listed) => {
    const { err } = await type(["digest", `${host}/${name}`]);

    expect(await meridian(/try: .* meridian (.*)/.exec(err)?.[1] ?? "")).toContain(listed);
  });
});
