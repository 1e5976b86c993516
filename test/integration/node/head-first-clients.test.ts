/** Real clients that send HEAD for a manifest, and no PUT if it is there. */
import { execFile } from "node:child_process";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { startContainerd } from "../../support/clients/container-runtimes.ts";
import { expectStatus, jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { config, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { AccountClient, ADMIN_PASSWORD, basic } from "../accounts/secured-node.ts";

const BLOBS = [config("app"), layer("app")] as const;
const IMAGE = image({ config: BLOBS[0], layers: [BLOBS[1]] });
const INDEX = index([IMAGE]);
const LOGIN = basic("admin", ADMIN_PASSWORD);
const UNMET = "write concern not met";

type Registry = ConfiguredNode & { readonly admin: AccountClient };

/** Names are without the registry. */
type Client = {
  readonly push: (source: string, target: string) => Promise<unknown>;
  readonly pull: (name: string) => Promise<unknown>;
};

describe.for(["with", "without"])("%s accounts", (accounts) => {
  const cleanup = new AsyncDisposableStack();
  let folder: string;
  /** `ci` is a node alone. `prod` has lost the second region, which its write concern needs. */
  let ci: Registry;
  let prod: Registry;
  const at = (name: string): string => `${(name.startsWith("prod/") ? prod : ci).registry}/${name}`;

  async function start(name: string): Promise<Registry> {
    const auth = accounts === "with" ? { auth: { adminPasswordFile: join(folder, "password") } } : {};
    const node = cleanup.use(await startConfiguredNode({ data: join(folder, name), ...auth }));
    return { ...node, admin: cleanup.adopt(new AccountClient(node.client.port, LOGIN), (client) => client.close()) };
  }

  async function apply({ admin }: Registry, text: string): Promise<void> {
    await eventually(async () => (await admin.api("PUT", "policies", { text })).status === 200, 30_000);
  }

  beforeAll(async () => {
    folder = cleanup.use(await mkdtempDisposable(join(tmpdir(), "meridian-"))).path;
    await writeFile(join(folder, "password"), ADMIN_PASSWORD);
    [ci, prod] = [await start("ci"), await start("prod")];
    const auths = Object.fromEntries(
      [ci, prod].map(({ registry }) => [registry, { auth: LOGIN.slice("Basic ".length) }]),
    );
    await writeFile(join(folder, "config.json"), JSON.stringify(accounts === "with" ? { auths } : {}));

    await using _ = await startConfiguredNode({
      data: join(folder, "us"),
      node: "us-1",
      region: "us",
      join: [prod.peer],
    });
    await apply(prod, 'replication: [{ match: "**", writeConcern: { regions: 2, timeout: 100ms, onTimeout: fail } }]');
    await apply(ci, 'retention: [{ match: "ci/**", keepLast: 2 }]');
    await ci.admin.pushManifest("built", "image", IMAGE, BLOBS);
    await ci.admin.pushManifest("built", "index", INDEX, []);
  });
  afterAll(async () => await cleanup.disposeAsync());

  /** Stores what a push leaves that has missed its write concern. */
  async function failFirstPush(repo: string): Promise<void> {
    for (const { bytes } of BLOBS) await prod.admin.pushBlob(repo, bytes);
    expectStatus(await prod.admin.putManifest(repo, "image", IMAGE), 503);
  }

  async function tagsAfterRetention({ push }: Client, repo: string): Promise<unknown> {
    for (const tag of ["old", "a", "b", "a", "c"]) await push("built:image", `${repo}:${tag}`);
    expectStatus(await ci.admin.api("POST", "gc/run"), 200);
    return jsonOf(await ci.admin.get(`/v2/${repo}/tags/list`));
  }

  describe("containerd", needs("containerd", "root"), () => {
    let client: Client;

    beforeAll(async () => {
      const { ctr } = cleanup.use(await startContainerd(folder));
      const options = ["--plain-http", ...(accounts === "with" ? [`--user=admin:${ADMIN_PASSWORD}`] : [])];
      client = {
        push: async (source, target) => await ctr("images", "push", ...options, at(target), at(source)),
        pull: async (name) => await ctr("content", "fetch", ...options, at(name)),
      };
      for (const name of ["built:image", "built:index"]) await client.pull(name);
    });

    test("fails at each push while the write concern is unmet, and pulls the image", async () => {
      await expect(client.push("built:image", "prod/ctr:v1")).rejects.toThrow("503");

      await Promise.all([
        expect(client.push("built:image", "prod/ctr:v1")).rejects.toThrow("503"),
        expect(client.push("built:image", `prod/ctr@${IMAGE.digest}`)).rejects.toThrow("503"),
        expect(client.push("built:index", "prod/ctr:all")).rejects.toThrow("503"),
      ]);
      expect(await client.pull("prod/ctr:v1")).toContain(IMAGE.digest);
    });

    test("keeps an unchanged image by pushing it again", async () => {
      expect(await tagsAfterRetention(client, "ci/ctr")).toEqual({ name: "ci/ctr", tags: ["a", "c"] });
    });
  });

  describe("crane", needs("crane"), () => {
    const crane = async (...words: readonly string[]): Promise<string> => {
      const env = { PATH: process.env["PATH"], HOME: folder, DOCKER_CONFIG: folder };
      return (await promisify(execFile)("crane", words, { env })).stdout;
    };
    const client: Client = {
      push: async (source, target) => await crane("copy", at(source), at(target)),
      pull: async (name) => await crane("pull", at(name), join(folder, "pulled.tar")),
    };

    test("fails at a second push while the write concern is unmet, and pulls the image", async () => {
      await failFirstPush("prod/crane");

      await Promise.all([
        expect(client.push("built:image", "prod/crane:image")).rejects.toThrow(accounts === "with" ? UNMET : "503"),
        expect(client.push("built:image", `prod/crane@${IMAGE.digest}`)).rejects.toThrow(UNMET),
      ]);
      await client.pull("prod/crane:image");
      expect(await crane("digest", at("prod/crane:image"))).toBe(`${IMAGE.digest}\n`);
    });

    test("keeps an unchanged image by pushing it again", async () => {
      const tags = accounts === "with" ? ["a", "c"] : ["a", "b", "c"];

      expect(await tagsAfterRetention(client, "ci/crane")).toEqual({ name: "ci/crane", tags });
    });
  });

  test("meridian copy --all-tags pushes a tag again whose write concern is unmet", async () => {
    await ci.admin.pushManifest("single", "image", IMAGE, BLOBS);
    await failFirstPush("prod/copy");
    const version = async () => (await prod.admin.getManifest("prod/copy", "image")).headers["meridian-version"];
    const [before, patience] = [await version(), new AbortController()];

    const words = ["copy", "--all-tags", at("single"), at("prod/copy")];
    const copying = type(words, { environment: { DOCKER_CONFIG: folder }, signal: patience.signal });
    // It would repeat the push for half a minute.
    await eventually(async () => (await version()) !== before).finally(() => patience.abort());

    expect((await copying).exitCode).not.toBe(0);
  });

  test("a HEAD is a pusher's by its token's scope or by its client, and every other one finds the image", async () => {
    await failFirstPush("prod/head");
    const [resolving, pushing] = [
      "application/vnd.docker.distribution.manifest.v2+json, application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json, */*",
      `${IMAGE.mediaType}, */*`,
    ];
    const statusOf = async (actions: string, agent: string, Accept: string, reference = "image"): Promise<number> => {
      const token = accounts === "with" ? await prod.admin.token(`repository:prod/head:${actions}`) : "";
      const headers = { "User-Agent": agent, Accept, ...(token === "" ? {} : { Authorization: `Bearer ${token}` }) };
      return (await prod.admin.head(`/v2/prod/head/manifests/${reference}`, headers)).status;
    };

    expect({
      buildkitPush: await statusOf("pull,push", "buildkit/v0.25", pushing),
      buildxResolve: await statusOf("pull,push", "buildx/v0.30", resolving),
      orasExists: await statusOf("pull,push", "oras/1.3.0", IMAGE.mediaType, IMAGE.digest),
      orasResolve: await statusOf("pull,push", "oras/1.3.0", IMAGE.mediaType),
      scriptPull: await statusOf("pull", "curl/8", "*/*"),
      scriptPush: await statusOf("pull,push", "curl/8", "*/*"),
    }).toEqual({
      buildkitPush: 404,
      buildxResolve: 200,
      orasExists: 404,
      orasResolve: 200,
      scriptPull: 200,
      scriptPush: accounts === "with" ? 503 : 200,
    });
  });
});
