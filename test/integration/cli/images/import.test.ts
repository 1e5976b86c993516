/** What `import` and `copy --all-tags` must not reorder, and must not leave out in silence. */
import { describe, expect, test } from "vitest";
import { type } from "../../../support/clients/cli-session.ts";
import { meridian, startWorkspace } from "../../../support/clients/cli-workspace.ts";
import {
  config,
  content,
  descriptorOf,
  EMPTY,
  image,
  index,
  layer,
  manifest,
} from "../../../support/fixtures/oci-fixtures.ts";
import { type Scripted, startScriptedServer } from "../../../support/servers/scripted-server.ts";

const { node, host, pathOf } = await startWorkspace();

async function pushBuilt(repo: string, tag: string, year: number): Promise<void> {
  const built = content(JSON.stringify({ created: `${year}-01-01T00:00:00Z`, tag }), config("").mediaType);
  const child = image({ config: built });
  await node.client.pushManifest(repo, child.digest, child, [built]);
  await node.client.pushManifest(repo, tag, index([child]));
}

async function expectAges(repo: string, oldestFirst: readonly string[]): Promise<void> {
  const plan = await meridian(`retention plan - --server ${host} --format json`, {
    input: `retention: [{match: ${repo}, keepLast: 0}]`,
  });
  expect(JSON.parse(plan)).toMatchObject({ deletes: oldestFirst.toReversed().map((tag) => ({ tag })) });
}

describe("retention sees copied tags in their order", () => {
  test.each([
    ["dated", { f3a: 2021, "9bc": 2022, a07: 2023 }],
    ["reproducible", { "v1.9": 1970, "v1.10-rc.2": 1970, "v1.10": 1970, "v1.10.1": 1970, latest: 1970 }],
    ["mixed", { "v1.8": 2023, "v1.9": 2023, "v1.10": 1980 }],
  ])("for %s builds", async (repo, years) => {
    for (const [tag, year] of Object.entries(years)) await pushBuilt(repo, tag, year);

    await meridian(`copy --all-tags ${host}/${repo} ${host}/new/${repo}`);

    await expectAges(`new/${repo}`, Object.keys(years));
  });

  test("when a second import brings an old one, and a third writes nothing", async () => {
    const line = `import ${host}/twice ${host}/new/twice`;
    await pushBuilt("twice", "v2", 2022);
    await meridian(line);
    await pushBuilt("twice", "v1", 2021);
    await meridian(line);
    const history = await meridian(`history ${host}/new/twice:v2 --format json`);
    await meridian(line);

    await expectAges("new/twice", ["v1", "v2"]);
    expect(await meridian(`history ${host}/new/twice:v2 --format json`)).toBe(history);
  });
});

describe("retention keeps a client's builds", () => {
  async function expectExpired(repo: string, keep: string, tags: readonly string[]): Promise<void> {
    const input = `retention: [{ match: ${repo}, ${keep} }]`;
    const plan = await meridian(`retention plan - --server ${host} --format json`, { input });
    expect(JSON.parse(plan)).toMatchObject({ deletes: tags.map((tag) => ({ tag })) });
  }

  test.each(["keepLast", "keepImages"])("under %s, after an import of builds without dates", async (key) => {
    const repo = key.toLowerCase();
    for (const tag of ["1b9", "8d0", "c41"]) await pushBuilt(repo, tag, 1970);
    for (const tag of ["3f9", "a7d", "5e8"]) await pushBuilt(`new/${repo}`, tag, 1970);

    expect(await type(["import", "-q", `${host}/${repo}`, `${host}/new/${repo}`])).toMatchObject({
      exitCode: 0,
      err: "",
    });

    await expectExpired(`new/${repo}`, `${key}: 2`, ["1b9", "3f9"]);
  });

  test("when an import finds older tags without its mark, as an earlier copy has left them", async () => {
    for (const tag of ["v1", "v2"]) await pushBuilt("unmarked", tag, 1970);
    for (const tag of ["v2", "3f9"]) await pushBuilt("new/unmarked", tag, 1970);

    await meridian(`import ${host}/unmarked ${host}/new/unmarked`);

    await expectExpired("new/unmarked", "keepLast: 1", ["v2"]);
  });
});

describe("import from a registry", () => {
  const hundred = Array.from({ length: 100 }, (_, at) => `other/${at}`);
  const linked = { json: { name: "app", tags: [] }, headers: { link: '</second>; rel="next"' } };
  const unknown = { status: 404, json: { errors: [{ code: "NAME_UNKNOWN", message: "unknown" }] } };
  const [catalog, tags] = ["/v2/_catalog", "/v2/app/tags/list"];

  test.each<[string, Record<string, Scripted>, number, string]>([
    ["whose second page is missing", { [tags]: linked, "/second": unknown }, 1, "breaks off"],
    [
      "whose second page is another's",
      { [tags]: linked, "/second": { json: { name: "web", tags: [] } } },
      1,
      "another repository",
    ],
    ["behind a proxy that hides tag lists", {}, 3, "could not be copied"],
    ["with a repository that it does not know", { [tags]: unknown }, 0, "app has no tags"],
    [
      "that shortens pages and sends no Link",
      {
        [catalog]: { json: { repositories: hundred } },
        [`${catalog}other/99`]: { json: { repositories: ["app"] } },
        [tags]: unknown,
      },
      0,
      "app has no tags",
    ],
    [
      "with two repositories for one name",
      { [catalog]: { json: { repositories: ["app", "app/app"] } }, [tags]: unknown },
      5,
      "would both become",
    ],
  ])("%s says what it left out", async (_, answers, exitCode, said) => {
    const pages: Record<string, Scripted> = { "/v2/": {}, [catalog]: { json: { repositories: ["app"] } }, ...answers };
    await using old = await startScriptedServer(
      ({ url }) => pages[url.pathname + (url.searchParams.get("last") ?? "")] ?? { status: 404 },
    );

    expect(await type(["import", "-q", `${old.host}/app`, host])).toMatchObject({
      exitCode,
      err: expect.stringContaining(said),
    });
  });
});

test("import keeps an index that is only tagged like a list of referrers, and tells of foreign layers", async () => {
  const child = image({ layers: [{ ...descriptorOf(layer("foreign")), urls: ["https://layers.invalid/1"] }] });
  const mirrored = index([child]);
  const tag = mirrored.digest.replace(":", "-");
  await node.client.pushManifest("mirror", child.digest, child, [EMPTY]);
  await node.client.pushManifest("mirror", tag, mirrored);

  const { err } = await type(["import", "-q", `${host}/mirror`, `${host}/new/mirror`]);

  expect(await meridian(`digest ${host}/new/mirror:${tag}`)).toBe(mirrored.digest);
  expect(err).toContain("does not hold");
});

test("entries of unknown types stay manifests or blobs, through a copy and through a layout", async () => {
  const mediaType = "application/x.model+json";
  const [weights, cache] = [layer("weights"), content('{"layers":[]}', "application/x.cache+json")];
  const model = manifest({ mediaType, blobs: [descriptorOf(weights)] }, mediaType);
  await node.client.pushManifest("odd", model.digest, model, [weights, cache]);
  await node.client.pushManifest("odd", "1", index([model, cache]));

  await meridian(`copy ${host}/odd:1 ${host}/copied:1`);
  await meridian(`pull ${host}/copied:1 oci:${pathOf("odd")}`);
  await meridian(`push oci:${pathOf("odd")} ${host}/pushed:1`);

  expect((await node.client.getManifest("pushed", model.digest)).status).toBe(200);
  for (const { digest } of [weights, cache]) expect((await node.client.getBlob("pushed", digest)).status).toBe(200);
});
