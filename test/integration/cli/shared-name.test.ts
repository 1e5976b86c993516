/** Commands behind a balancer that changes the node at each request. The nodes have accounts and mutual TLS. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { LinkDirection } from "../../../cluster-sim/lab/link-direction.ts";
import { LinkProxy } from "../../../cluster-sim/lab/link-proxy.ts";
import type { ClusterJson } from "../../../shared/api/cluster.ts";
import { type Typed, type } from "../../support/clients/cli-session.ts";
import { eventually } from "../../support/eventually.ts";
import { TestAuthority } from "../../support/fixtures/certificates.ts";
import { EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { type RoundRobin, startRoundRobin } from "../../support/servers/round-robin.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const NAMES = ["eu-1", "us-1", "ap-1"] as const;
const PASSWORD = "the first password";

const folder = await temporaryFolder();
const authority = await TestAuthority.create(folder.path);
const running = new AsyncDisposableStack();
const nodes: ConfiguredNode[] = [];
const seeds: string[] = [];
/** The registries to which the balancer sends requests. */
const backends: string[] = [];
const wire = new LinkDirection();
let balancer: RoundRobin;

async function start(node: string, keys: object): Promise<ConfiguredNode> {
  const port = await reservedPort();
  const link = await LinkProxy.listen({ target: { host: "127.0.0.1", port }, upstream: wire, downstream: wire });
  running.defer(async () => await link.close());
  seeds.push(link.address);
  const listen = { registry: "127.0.0.1:0", peer: `127.0.0.1:${port}`, ops: "127.0.0.1:0" };
  const { peers } = await authority.configure(node);
  const place = { node, region: node.slice(0, 2), data: join(folder.path, node), advertise: { peer: link.address } };
  return running.use(await startConfiguredNode({ ...place, listen, peers, ...keys }));
}

async function attempt(line: string, input?: string): Promise<Typed> {
  const environment = { MERIDIAN_SERVER: balancer.address, DOCKER_CONFIG: folder.path };
  const words = line.replaceAll("NAME/", `${balancer.address}/`).replaceAll("DIR", folder.path).split(" ");
  return await type(words, { environment, ...(input === undefined ? {} : { input }) });
}

/** Returns the output of a command that must succeed. */
async function meridian(line: string, input?: string): Promise<string> {
  const before = balancer.turn();
  const typed = await attempt(line, input);
  // Most commands make three requests, so that the next would otherwise end at the same node.
  if (balancer.turn() - before === NAMES.length) balancer.turnTo(before + 1);
  expect(typed.exitCode, `${line}: ${typed.err}`).toBe(0);
  return typed.out;
}

async function statusAt(node: (typeof NAMES)[number]): Promise<ClusterJson> {
  const headers = { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` };
  const text = await (await fetch(`http://${nodes[NAMES.indexOf(node)]?.registry}/api/v1/cluster`, { headers })).text();
  const status: ClusterJson = { members: [], ...JSON.parse(text) };
  return status;
}

async function allMet(): Promise<void> {
  const hasMet = async (node: (typeof NAMES)[number]): Promise<boolean> =>
    (await statusAt(node)).members.filter(({ stateHash, status }) => stateHash !== undefined && status === "alive")
      .length >= NAMES.length;
  for (const node of NAMES) await eventually(async () => await hasMet(node), 60_000);
}

/** From now on a change needs longer to reach the other nodes than a command needs to start. */
function slowDownLinks(): void {
  wire.poison({ latency: { latencyMs: 350, jitterMs: 0 } });
  onTestFinished(() => wire.heal());
}

/** Runs a command once for each node, beginning there. */
async function fromEachNode(run: () => Promise<string>): Promise<readonly string[]> {
  const results: string[] = [];
  for (const index of NAMES.keys()) {
    balancer.turnTo(index);
    results.push(await run());
  }
  return results;
}

beforeAll(async () => {
  const adminPasswordFile = join(folder.path, "password");
  await writeFile(adminPasswordFile, PASSWORD);
  for (const node of NAMES) nodes.push(await start(node, { auth: { adminPasswordFile }, join: seeds.slice(0, 1) }));
  await allMet();
  backends.push(...nodes.map(({ registry }) => registry));
  balancer = running.use(await startRoundRobin(backends));
  await meridian("login -u admin --password-stdin", PASSWORD);
  // Unlike a password, a robot's token is checked faster than a change crosses the links.
  const { token }: { token: string } = JSON.parse(await meridian("robot add operator --format json"));
  await meridian("access grant operator admin **");
  await meridian("login -u operator --password-stdin", token);
}, 120_000);

afterAll(async () => {
  await running.disposeAsync();
  await folder.remove();
});

test("each change of accounts holds for the next command", async () => {
  slowDownLinks();
  await meridian("user add alice --password-stdin", "a long password of hers");
  await meridian("group add team alice");
  await meridian("access grant group:team pull team/**");
  await meridian("robot add ci");
  await meridian("access grant ci push team/**");
  await meridian("access revoke ci push team/**");
  expect(await meridian("access list ci")).not.toContain("team/**");
  await meridian("user rm alice");

  expect(await meridian("user list")).not.toContain("alice");
  expect(await meridian("audit")).toContain("user.remove");
}, 60_000);

test("the policy is applied, read and rolled back", async () => {
  await meridian("policy apply -", 'replication: [{ match: "a/**", minRegions: 2 }]');
  await meridian("policy apply -", 'replication: [{ match: "b/**", minRegions: 2 }]');
  await meridian("policy plan");
  await meridian("retention plan");
  await meridian("policy rollback");

  expect(await meridian("policy show")).toContain("a/**");
}, 60_000);

test("a rollback undoes the move before it, and the next command sees that", async () => {
  const digestIn = (out: string): string | undefined => /sha256:\w+/.exec(out)?.[0];
  const first = digestIn(await meridian("push sample:big:1KiB NAME/app:v1"));
  await meridian("wait NAME/app:v1");
  await meridian("push sample:big:2KiB NAME/app:other");
  await meridian("wait NAME/app:other");
  slowDownLinks();
  await meridian("tag NAME/app:other v1");

  await meridian("rollback NAME/app:v1");

  expect(digestIn(await meridian("digest NAME/app:v1"))).toBe(first);
}, 60_000);

test("a deleted repository is restored, collected and verified", async () => {
  await meridian("push sample:hello NAME/gone:v1");
  await meridian("rm NAME/gone --all --yes");
  await meridian("undelete NAME/gone --yes");
  expect(await meridian("tags NAME/gone")).toContain("v1");
  await meridian("wait NAME/gone:v1");

  for (const line of ["gc plan", "gc run", "gc status", "verify --deep", "lag", "conflicts"]) await meridian(line);
}, 60_000);

test("a backup stays with one node, and later ones go to the node of their folder", async () => {
  await meridian("push sample:big:100KiB NAME/saved:v1");
  const backup = async (words: string): Promise<string> => {
    const { node }: { node: string } = JSON.parse(await meridian(`backup ${words} --all --format json`));
    return node;
  };

  const [first, ...later] = await fromEachNode(async () => await backup("DIR/any"));

  expect(later).toEqual([first, first]);
  expect(await backup("DIR/us --node us-1")).toBe("us-1");
  expect(await attempt("backup DIR/us --node ap-1")).toMatchObject({ exitCode: 5 });
  await meridian("restore DIR/us --data DIR/restored");
}, 60_000);

test.for([
  ["status", "seen from us-1"],
  [`gc why ${EMPTY.digest}`, "on us-1"],
  ["release 01a00cc2937126aa", "held back at us-1"],
] as const)("%s --node is answered by that node", async ([line, text]) => {
  const said = await fromEachNode(async () => JSON.stringify(await attempt(`${line} --node us-1`)));

  for (const output of said) expect(output).toContain(text);
});

test("--node with a name that no member has is refused", async () => {
  const typed = await attempt("status --node us-9");

  expect(typed).toMatchObject({ exitCode: 8, out: "", err: expect.stringContaining("no member has this name") });
});

test("a node that gets a request without its header is passed over, and named if it has acted in place of another", async () => {
  await using other = await startScriptedServer(() => ({ headers: { "Meridian-Node": "other-1" }, json: {} }));
  await using current = await startConfiguredNode({ data: join(folder.path, "current") });
  await using mixed = await startRoundRobin([other.host, current.registry]);
  const flags = `--server ${mixed.address} --node eu-1`;

  expect(await meridian(`backup DIR/mixed ${flags}`)).toContain("of eu-1");
  mixed.turnTo(0);
  expect(await attempt(`release 01a00cc2937126aa ${flags}`)).toMatchObject({
    exitCode: 8,
    err: expect.stringContaining("other-1 has carried out the request in place of eu-1"),
  });
}, 60_000);

test("events --follow prints no event twice when it resumes at another node", async () => {
  const stop = new AbortController();
  const seen: string[] = [];
  await meridian("push sample:big:1KiB NAME/followed:v1");
  await meridian("wait NAME/followed:v1");
  const session = { MERIDIAN_SERVER: balancer.address, DOCKER_CONFIG: folder.path };
  const words = "events --follow --since 1h --match followed --type tag.moved".split(" ");
  balancer.turnTo(0);
  const following = type(words, { environment: session, signal: stop.signal, onOut: (text) => seen.push(text) });
  await eventually(async () => seen.length > 0, 20_000);

  const turn = balancer.turn();
  balancer.disconnect();
  await eventually(async () => balancer.turn() > turn, 20_000);
  await meridian("tag NAME/followed:v1 v2");
  await eventually(async () => seen.join("").includes(":v2"), 20_000);
  stop.abort();

  expect((await following).out.match(/followed:v\d/g)).toEqual(["followed:v1", "followed:v2"]);
}, 60_000);

test("an undrain ends the drain before it", async () => {
  slowDownLinks();
  // After the challenge and the token, the third request is the command: first at eu-1, then at us-1.
  balancer.turnTo(1);
  await meridian("members drain eu-1");
  balancer.turnTo(2);
  await meridian("members undrain eu-1");

  expect((await statusAt("eu-1")).members.filter(({ drained }) => drained === true)).toEqual([]);
  expect((await statusAt("ap-1")).members.filter(({ drained }) => drained === true)).toEqual([]);
}, 60_000);

test("an access file is applied at one node, so that no grant arrives before its group", async () => {
  const grants = ["a", "b", "c"].map((match) => ({ to: "group:from-git", allow: ["pull"], match }));

  await meridian("access apply - --yes", JSON.stringify({ groups: { "from-git": [] }, grants }));

  const lines = (await meridian("audit")).split("\n").filter((line) => line.includes("from-git"));
  expect(lines).toHaveLength(4);
  expect(NAMES.filter((node) => lines.some((line) => line.includes(node)))).toHaveLength(1);
});

test("a member is evicted and admitted although the balancer chooses that member", async () => {
  const statusOfAp = async (): Promise<string | undefined> =>
    (await statusAt("eu-1")).members.find(({ node }) => node === "ap-1")?.status;
  const post = async (action: string): Promise<number> => {
    balancer.turnTo(NAMES.indexOf("ap-1"));
    const headers = { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` };
    // This balancer keeps sending logins to the evicted node, whose tokens the others would refuse after a rotation.
    const body = JSON.stringify({ node: "ap-1", action, keepKey: true });
    return (await fetch(`http://${balancer.address}/api/v1/members`, { method: "POST", headers, body })).status;
  };

  expect(await post("evict")).toBe(200);
  await eventually(async () => (await statusOfAp()) === "evicted", 20_000);
  await fromEachNode(async () => await meridian("members admit ap-1"));

  await allMet();
}, 120_000);

test("every member names, reviews and admits a node that has called only one of them", async () => {
  const adminPasswordFile = join(folder.path, "password");
  const alone = await start("sa-1", {});
  await alone.client.pushManifest("early", "v1", image({ config: EMPTY, layers: [] }), [EMPTY]);
  await alone.stop();
  await start("sa-1", { auth: { adminPasswordFile }, join: seeds.slice(0, 1) });
  await eventually(async () => (await statusAt("eu-1")).unadmitted !== undefined, 30_000);

  expect((await statusAt("us-1")).unadmitted).toMatchObject([{ node: "sa-1" }]);
  expect(await meridian("members admit sa-1 --dry-run --node ap-1")).toContain("early:v1");
  await meridian("members admit sa-1 --node us-1");
  await eventually(async () => (await attempt("digest NAME/early:v1")).exitCode === 0, 30_000);
}, 120_000);

test("a member leaves and is admitted again", async () => {
  await meridian("members leave ap-1");
  // As a health check would. A node that has left has no key with which to verify a token.
  const removed = backends.splice(NAMES.indexOf("ap-1"), 1);
  await meridian("members admit ap-1");
  backends.push(...removed);

  await allMet();
}, 120_000);
