/** Real clients push what the registry has already: while all is well, while a member is down, and after it has lost its disk. */
import { execFile } from "node:child_process";
import { mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { startContainerd } from "../../support/clients/container-runtimes.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { config, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { keepCosignOffline } from "../../support/security/offline-cosign.ts";
import { Signer } from "../../support/security/signer.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { AccountClient, ADMIN_PASSWORD, basic } from "../accounts/secured-node.ts";

const LOGIN = basic("admin", ADMIN_PASSWORD);
/** Their images are unsigned, so under the rule crane is challenged for a token that may push. */
const RULES = ["open", "gated"];
const POLICY = JSON.stringify({
  replication: [{ match: "**", minRegions: 1 }],
  immutable: [{ match: "**", tags: "v*" }],
  security: [{ match: "gated/**", signedBy: [new Signer().publicKey] }],
});
const KEPT = RULES.map((rule) => `${rule}/kept`);
const LOST = [...RULES.map((rule) => `${rule}/crane`), "open/ctr", "open/skopeo", "open/copy"];

type Registry = ConfiguredNode & { readonly admin: AccountClient };

/** Each repository has an index of its own, so that none repairs another. */
function contentOf(repo: string) {
  const blobs = [config(repo), layer(repo, 20_000)] as const;
  const child = image({ config: blobs[0], layers: [blobs[1]] });
  return { blobs, child, all: index([child]) };
}

async function store({ admin }: Registry, repo: string): Promise<void> {
  const { blobs, child, all } = contentOf(repo);
  await admin.pushManifest(repo, child.digest, child, blobs);
  await admin.pushManifest(repo, "v1", all, []);
}

describe.for(["with", "without"])("%s accounts", (accounts) => {
  const cleanup = new AsyncDisposableStack();
  let folder: string;
  /** `ci` is a registry of its own, with the originals. Clients talk to `eu`, and `us` has the only copies. */
  let ci: Registry;
  let eu: Registry;
  let us: Registry;

  async function start(data: string, keys = {}): Promise<Registry> {
    const auth = accounts === "with" ? { auth: { adminPasswordFile: join(folder, "password") } } : {};
    const node = cleanup.use(await startConfiguredNode({ data: join(folder, data), ...auth, ...keys }));
    const admin = cleanup.adopt(new AccountClient(node.client.port, LOGIN), (client) => client.close());
    await eventually(async () => (await admin.get("/v2/_catalog")).status === 200, 30_000);
    return { ...node, admin };
  }

  async function run(program: string, ...words: readonly string[]): Promise<string> {
    return await runWith(folder, program, ...words);
  }

  async function runWith(logins: string, program: string, ...words: readonly string[]): Promise<string> {
    const { PATH, TUF_MIRROR, HTTPS_PROXY } = process.env;
    const env = { PATH, TUF_MIRROR, HTTPS_PROXY, HOME: folder, DOCKER_CONFIG: logins, COSIGN_PASSWORD: "" };
    return (await promisify(execFile)(program, words, { env, cwd: folder })).stdout;
  }

  const both = (name: string): readonly [string, string] => [`${ci.registry}/${name}`, `${eu.registry}/${name}`];
  const hasBlobs = async (repo: string) =>
    await Array.fromAsync(
      contentOf(repo).blobs,
      async ({ digest }) => (await eu.admin.head(`/v2/${repo}/blobs/${digest}`)).status === 200,
    );

  beforeAll(async () => {
    folder = cleanup.use(await mkdtempDisposable(join(tmpdir(), "meridian-"))).path;
    await writeFile(join(folder, "password"), ADMIN_PASSWORD);
    [ci, eu] = [await start("ci"), await start("eu")];
    const auths = Object.fromEntries(
      [ci, eu].map(({ registry }) => [registry, { auth: LOGIN.slice("Basic ".length) }]),
    );
    await writeFile(join(folder, "config.json"), JSON.stringify({ auths: accounts === "with" ? auths : {} }));
    us = await start("us", { node: "us-1", region: "us", join: [eu.peer] });
    await eventually(async () => (await us.admin.api("PUT", "policies", { text: POLICY })).status === 200, 30_000);

    const repos = [...LOST, ...KEPT];
    await Promise.all([...repos, "other"].map(async (repo) => await store(ci, repo)));
    await Promise.all(repos.map(async (repo) => await store(us, repo)));
    for (const repo of KEPT) await us.admin.pushManifest(repo, "stable", contentOf(repo).all, []);
    await eventually(async () => (await eu.admin.get("/v2/gated/kept/tags/list")).body.includes("stable"));
  });
  afterAll(async () => await cleanup.disposeAsync());

  if (accounts === "with") {
    describe("crane with a token for push", needs("crane"), () => {
      test("sends an unchanged image if it has asked for the token itself", async () => {
        const history = async () => jsonOf(await eu.admin.api("GET", "repositories/open/kept/tags/v1/history"));
        expect(await history()).toMatchObject({ moves: [{ node: "us-1" }] });

        await run("crane", "copy", ...both("open/kept:v1"));

        expect(await history()).toMatchObject({ moves: [{ node: "eu-1" }, { node: "us-1" }] });
      });

      test("does not clobber a tag if it was given the token", async () => {
        const { token } = JSON.parse(String((await eu.admin.get("/token?scope=repository:open/kept:pull,push")).body));
        const logins = join(folder, "given");
        const auths = {
          [ci.registry]: { auth: LOGIN.slice("Basic ".length) },
          [eu.registry]: { registrytoken: token },
        };
        await mkdir(logins);
        await writeFile(join(logins, "config.json"), JSON.stringify({ auths }));
        const names = [`${ci.registry}/other:v1`, `${eu.registry}/open/kept:stable`];

        await expect(runWith(logins, "crane", "copy", "--no-clobber", ...names)).rejects.toThrow("refusing to clobber");
      });

      test("can give it to cosign, which still finds the image that it signs", needs("cosign"), async () => {
        await keepCosignOffline();
        const { token } = JSON.parse(await run("crane", "auth", "token", "--push", `${ci.registry}/other`));
        await run("cosign", "generate-key-pair");
        const options = ["--yes", "--key=cosign.key", "--use-signing-config=false", "--tlog-upload=false"];
        const { digest } = contentOf("other").all;

        await run("cosign", "sign", ...options, `--registry-token=${token}`, `${ci.registry}/other@${digest}`);

        expect(jsonOf(await ci.admin.get(`/v2/other/referrers/${digest}`))).toMatchObject({ manifests: [{}] });
      });
    });
  }

  describe.for(["up", "down"])("while the node with the layers is %s, crane", needs("crane"), (state) => {
    beforeAll(async () => {
      if (state === "down") await us.stop();
    });

    test.for(RULES)("tells the digest of a tag in the %s repository, and does not clobber it", async (rule) => {
      const [other, tag] = [`${ci.registry}/other:v1`, `${eu.registry}/${rule}/kept:stable`];

      await expect(run("crane", "copy", "--no-clobber", other, tag)).rejects.toThrow(
        "refusing to clobber existing tag",
      );

      expect(await run("crane", "digest", tag)).toBe(`${contentOf(`${rule}/kept`).all.digest}\n`);
    });

    test.for(RULES)("pushes an immutable tag of the %s repository again, and cannot move it", async (rule) => {
      const [source, tag] = both(`${rule}/kept:v1`);

      await run("crane", "copy", source, tag);

      await expect(run("crane", "copy", `${ci.registry}/other:v1`, tag)).rejects.toThrow("immutable");
    });
  });

  describe("after that node has lost its disk, an index is whole again once it is pushed by", () => {
    async function repairs(repo: string, push: (source: string, target: string) => Promise<unknown>): Promise<void> {
      await expect
        .poll(async () => jsonOf(await eu.admin.api("GET", "cluster")), { timeout: 30_000 })
        .toMatchObject({ members: [{ node: "eu-1" }, { node: "us-1", reachability: "reachable" }] });
      expect(await hasBlobs(repo)).toEqual([false, false]);
      await push(...both(`${repo}:v1`));
      expect(await hasBlobs(repo)).toEqual([true, true]);
    }

    beforeAll(async () => {
      await us.stop();
      us = await start("new disk", { node: "us-1", region: "us", join: [eu.peer] });
    });

    test.for(RULES)("crane, to the %s repository", needs("crane"), async (rule) => {
      await repairs(`${rule}/crane`, async (...names) => await run("crane", "copy", ...names));
    });

    test("skopeo", needs("skopeo"), async () => {
      const options = [
        "--src-tls-verify=false",
        "--dest-tls-verify=false",
        `--authfile=${join(folder, "config.json")}`,
      ];

      await repairs("open/skopeo", async (...names) => {
        const references = names.map((name) => `docker://${name}`);
        await run("skopeo", "--insecure-policy", "copy", "--all", "--preserve-digests", ...options, ...references);
      });
    });

    test("containerd", needs("containerd", "root"), async () => {
      await using containerd = await startContainerd(folder);
      const options = ["--plain-http", ...(accounts === "with" ? [`--user=admin:${ADMIN_PASSWORD}`] : [])];

      await repairs("open/ctr", async (source, target) => {
        await containerd.ctr("content", "fetch", ...options, source);
        await containerd.ctr("images", "push", ...options, target, source);
      });
    });

    test("meridian copy --all-tags", async () => {
      await repairs("open/copy", async () => {
        await type(["copy", "--all-tags", ...both("open/copy")], { environment: { DOCKER_CONFIG: folder } });
      });
    });
  });
});
