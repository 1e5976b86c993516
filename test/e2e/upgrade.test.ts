/**
 * Upgrades real processes of the last release to this checkout, node by node, under pushes and pulls. They have accounts,
 * TLS and two edges. `upgrade-region.test.ts` adds a bucket, a load balancer and tunnels.
 */
import { cp, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { VERSION } from "../../shared/version.ts";
import { type } from "../support/clients/cli-session.ts";
import { LAST_RELEASE, LAST_RELEASE_MARKED, unpackRelease } from "../support/deploy/release.ts";
import { IS_SOAK } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { type NodeConfig, newNode, PATIENCE_MS, withInitAndJoin, writeConfig } from "./cluster-setup.ts";
import { CURRENT, newSite } from "./node-processes.ts";

const OPTIONS = { ...needs("history"), timeout: 900_000 };
/** The cache of an upstream doubles the pushes and pulls. */
const CACHES = IS_SOAK;
const POLICY = {
  replication: [
    { match: "team/**", regions: { "*": "eager" }, writeConcern: { regions: 2, timeout: "60s" } },
    { match: "eu-only/**", regions: { eu: "eager", "*": "never" } },
  ],
  immutable: [{ match: "team/**", tags: "v*" }],
};
/** Images that no peer can restore. A small layer is kept in the database, a large one as a file. */
const EU_ONLY = { "eu-only/app:small": "sample:secret", "eu-only/app:large": "sample:secret:256KiB" };

function digestIn(output: string): string {
  const digest = /@(sha256:[0-9a-f]{64})$/.exec(output)?.[1];
  if (digest === undefined) throw new Error(`no digest in: ${output}`);
  return digest;
}

test("a cluster is upgraded node by node from the last release under load, and loses nothing", OPTIONS, async () => {
  const { root, stop, ...site } = await newSite({ health: "readyz" });
  const [eu, us, ap] = [await newNode(root, "eu"), await newNode(root, "us"), await newNode(root, "ap")];
  const regions = [eu, us, ap];
  /** Invited before the upgrade, and joins after it. */
  const invited = await newNode(root, "sa");
  /** A lone node without accounts. */
  const upstream = await newLoneNode("upstream");
  /** Another such node, which receives the export. */
  const target = await newLoneNode("target");
  /** The first is upgraded before its hub, and the second after it. */
  const edges = [await newEdge("shop"), await newEdge("ship")] as const;
  const policy = {
    ...POLICY,
    ...(CACHES && { upstreams: [{ prefix: "hub", url: `http://${upstream.listen.registry}` }] }),
    exports: [{ match: "team/**", to: `http://${target.listen.registry}/mirror` }],
  };
  /** The digest of each image, by name. */
  type Images = Map<string, string>;
  const pushed: Images = new Map();
  const pushedToEuOnly: Images = new Map();
  const cached: Images = new Map();
  const seenAtTarget: Images = new Map();
  /** What the release has cached in each region. Nobody pulls it again while the upstream runs. */
  const cachedByRelease = new Map<string, Images>();
  /** A copy of each data folder as the release left it, with the images that it had served. */
  const copies = new Map<NodeConfig, Images>();

  const released = await unpackRelease(LAST_RELEASE.commit, join(root, "release"), LAST_RELEASE_MARKED);
  const setup = withInitAndJoin({ root, released, members: [eu, us, ap], start });

  async function newLoneNode(name: string, settings?: object): Promise<NodeConfig> {
    const node = await newNode(root, name);
    await writeConfig(node, settings);
    return node;
  }

  async function newEdge(name: string): Promise<NodeConfig> {
    const follow = { url: `https://${eu.listen.registry}`, match: "team/**" };
    // The robot's login.
    return await newLoneNode(name, { follow, upstreamAuthFile: join(root, "ci/config.json") });
  }

  function isMember({ node }: NodeConfig): boolean {
    return [...regions, invited].some((region) => region.node === node);
  }

  async function start(node: NodeConfig, program: string, variables: NodeJS.ProcessEnv = {}): Promise<void> {
    await site.start(node, program, { variables: { NODE_EXTRA_CA_CERTS: setup.caFile, ...variables } });
  }

  /** `HOST` in the line stands for the region's address. @throws unless the command succeeds. */
  async function meridian(who: string, node: NodeConfig, line: string, input = ""): Promise<string> {
    const { listen } = node;
    const environment = {
      MERIDIAN_SERVER: `${isMember(node) ? "https" : "http"}://${listen.registry}`,
      MERIDIAN_CA_FILE: setup.caFile,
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
    await setup.startMembers();
    if (CACHES) await start(upstream, CURRENT);
    await start(target, CURRENT);

    const logIn = async (who: string, password: string) => {
      for (const region of regions) await meridian(who, region, `login HOST -u ${who} --password-stdin`, password);
    };
    await logIn("admin", await readFile(setup.passwordFile, "utf8"));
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
    await Promise.all(edges.map(async (edge) => await start(edge, released)));
  }

  let pulls = 0;
  /** Pulls into a new folder, so that every layer is read. */
  async function pull(region: NodeConfig, image: string, who = "reader"): Promise<string> {
    pulls += 1;
    return digestIn(await meridian(who, region, `pull HOST/${image} oci:${root}/pulled-${pulls}`));
  }

  /** Publishes a new image at the upstream, and pulls it through the cache at each of `serving` in turn. */
  async function pullThrough(serving: readonly NodeConfig[], images: Images, tag: string): Promise<void> {
    if (!CACHES) return;
    const digest = digestIn(await meridian("stranger", upstream, `push sample:${tag}:256KiB HOST/base/os:${tag}`));
    images.set(`hub/base/os:${tag}`, digest);
    for (const region of serving) expect(await pull(region, `hub/base/os:${tag}`)).toBe(digest);
  }

  async function expectToServe(region: NodeConfig, images: Images, grants: string): Promise<void> {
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
  async function underLoad(serving: readonly NodeConfig[], work = async () => {}): Promise<void> {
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

  async function upgrade(region: NodeConfig): Promise<void> {
    const others = regions.filter((other) => other !== region);
    for (const [image, digest] of pushed) expect(await pull(region, image)).toBe(digest);
    const copy = { ...region, data: `${region.data}-copy` };
    copies.set(copy, new Map([...pushed, ...(cachedByRelease.get(region.node) ?? [])]));
    await underLoad(others, async () => {
      await stop(region);
      await cp(region.data, copy.data, { recursive: true });
      await start(region, CURRENT);
      const status = async () => await meridian("admin", region, "status").catch(String);
      await expect.poll(status, { timeout: PATIENCE_MS }).toContain("3 of 3 nodes reachable");
    });
    await underLoad(regions);
    await expectUpgraded(regions.slice(0, regions.indexOf(region) + 1));
    await expectExported(pushed);
  }

  async function expectExported(images: Images): Promise<void> {
    for (const [image, digest] of images) {
      if (seenAtTarget.get(image) === digest) continue;
      const exported = async () => await pull(target, `mirror/${image}`, "stranger").catch(String);
      await expect.poll(exported, { timeout: PATIENCE_MS }).toBe(digest);
      seenAtTarget.set(image, digest);
    }
  }

  /** Unlike a pull, this fetches nothing: the edges must copy the images by themselves. */
  async function expectEdgesToFollow(): Promise<void> {
    for (const edge of edges) {
      for (const image of pushed.keys()) {
        await meridian("stranger", edge, `wait HOST/${image} --level resident --timeout ${PATIENCE_MS}ms`);
      }
    }
  }

  async function restart(node: NodeConfig, program: string): Promise<void> {
    await stop(node);
    await start(node, program);
  }

  /** The version of each member or edge by its name, as `region` lists them. */
  async function versions(region: NodeConfig, list: "members" | "edges"): Promise<Record<string, string>> {
    const listed: Record<typeof list, { node: string; version: string }[]> = JSON.parse(
      await meridian("admin", region, `${list} --format json`),
    );
    return Object.fromEntries(listed[list].map((one) => [one.node, one.version]));
  }

  async function expectUpgraded(upgraded: readonly NodeConfig[]): Promise<void> {
    const expected = Object.fromEntries(
      regions.map((one) => [one.node, upgraded.includes(one) ? VERSION : LAST_RELEASE_MARKED]),
    );
    for (const region of regions) await expect.poll(async () => await versions(region, "members")).toEqual(expected);
  }

  await startReleasedCluster();
  const redeem = await setup.invite(invited);
  await underLoad(regions);
  for (const region of regions) {
    await pullThrough([region], cachedByRelease.getOrInsert(region.node, new Map()), region.region);
  }
  const grants = await meridian("admin", eu, "access list");
  await expectUpgraded([]);
  await expectExported(pushed);

  await expectEdgesToFollow();
  await restart(edges[0], CURRENT);
  await underLoad(regions);
  await expectEdgesToFollow();
  await upgrade(eu);
  expect(await meridian("admin", eu, "policy show")).toContain(JSON.stringify(policy));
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
    await expectExported(new Map([["team/app:stable", previous]]));
  }
  await upgrade(us);
  const traffic: unknown = JSON.parse(await meridian("admin", eu, "traffic --format json"));
  expect(traffic).toMatchObject({ unanswered: [] });
  // The member that is not upgraded yet must obey a policy that an upgraded one has stored.
  const changed = { ...policy, retention: [{ match: "ci/**", keepImages: 3 }] };
  await applyPolicy(changed);
  await meridian("admin", eu, "verify");
  expect(await meridian("admin", ap, "policy show")).toContain(JSON.stringify(changed));
  await upgrade(ap);

  expect(new Set(pushed.values()).size).toBeGreaterThanOrEqual(18);
  expect(new Set(cached.values()).size).toBe(CACHES ? pushed.size : 0);
  await stop(upstream);
  const all = new Map([pushed, cached, ...cachedByRelease.values()].flatMap((images) => [...images]));
  for (const region of regions) {
    await expectToServe(region, all, grants);
    await expect(meridian("ci", region, "push sample:other HOST/team/app:v0")).rejects.toThrow("immutable");
  }
  // `verify` lists peers in the order in which the node learned their addresses.
  const [, ...compared] = (await meridian("admin", ap, "verify --deep")).split("\n");
  expect(compared.map((row) => row.replaceAll(/ +/g, " ")).toSorted()).toEqual(["eu-1 eu equal 0", "us-1 us equal 0"]);
  const history = async (region: NodeConfig) => await meridian("admin", region, "history HOST/team/app:stable");
  expect([await history(us), await history(ap)]).toEqual([await history(eu), await history(eu)]);
  await expectEdgesToFollow();
  const reporting = { [edges[0].node]: VERSION, [edges[1].node]: LAST_RELEASE_MARKED };
  await expect.poll(async () => await versions(eu, "edges"), { timeout: PATIENCE_MS }).toEqual(reporting);

  await redeem(CURRENT);
  await meridian("reader", invited, "login HOST -u reader --password-stdin", "a long password");
  expect(await pull(invited, "team/app:v0")).toBe(pushed.get("team/app:v0"));

  // In a cluster, peers would repair what an upgrade lost. So each edge and copy is upgraded with no peer running.
  await Promise.all([...regions, invited].map(stop));
  for (const edge of edges) {
    await restart(edge, CURRENT);
    expect(await readdir(edge.data)).not.toContainEqual(expect.stringContaining("meta.damaged"));
    for (const [image, digest] of pushed) expect(await pull(edge, image, "stranger")).toBe(digest);
    await stop(edge);
  }
  for (const [copy, images] of copies) {
    await start(copy, CURRENT, { MERIDIAN_DATA: copy.data });
    await expectToServe(copy, images, grants);
    await stop(copy);
  }
});
