/** Promotion, moving in from another registry, and names as people type them. */
import { existsSync } from "node:fs";
import { readFile, rm, writeFile } from "node:fs/promises";
import { describe, expect, test } from "vitest";
import { isFileLocation } from "../../../../nodes/cli/images/source-name.ts";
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

const { node, host, pathOf } = await startWorkspace();
const CHILD = image({ layers: [layer("app")] });
const INDEX = index([{ ...descriptorOf(CHILD), platform: { os: "linux", architecture: "amd64" } }]);
const SBOM = artifact(CHILD, "application/spdx+json", { by: "ci" });
const SBOM_SIGNATURE = artifact(SBOM, "application/x.signature");
const COSIGN = image({ layers: [layer("signature")] });
const tagOf = ({ digest }: Content): string => digest.replace(":", "-");
const REF_NAME = "org.opencontainers.image.ref.name";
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

  test("--all-tags --overwrite copies what is missing or different, and refuses a tag", async () => {
    for (const tag of ["a", "b", "c"]) await meridian(`push sample:${tag} ${host}/many:${tag}`);
    for (const tag of ["a", "b"]) await meridian(`push sample:a ${host}/mirror:${tag}`);

    expect(await meridian(`copy --all-tags --overwrite ${host}/many ${host}/mirror`)).toContain(
      "1 copied, 1 replaced, 1 skipped, 0 failed",
    );
    expect(await meridian(`digest ${host}/mirror:b`)).toBe(await meridian(`digest ${host}/many:b`));
    expect((await type(["copy", "--all-tags", `${host}/many:a`, `${host}/mirror`])).exitCode).toBe(2);
    expect((await type(["copy", "--overwrite", `${host}/many:a`, `${host}/mirror:a`])).exitCode).toBe(2);
  });

  test.each([
    ["signed:1 oci:disk", "meridian pull --referrers signed:1 oci:disk"],
    ["signed:1 oci:./disk", "meridian pull --referrers signed:1 oci:./disk"],
    ["signed:1 oci-archive:app.tar", "meridian pull --referrers signed:1 oci-archive:app.tar"],
    ["docker-archive:app.tar app:1", "meridian push --referrers docker-archive:app.tar app:1"],
    ["oci:one oci:other", "meridian push --referrers oci:one IMAGE"],
  ])("refuses %s, and names the command for files", async (names, hint) => {
    const environment = { MERIDIAN_SERVER: host };

    expect(await type(["copy", "--referrers", ...names.split(" ")], { environment })).toMatchObject({
      exitCode: 2,
      err: expect.stringContaining(hint),
    });
  });

  test("takes a repository or a host that is called oci", async () => {
    expect(await digestAfter(`copy ${host}/signed:1 ${host}/oci:disk`)).toBe(INDEX.digest);
    expect(["oci:5000/app:1", "oci:5000"].map(isFileLocation)).toEqual([false, true]);
  });

  test("--all-tags and import say that they leave untagged images behind", async () => {
    await meridian(`push sample:a ${host}/partly:a`);
    await meridian(`copy ${host}/signed@${CHILD.digest} ${host}/partly@${CHILD.digest}`);

    expect((await type(["copy", "--all-tags", `${host}/partly`, `${host}/tagged`])).err).toContain("untagged images");
    expect((await type(["import", `${host}/partly`, `${host}/tagged`])).err).toContain("untagged images");
    expect((await node.client.getManifest("tagged", CHILD.digest)).status).toBe(404);
  });
});

describe("pull and push", () => {
  const jsonOf = async (line: string): Promise<unknown> => JSON.parse(await meridian(`${line} --format json`));
  const errorsOf = async (line: string): Promise<string> => (await type([...line.split(" "), "-q"])).err;

  test.each(["oci", "oci-archive"])("carry all attachments in %s with --referrers", async (kind) => {
    const [file, repo] = [`${kind}:${pathOf(kind)}`, `carried/${kind}`];
    const counts = { referrers: { copied: 3, left: 0 } };

    expect(await jsonOf(`pull --referrers ${host}/signed:1 ${file}`)).toMatchObject(counts);
    expect(await errorsOf(`push ${file} ${host}/${repo}:1`)).toContain("left behind: 2; --referrers copies them");
    expect((await node.client.getManifest(repo, COSIGN_TAG)).status).toBe(404);
    expect(await jsonOf(`push --referrers ${file} ${host}/${repo}:1`)).toMatchObject(counts);
    await expectSigned(repo);
    expect(await errorsOf(`push ${file} ${host}/${repo}:1`)).toBe("");
  });

  test("say what a layout lacks, and list each attachment once in its index.json", async () => {
    const line = `pull ${host}/signed:1 oci:${pathOf("twice")}`;
    const entry = (attachment: Content, subject: Content, name = {}) => ({
      ...descriptorOf(attachment),
      annotations: { ...name, "io.containerd.manifest.subject": subject.digest },
    });

    expect(await errorsOf(line)).toContain("left behind: 2; --referrers copies them");
    for (const _ of [1, 2]) await meridian(`${line} --referrers`);

    expect(await errorsOf(line)).toBe("");
    const written: unknown = JSON.parse(await readFile(pathOf("twice/index.json"), "utf8"));
    expect(written).toHaveProperty("manifests.length", 4);
    expect(written).toMatchObject({
      manifests: expect.arrayContaining([
        entry(SBOM, CHILD),
        entry(SBOM_SIGNATURE, SBOM),
        entry(COSIGN, INDEX, { [REF_NAME]: COSIGN_TAG }),
        { ...descriptorOf(INDEX), annotations: { [REF_NAME]: "1" } },
      ]),
    });
  });

  test("read a layout as oras writes it, and take only the attachments of the chosen platform", async () => {
    const layout = `oci:${pathOf("oras")}`;
    const named = (root: Content, name: string) => ({ ...descriptorOf(root), annotations: { [REF_NAME]: name } });
    await meridian(`pull --referrers ${host}/signed:1 ${layout}`);
    const entries = [named(INDEX, "1"), named(COSIGN, COSIGN_TAG), CHILD, SBOM, SBOM_SIGNATURE];
    await writeFile(pathOf("oras/index.json"), index(entries).bytes);

    await meridian(`push --referrers ${layout}:1 ${host}/from-oras:1`);

    await expectSigned("from-oras");
    expect(await jsonOf(`push --referrers --platform amd64 ${layout}:1 ${host}/from-oras/amd64:1`)).toMatchObject({
      digest: CHILD.digest,
      referrers: { copied: 2 },
    });
  });

  test("say that the signatures of an index stay behind when they take one platform", async () => {
    const layout = `oci:${pathOf("one-platform")}`;
    const warning = "those of the index stay behind";

    expect(await errorsOf(`pull --referrers --platform amd64 ${host}/signed:1 ${layout}:amd64`)).toContain(warning);
    expect(await errorsOf(`pull --referrers ${host}/signed:1 ${layout}:all`)).toBe("");
    expect(await errorsOf(`push --referrers --platform amd64 ${layout}:all ${host}/one-platform:1`)).toContain(warning);
  });

  test("give up counting attachments at a registry that asks for long pauses", async () => {
    await using busy = await startScriptedServer(({ url }) => {
      if (url.pathname.endsWith("/manifests/1")) return { bytes: Buffer.from(index([]).bytes) };
      return url.pathname === "/v2/" ? { json: {} } : { status: 429, headers: { "Retry-After": "20" } };
    });

    expect(await type(["pull", `${busy.host}/app:1`, `oci:${pathOf("busy")}`])).toMatchObject({
      exitCode: 0,
      err: expect.stringContaining("no answer within 5 s"),
    });
  });

  test("do not replace cosign signatures that only the target has", async () => {
    const [layout, own] = [`oci:${pathOf("resigned")}`, image({ layers: [layer("site")] })];
    await meridian(`copy ${host}/signed:1 ${host}/site:1`);
    await node.client.pushManifest("site", COSIGN_TAG, own, [layer("site")]);
    await meridian(`pull --referrers ${host}/signed:1 ${layout}`);

    expect(await errorsOf(`push --referrers ${layout} ${host}/site:1`)).toContain("is kept");
    expect(await errorsOf(`pull --referrers ${host}/site:1 ${layout}`)).toContain("is kept");
    expect(await meridian(`digest ${host}/site:${COSIGN_TAG}`)).toBe(own.digest);
    await meridian(`push --referrers ${layout} ${host}/site/unchanged:1`);
    await expectSigned("site/unchanged");
  });

  test("fail with --referrers before the tag moves, and warn without, if a layout has lost an attachment", async () => {
    const line = `push oci:${pathOf("lost")} ${host}/lost:1`;
    await meridian(`pull --referrers ${host}/signed:1 oci:${pathOf("lost")}`);
    await rm(pathOf(`lost/blobs/${SBOM.digest.replace(":", "/")}`));

    await expect(meridian(`${line} --referrers`)).rejects.toThrow(SBOM.digest.slice("sha256:".length));
    expect((await node.client.getManifest("lost", "1")).status).toBe(404);
    expect(await type(line.split(" "))).toMatchObject({ exitCode: 0, err: expect.stringContaining("cannot tell") });
  });

  test("name oci-archive for the attachments that a Docker archive cannot hold", async () => {
    const line = `pull --platform amd64 ${host}/signed:1 docker-archive:${pathOf("docker.tar")}`;

    expect(await type([...line.split(" "), "--referrers"])).toMatchObject({
      exitCode: 2,
      err: expect.stringContaining("oci-archive:FILE"),
    });
    expect(existsSync(pathOf("docker.tar"))).toBe(false);
    expect(await errorsOf(line)).toContain("left behind: 1; --referrers with oci-archive:FILE copies them");
  });

  test("ask no upstream for the attachments that they only count", async () => {
    await using cache = await startScriptedServer(({ url }) => {
      if (url.pathname.endsWith("/manifests/1")) return { bytes: Buffer.from(index([]).bytes) };
      return url.pathname.includes("/referrers/") ? { json: { manifests: [] } } : { status: 404 };
    });
    const purposesOf = async (...flags: readonly string[]) => {
      const before = cache.received.length;
      await meridian([`pull ${cache.host}/app:1 oci:${pathOf("cached")}`, ...flags].join(" "));
      const lookups = cache.received.slice(before).filter(({ url }) => url.pathname.includes("sha256"));
      return new Set(lookups.map(({ headers }) => headers["meridian-purpose"]));
    };

    expect(await purposesOf()).toEqual(new Set(["inspect"]));
    expect(await purposesOf("--referrers")).toEqual(new Set(["read"]));
  });
});

describe("promote", () => {
  test("suggests a repository for a target that is only a tag", async () => {
    expect(await type(["promote", `${host}/signed:1`, "v2"], { environment: { MERIDIAN_SERVER: host } })).toMatchObject(
      {
        exitCode: 2,
        err: expect.stringContaining("write REPOSITORY:v2"),
      },
    );
  });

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

    expect(first.err).toMatch(
      /repository 2\/2 {2}teams\n.* mounted .*teams:1 {2}copied\nuntagged images.* left behind.*\n$/s,
    );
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
