/** Archives and layouts as other tools write them, pushed to and pulled from a real node. */
import { execFileSync } from "node:child_process";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { type } from "../../../support/clients/cli-session.ts";
import { digestAfter, meridian, startWorkspace } from "../../../support/clients/cli-workspace.ts";
import {
  type Content,
  content,
  descriptorOf,
  dockerImage,
  EMPTY,
  image,
  index,
  layer,
} from "../../../support/fixtures/oci-fixtures.ts";
import { tarOf } from "../../../support/fixtures/tar-archive.ts";
import { needs } from "../../../support/runner/requirements.ts";

const { node, host, pathOf } = await startWorkspace();
const LAYER = content(tarOf([{ name: "hello", bytes: "hello" }]), "application/vnd.oci.image.layer.v1.tar");

function imageFor(architecture: string, layers = [LAYER]) {
  const platform = { os: "linux", architecture };
  const rootfs = { type: "layers", diff_ids: layers.map(({ digest }) => digest) };
  const config = content(JSON.stringify({ ...platform, rootfs }), "application/vnd.oci.image.config.v1+json");
  const manifest = image({ config, layers, fields: { annotations: { architecture } } });
  return { config, manifest, entry: { ...descriptorOf(manifest), platform }, parts: [manifest, config] };
}

const [AMD, ARM, MIPS] = [imageFor("amd64"), imageFor("arm64"), imageFor("mips")];
const INDEX = index([AMD.entry, ARM.entry, MIPS.entry]);
const PARTS = [INDEX, ...AMD.parts, ...ARM.parts, ...MIPS.parts];
const nameOf = ({ digest }: Content): string => `blobs/${digest.replace(":", "/")}`;
const named = (root: Content, name: string) => ({
  ...descriptorOf(root),
  annotations: { "io.containerd.image.name": name },
});
const APP = named(INDEX, "docker.io/library/app:1");

/** As containerd exports it: everything in `index.json`, one platform in `manifest.json`. */
function exported(entries: Parameters<typeof index>[0], parts = PARTS): Buffer {
  const saved = [{ Config: nameOf(AMD.config), RepoTags: ["saved:1"], Layers: [nameOf(LAYER)] }];
  return tarOf([
    ...[LAYER, ...parts].map((part) => ({ name: nameOf(part), bytes: part.bytes })),
    { name: "index.json", bytes: index(entries).bytes },
    { name: "manifest.json", bytes: JSON.stringify(saved) },
  ]);
}

async function piped(input: Uint8Array, ...options: readonly string[]) {
  return await type(["push", "-q", "-", `${host}/piped:1`, ...options], { input });
}

describe("an archive with index.json", () => {
  const plain = exported([APP]);
  const frames = [plain.subarray(0, 999), plain.subarray(999)].map((part) => zstdCompressSync(part));

  test.each([
    ["plain", plain],
    ["gzip", gzipSync(plain)],
    ["zstd", Buffer.concat(frames)],
  ])("keeps all platforms and its digest: %s, however it is named", async (name, input) => {
    const path = pathOf(name);
    await writeFile(path, input);

    for (const source of [path, `docker-archive:${path}`, `oci-archive:${path}:app:1`, `${path}:saved:1`, "-"]) {
      expect(await digestAfter(`push ${source} ${host}/${name}:1`, { input })).toBe(INDEX.digest);
    }
  });

  test("needs no choice between the tags of one image, nor between platforms that it lists directly", async () => {
    expect((await piped(exported([APP, named(INDEX, "app:2")]))).out).toContain(INDEX.digest);
    expect((await piped(exported([AMD.entry, ARM.entry]))).out).toContain(index([AMD.entry, ARM.entry]).digest);
  });

  test("that holds one platform of its index gives that one, and says so", async () => {
    expect(await piped(exported([APP], [INDEX, ...AMD.parts, ARM.manifest]))).toEqual({
      exitCode: 0,
      out: `${host}/piped:1@${AMD.manifest.digest}\n`,
      err: expect.stringContaining("holds only linux/amd64;"),
    });
  });

  test("that holds some platforms of its index needs --platform", async () => {
    const archive = exported([APP], [INDEX, ...AMD.parts, ...ARM.parts]);

    expect(await piped(archive)).toMatchObject({ exitCode: 1, err: expect.stringContaining("--platform with one of") });
    expect((await piped(archive, "--platform", "arm64")).out).toContain(ARM.manifest.digest);
  });

  test("that is empty, or names layers that are not there, is read by its manifest.json", async () => {
    const wrong = image({ config: AMD.config, layers: [layer("absent")] });
    const out = `${host}/piped:1@${image({ config: AMD.config, layers: [LAYER] }).digest}\n`;

    expect(await piped(exported([]))).toEqual({ exitCode: 0, out, err: "" });
    expect(await piped(exported([wrong], [wrong, AMD.config]))).toMatchObject({
      out,
      err: expect.stringContaining("new digest"),
    });
  });

  test("of several images without names suggests a source that works", async () => {
    await writeFile(pathOf("two.tar"), exported([AMD.manifest, ARM.manifest]));
    const { err } = await type(["push", pathOf("two.tar"), `${host}/two:1`]);

    expect(await digestAfter(`push ${/as in (\S+)/.exec(err)?.[1]} ${host}/two:1`)).toBe(AMD.manifest.digest);
    expect(await digestAfter(`push ${pathOf("two.tar")}:@1 ${host}/two:1`)).toBe(ARM.manifest.digest);
  });

  test.each([
    ["cannot be decompressed", gzipSync(plain).subarray(0, 200)],
    ["compressed with xz", Buffer.from("fd377a585a000004", "hex")],
    ["not the archive of an image", Buffer.alloc(0)],
  ])("is refused as %j", async (why, input) => {
    expect(await piped(input)).toMatchObject({ exitCode: 1, err: expect.stringContaining(why) });
  });
});

describe("an archive without index.json", () => {
  test.each([
    ["a symbolic link", { name: "b/layer.tar", type: "2", link: "../a/layer.tar" }],
    ["a hard link", { name: "b/layer.tar", type: "1", link: "a/layer.tar" }],
    ["the same entry", { name: "a/layer.tar", bytes: LAYER.bytes }],
  ])("may repeat a layer as %s", async (_, again) => {
    const { config } = imageFor("amd64", [LAYER, LAYER]);
    const saved = [{ Config: config.digest, RepoTags: null, Layers: ["a/layer.tar", again.name] }];
    const archive = tarOf([
      { name: "a/layer.tar", bytes: LAYER.bytes },
      again,
      { name: config.digest, bytes: config.bytes },
      { name: "manifest.json", bytes: JSON.stringify(saved) },
    ]);

    expect((await piped(archive)).out).toContain(image({ config, layers: [LAYER, LAYER] }).digest);
  });

  test("may be a chain of layer folders, as before Docker 1.10", async () => {
    const top = content(tarOf([{ name: "top" }]), LAYER.mediaType);
    const fields = { architecture: "amd64", os: "linux", config: { Cmd: ["/top"] } };
    const rootfs = { type: "layers", diff_ids: [LAYER.digest, top.digest] };
    const config = content(JSON.stringify({ ...fields, rootfs }), AMD.config.mediaType);
    const archive = tarOf([
      { name: "b/json", bytes: JSON.stringify({ id: "b", parent: "a", ...fields }) },
      { name: "b/layer.tar", bytes: top.bytes },
      { name: "a/json", bytes: '{"id":"a"}' },
      { name: "a/layer.tar", bytes: LAYER.bytes },
      { name: "repositories", bytes: '{"app":{"1":"b","latest":"b"}}' },
    ]);

    expect((await piped(archive)).out).toContain(image({ config, layers: [LAYER, top] }).digest);
  });
});

describe("pull", () => {
  const foreign = { ...descriptorOf(LAYER), urls: ["https://layers.invalid/hello"] };

  test.each([
    ["docker", dockerImage({ config: AMD.config, layers: [LAYER] })],
    ["artifact", image({ layers: [LAYER] })],
    ["foreign", image({ config: AMD.config, layers: [foreign] })],
    ["sha512", content(AMD.manifest.bytes, AMD.manifest.mediaType, "sha512")],
  ])("writes what push reads, whole and with the same digest: %s", async (repo, manifest) => {
    await node.client.pushManifest(repo, manifest.digest, manifest, [AMD.config, EMPTY, LAYER]);

    for (const kind of ["oci", "oci-archive", "docker-archive"]) {
      const written = await meridian(`pull ${host}/${repo}@${manifest.digest} ${kind}:${pathOf(`${repo}-${kind}`)}`);
      await meridian(`push ${written} ${host}/${repo}/${kind}:1`);

      expect(await meridian(`digest ${host}/${repo}/${kind}:1`)).toBe(manifest.digest);
      expect((await node.client.getBlob(`${repo}/${kind}`, LAYER.digest)).status).toBe(200);
    }
  });

  test("loses no entry when several fill one new layout at once", async () => {
    await meridian(`push sample:hello ${host}/hello:1`);
    const tags = ["a", "b", "c", "d", "e", "f", "g", "h"];

    await Promise.all(tags.map(async (tag) => await meridian(`pull ${host}/hello:1 oci:${pathOf("shared")}:${tag}`)));

    expect((await readFile(pathOf("shared/index.json"), "utf8")).match(/(?<=ref\.name":")\w/g)?.toSorted()).toEqual(
      tags,
    );
    expect(await readdir(pathOf("shared"))).toEqual(["blobs", "index.json", "oci-layout"]);
  });

  test("refuses a single image that is not for --platform, and warns of one that is not for this machine", async () => {
    await node.client.pushManifest("mips", "1", MIPS.manifest, [MIPS.config, LAYER]);
    const words = ["pull", "-q", `${host}/mips:1`, `docker-archive:${pathOf("mips.tar")}`];

    expect(await type([...words, "--platform", "linux/amd64"])).toMatchObject({
      exitCode: 3,
      err: expect.stringContaining("linux/mips"),
    });
    expect(await type(words)).toMatchObject({
      exitCode: 0,
      err: expect.stringContaining("warning: the image is for linux/mips"),
    });
  });

  test.each(["oci-archive", "docker-archive"])(
    "writes an %s that skopeo reads, and push reads skopeo's",
    needs("skopeo"),
    async (kind) => {
      const [ours, theirs] = [`${kind}:${pathOf(`our-${kind}`)}`, `${kind}:${pathOf(`their-${kind}`)}:app:1`];
      await meridian(`push sample:hello ${host}/hello:1`);
      const digest = await digestAfter(`pull ${host}/hello:1 ${ours}`);

      execFileSync("skopeo", ["--insecure-policy", "copy", "--all", "--preserve-digests", ours, theirs]);

      expect(await digestAfter(`push ${theirs} ${host}/skopeo:1`)).toBe(digest);
    },
  );
});
