/** Every name that can be pushed means the same repository in each route and command. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { linkTo, linkToDeleted, parseRoute } from "../../../nodes/console/state/route.ts";
import { type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { type Content, EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { ADMIN_PASSWORD, type SecuredNode, startSecuredNode } from "../accounts/secured-node.ts";

const WORDS = "tags manifests blobs uploads referrers history list images untagged deleted delete undelete api v2";
const NAMES = [
  ...WORDS.split(" "),
  ..."a/tags/b a/tags/list a/tags/v1/history a/blobs/uploads a/manifests/v1 a/images a/deletes api/v1/catalog".split(
    " ",
  ),
  ..."repositories repositories/x login constructor 0 1e3 true sha256 oci localhost a.b".split(" "),
  // Each would be `x` without what looks like a host.
  ..."x localhost/x a.b/x 127.0.0.1/x docker.io/x localhost/localhost/x a.b/c.d/x".split(" "),
  `${"a/".repeat(127)}a`,
];
/** Commands take the routes above, so one name of each kind is enough for them. */
const TYPED_NAMES = [
  "tags",
  "a/blobs/uploads",
  "a/tags/v1/history",
  "localhost",
  "localhost/x",
  "a.b/x",
  "docker.io/x",
];

const stack = new AsyncDisposableStack();
let node: SecuredNode;
let environment: Record<string, string>;

const imageOf = (name: string, note = ""): Content => image({ layers: [], fields: { annotations: { name, note } } });
const ask = async (path: string): Promise<unknown> => jsonOf(await node.admin.api("GET", path));
const post = async (path: string, json: object): Promise<unknown> => jsonOf(await node.admin.api("POST", path, json));

beforeAll(async () => {
  node = stack.use(await startSecuredNode());
  environment = { DOCKER_CONFIG: node.folder };
  await type(["login", node.registry, "-u", "admin", "--password-stdin"], { environment, input: ADMIN_PASSWORD });
  for (const name of NAMES) {
    await node.admin.pushManifest(name, "v1", imageOf(name, "earlier"), [EMPTY]);
    await node.admin.pushManifest(name, "v1", imageOf(name));
  }
});
afterAll(async () => await stack.disposeAsync());

describe.for(NAMES)("the repository %s", (name) => {
  const { digest } = imageOf(name);
  const earlier = imageOf(name, "earlier").digest;

  test("is found by the routes that have it in their path", async () => {
    const below = async (path: string): Promise<unknown> => await ask(`repositories/${name}/${path}`);

    expect((await node.admin.getManifest(name, "v1")).headers["docker-content-digest"]).toBe(digest);
    expect(jsonOf(await node.admin.get(`/v2/${name}/tags/list`))).toEqual({ name, tags: ["v1"] });
    expect(await below("tags")).toMatchObject({ name, tags: [{ digest }] });
    expect(await below("images")).toMatchObject({ images: [{ digest }] });
    expect(await below("untagged")).toMatchObject({ images: [{ digest: earlier }] });
    expect(await below("deleted")).toEqual({ name, images: [], mayUndelete: true, mayUndeleteAll: true });
    expect(await below("tags/v1/history")).toMatchObject({ name, moves: [{ to: digest }, { to: earlier }] });
    expect(await below(`manifests/${digest}/uses`)).toEqual({ tags: ["v1"], indexes: [] });
    expect(await ask(`catalog?prefix=${name}&n=1`)).toMatchObject({ entries: [{ name }] });
  });

  test("is found by the routes that take an image, with or without a host in front", async () => {
    for (const host of ["", `${node.registry}/`]) {
      const named = `${host}${name}:v1`;

      expect(await ask(`image?image=${named}`)).toMatchObject({ digest });
      expect(await ask(`scan?image=${named}`)).toMatchObject({ digest });
      expect(await ask(`replication?image=${named}`)).toMatchObject({ digest });
      expect(await post("policies/test", { image: named })).toMatchObject({ image: `${name}:v1` });
    }
  });

  test("has its pages in the console", () => {
    const pageOf = (link = "") => parseRoute(link.slice(1));

    expect(pageOf(linkTo(name))).toEqual({ page: "repository", name });
    expect(pageOf(linkToDeleted(name))).toEqual({ page: "deleted", name });
    expect(pageOf(linkTo(`${name}:_deleted`))).toMatchObject({ page: "image", name, tag: "_deleted" });
  });
});

test.for(TYPED_NAMES)("the repository %s is found by the commands", async (name) => {
  const [digest, earlier] = [imageOf(name).digest, imageOf(name, "earlier").digest];
  const run = async (command: string, suffix = ""): Promise<string> => {
    const { out, err } = await type([...command.split(" "), `${node.registry}/${name}${suffix}`, "--format", "json"], {
      environment,
    });
    return out === "" ? err : out;
  };

  for (const command of ["digest", "inspect", "history", "replication", "wait", "scan"]) {
    expect(await run(command, ":v1"), command).toContain(digest);
  }
  expect(await run("policy test", ":v1")).toContain(`"${name}:v1"`);
  expect(await run("rollback", ":v1")).toContain(earlier);
  expect(await run("rm", ":v1")).toContain(`${node.registry}/${name}:v1`);
  expect(await run("undelete", ":v1")).toContain(earlier);
  expect(await run(`rollback --to ${digest}`, ":v1")).toContain(digest);
});

test("a first part that names no repository here is a host, and so is the host of the request", async () => {
  const ofX = { digest: imageOf("x").digest };

  expect(await ask("image?image=registry.example.com/x:v1")).toMatchObject(ofX);
  expect(jsonOf(await node.admin.get("/api/v1/image?image=a.b/x:v1", { Host: "a.b" }))).toMatchObject(ofX);
});

test("no answer shows whether a repository exists that the caller may not pull", async () => {
  const reader = await node.robot("reader", "pull x");
  const answers = ["a.b", "no.such"].map(async (first) => jsonOf(await reader.api("GET", `image?image=${first}/x:v1`)));

  expect(await Promise.all(answers)).toMatchObject([{ digest: imageOf("x").digest }, { digest: imageOf("x").digest }]);
});
