/** Upgrades real processes of earlier releases. It takes them from the git history, which a shallow clone lacks. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdir, readdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { LabAccess } from "../../nodes/cli/lab/lab-access.ts";
import { VERSION } from "../../shared/version.ts";
import { type } from "../support/clients/cli-session.ts";
import { PROJECT, run } from "../support/deploy/programs.ts";
import { eventually } from "../support/eventually.ts";
import { reservedPort } from "../support/reserved-port.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

/** `newKey` is a part of the policy that the release cannot read. A release that `caches` is given an upstream. */
const RELEASES = [
  {
    commit: "4976a135",
    version: "0.1.0",
    protocol: 2,
    caches: false,
    newKey: { upstreams: [{ prefix: "hub", url: `http://127.0.0.1:${await reservedPort()}` }] },
  },
  {
    commit: "9bd62fee",
    version: "0.2.0",
    protocol: 3,
    caches: true,
    newKey: { retention: [{ match: "ci/**", keepImages: 3 }] },
  },
];
const POLICY = {
  replication: [
    { match: "team/**", regions: { "*": "eager" }, writeConcern: { regions: 2, timeout: "60s" } },
    { match: "eu-only/**", regions: { eu: "eager", "*": "never" } },
  ],
  immutable: [{ match: "team/**", tags: "v*" }],
};
/** Images that no peer can restore. A small layer is kept in the database, a large one as a file. */
const EU_ONLY = { "eu-only/app:small": "sample:secret", "eu-only/app:large": "sample:secret:256KiB" };
const PATIENCE_MS = 120_000;

function digestIn(output: string): string {
  const digest = /@(sha256:[0-9a-f]{64})$/.exec(output)?.[1];
  if (digest === undefined) throw new Error(`no digest in: ${output}`);
  return digest;
}

describe.each(RELEASES)("release $version", async ({ commit, version, protocol, caches, newKey }) => {
  const { path: root, remove } = await temporaryFolder();
  const released = join(root, "release");
  const access = new LabAccess(root);
  const [eu, us, ap] = [await newRegion("eu"), await newRegion("us"), await newRegion("ap")];
  const regions = [eu, us, ap];
  /** A lone node without accounts. */
  const upstream = await newNode("upstream");
  const policy = caches
    ? { ...POLICY, upstreams: [{ prefix: "hub", url: `http://${upstream.listen.registry}` }] }
    : POLICY;
  const processes = new Map<NodeConfig, ChildProcess>();
  type NodeConfig = typeof upstream;
  type Region = typeof eu;
  /** The digest of each image, by name. */
  type Images = Map<string, string>;
  const pushed: Images = new Map();
  const pushedToEuOnly: Images = new Map();
  const cached: Images = new Map();
  /** What the release has cached in each region. Nobody pulls it again while the upstream runs. */
  const cachedByRelease = new Map<string, Images>();
  /** A copy of each data folder as the release left it, with the images that it had served. */
  const copies = new Map<Region, Images>();

  afterAll(async () => {
    await Promise.all([...processes.keys()].map(stop));
    await remove();
  });

  async function newNode(region: string) {
    const address = async () => `127.0.0.1:${await reservedPort()}`;
    const listen = { registry: await address(), peer: await address(), ops: await address() };
    return { node: `${region}-1`, region, data: join(root, region), listen };
  }

  async function newRegion(region: string) {
    return { ...(await newNode(region)), ...(await access.secure(`${region}-1`)) };
  }

  async function start(region: NodeConfig, project: string): Promise<void> {
    const file = `${region.data}.json`;
    const others = region === upstream ? [] : regions.filter(({ node }) => node !== region.node);
    await writeFile(file, JSON.stringify({ ...region, join: others.map(({ listen }) => listen.peer) }));
    const words = ["serve", "--config", file, "--stop-with-input"];
    const env = { ...process.env, MERIDIAN_NO_DOWNLOAD: "1" };
    processes.set(
      region,
      spawn(join(project, "nodes/cli/meridian"), words, { env, stdio: ["pipe", "ignore", "ignore"] }),
    );
    const isReady = async () => (await fetch(`http://${region.listen.ops}/readyz`).catch(() => undefined))?.ok === true;
    await eventually(isReady, PATIENCE_MS);
  }

  async function stop(region: NodeConfig): Promise<void> {
    const child = processes.get(region);
    if (child?.kill() === true) await once(child, "exit");
  }

  /** `HOST` in the line stands for the region's address. @throws unless the command succeeds. */
  async function meridian(who: string, node: NodeConfig, line: string, input = ""): Promise<string> {
    const { listen } = node;
    const environment = {
      MERIDIAN_SERVER: `${node === upstream ? "http" : "https"}://${listen.registry}`,
      MERIDIAN_CA_FILE: access.caFile,
      DOCKER_CONFIG: join(root, who),
    };
    const { exitCode, out, err } = await type(line.replace("HOST", listen.registry).split(" "), { environment, input });
    if (exitCode !== 0) throw new Error(`${line} at ${listen.registry}: ${out}${err}`);
    return out.trim();
  }

  async function applyPolicy(document: object): Promise<string> {
    await writeFile(join(root, "policy.yaml"), JSON.stringify(document));
    return await meridian("admin", eu, `policy apply ${root}/policy.yaml`);
  }

  async function startReleasedCluster(): Promise<void> {
    await mkdir(released);
    await run("git", ["archive", "--output", `${released}.tar`, commit]);
    await run("tar", ["-xf", `${released}.tar`, "-C", released]);
    await symlink(join(PROJECT, "node_modules"), join(released, "node_modules"));
    await Promise.all(regions.map(async (region) => await start(region, released)));
    if (caches) await start(upstream, PROJECT);

    const logIn = async (who: string, password: string) => {
      for (const region of regions) await meridian(who, region, `login HOST -u ${who} --password-stdin`, password);
    };
    await logIn("admin", await readFile(access.passwordFile, "utf8"));
    await meridian("admin", eu, "user add reader --password-stdin", "a long password");
    const token = await meridian("admin", eu, "robot add ci");
    await meridian("admin", eu, "access grant reader pull team/**");
    await meridian("admin", eu, "access grant ci pull,push team/**");
    await meridian("admin", eu, "access grant reader pull hub/**");
    await applyPolicy(policy);
    for (const [image, sample] of Object.entries(EU_ONLY)) {
      pushedToEuOnly.set(image, digestIn(await meridian("admin", eu, `push ${sample} HOST/${image}`)));
    }
    await meridian("admin", eu, "verify");
    await logIn("reader", "a long password");
    await logIn("ci", token);
  }

  let pulls = 0;
  /** Pulls into a new folder, so that every layer is read. */
  async function pull(region: Region, image: string, who = "reader"): Promise<string> {
    pulls += 1;
    return digestIn(await meridian(who, region, `pull HOST/${image} oci:${root}/pulled-${pulls}`));
  }

  /** Publishes a new image at the upstream, and pulls it through the cache at each of `serving` in turn. */
  async function pullThrough(serving: readonly Region[], images: Images, tag: string): Promise<void> {
    if (!caches) return;
    const digest = digestIn(await meridian("stranger", upstream, `push sample:${tag}:256KiB HOST/base/os:${tag}`));
    images.set(`hub/base/os:${tag}`, digest);
    for (const region of serving) expect(await pull(region, `hub/base/os:${tag}`)).toBe(digest);
  }

  async function expectToServe(region: Region, images: Images, grants: string): Promise<void> {
    // A rebuild from the journal would hide that the old store was not understood.
    expect(await readdir(region.data)).not.toContainEqual(expect.stringContaining("meta.damaged"));
    for (const [image, digest] of images) expect(await pull(region, image)).toBe(digest);
    for (const [image, digest] of pushedToEuOnly) {
      const answer = await pull(region, image, "admin").catch(String);
      expect(answer).toEqual(region.node === eu.node ? digest : expect.stringContaining("does not allow"));
    }
    expect(await meridian("admin", region, "access list")).toBe(grants);
    await expect(pull(region, "team/app:v0", "stranger")).rejects.toThrow("UNAUTHORIZED");
    // Not a push: without peers, its first manifest would wait for the write concern.
    await expect(meridian("ci", region, "tag HOST/team/app:v1 v0")).rejects.toThrow("immutable");
  }

  /** Pushes to each of `serving` and pulls from all of them, also through the cache, again and again until `work` is done. */
  async function underLoad(serving: readonly Region[], work = async () => {}): Promise<void> {
    const done = new AbortController();
    const load = async (): Promise<void> => {
      do {
        for (const region of serving) {
          const image = `team/app:v${pushed.size}`;
          const digest = digestIn(await meridian("ci", region, `push sample:n${pushed.size}:256KiB HOST/${image}`));
          pushed.set(image, digest);
          for (const other of serving) expect(await pull(other, image)).toBe(digest);
          await pullThrough([region, ...serving.filter((other) => other !== region)], cached, `c${cached.size}`);
        }
      } while (!done.signal.aborted);
    };
    await Promise.all([load(), work().finally(() => done.abort())]);
  }

  async function upgrade(region: Region): Promise<void> {
    const others = regions.filter((other) => other !== region);
    for (const [image, digest] of pushed) expect(await pull(region, image)).toBe(digest);
    const copy = { ...region, data: `${region.data}-copy` };
    copies.set(copy, new Map([...pushed, ...(cachedByRelease.get(region.node) ?? [])]));
    await underLoad(others, async () => {
      await stop(region);
      await cp(region.data, copy.data, { recursive: true });
      await start(region, PROJECT);
      const status = async () => await meridian("admin", region, "status").catch(String);
      await expect.poll(status, { timeout: PATIENCE_MS }).toContain("3 of 3 nodes reachable");
    });
    await underLoad(regions);
  }

  async function expectCalledTooOld({ node }: Region, others: readonly Region[]): Promise<void> {
    for (const other of others) {
      const status = async () => await meridian("admin", other, "status").catch(String);
      await expect
        .poll(status, { timeout: PATIENCE_MS })
        .toContain(`! ${node} is too old: it speaks peer protocol ${protocol}`);
      expect(await meridian("admin", other, "members")).toMatch(
        new RegExp(`^${node} .* too old .* protocol ${protocol}$`, "m"),
      );
    }
  }

  async function versions(): Promise<readonly string[]> {
    const { members }: { members: { version: string }[] } = JSON.parse(
      await meridian("admin", eu, "members --format json"),
    );
    return members.map((member) => member.version).toSorted();
  }

  test("a cluster is upgraded node by node under pushes and pulls, and loses nothing", {
    timeout: 900_000,
  }, async () => {
    const withNewKey = { ...policy, ...newKey };
    await startReleasedCluster();
    await underLoad(regions);
    for (const region of regions) {
      await pullThrough([region], cachedByRelease.getOrInsert(region.node, new Map()), region.region);
    }
    const grants = await meridian("admin", eu, "access list");

    await upgrade(eu);
    expect(await versions()).toEqual([version, version, VERSION]);
    // A tag is moved at a node of each release, and rolled back at one of the other.
    for (const [writer, other] of [
      [eu, us],
      [us, eu],
    ] as const) {
      const push = async (name: string) =>
        digestIn(await meridian("ci", writer, `push sample:${name} HOST/team/app:stable`));
      const [previous] = [await push(`${writer.region}1`), await push(`${writer.region}2`)];
      await meridian("admin", writer, "verify");
      expect(digestIn(await meridian("ci", other, "rollback HOST/team/app:stable"))).toBe(previous);
    }
    await upgrade(us);
    await expect(applyPolicy(withNewKey)).rejects.toThrow("ap-1");
    await upgrade(ap);

    await expect.poll(versions).toEqual([VERSION, VERSION, VERSION]);
    expect(new Set(pushed.values()).size).toBeGreaterThanOrEqual(18);
    expect(new Set(cached.values()).size).toBe(caches ? pushed.size : 0);
    await stop(upstream);
    const all = new Map([pushed, cached, ...cachedByRelease.values()].flatMap((images) => [...images]));
    for (const region of regions) {
      await expectToServe(region, all, grants);
      await expect(meridian("ci", region, "push sample:other HOST/team/app:v0")).rejects.toThrow("immutable");
    }
    expect(await meridian("admin", ap, "verify --deep")).toMatch(/eu-1 .* equal.*\nus-1 .* equal/);
    const history = async (region: Region) => await meridian("admin", region, "history HOST/team/app:stable");
    expect([await history(us), await history(ap)]).toEqual([await history(eu), await history(eu)]);
    await applyPolicy(withNewKey);
    expect(await meridian("admin", eu, "policy show")).toContain(Object.keys(newKey).join());

    // A node that goes back to the release can no longer obey the policy.
    await stop(ap);
    await start(ap, released);
    await stop(us);
    await start(us, PROJECT);
    await expectCalledTooOld(ap, [eu, us]);

    // In a cluster, peers would repair what an upgrade lost. So each copy is upgraded with no peer running.
    await Promise.all(regions.map(stop));
    for (const [copy, images] of copies) {
      await start(copy, PROJECT);
      await expectToServe(copy, images, grants);
      await stop(copy);
    }
  });
});
