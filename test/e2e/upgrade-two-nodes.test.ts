/** The gate's upgrade from the last release. `upgrade.test.ts` adds a third region, edges, exports and rollbacks. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { glob, readdir, readFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { Scope } from "../../nodes/http/auth/scope.ts";
import type { ClusterJson } from "../../shared/api/cluster.ts";
import type { SigningKey } from "../../shared/auth/account.ts";
import { signJwt } from "../../shared/auth/cluster-jwt.ts";
import { hashSecret } from "../../shared/auth/secret-hash.ts";
import { VERSION } from "../../shared/version.ts";
import { type } from "../support/clients/cli-session.ts";
import { LAST_RELEASE, LAST_RELEASE_MARKED, unpackRelease } from "../support/deploy/release.ts";
import { needs } from "../support/runner/requirements.ts";
import { type NodeConfig, newNode, PATIENCE_MS, withInitAndJoin } from "./cluster-setup.ts";
import { CURRENT, newSite } from "./node-processes.ts";

const POLICY = {
  replication: [
    { match: "team/**", regions: { "*": "eager" } },
    // No peer could restore these, so they show what an upgraded node has kept by itself.
    { match: "eu/**", regions: { eu: "eager", "*": "never" } },
    { match: "us/**", regions: { us: "eager", "*": "never" } },
  ],
  immutable: [{ match: "team/**", tags: "v*" }],
};
const OPTIONS = needs("history");
const POLL = { timeout: PATIENCE_MS };

test("two nodes with accounts and TLS are upgraded in turn under load, and lose nothing", OPTIONS, async () => {
  const { root, start, stop } = await newSite({ health: "readyz" });
  const [eu, us] = [await newNode(root, "eu"), await newNode(root, "us")];
  const nodes = [eu, us] as const;
  const released = await unpackRelease(LAST_RELEASE.commit, join(root, "release"), LAST_RELEASE_MARKED);
  const setup = withInitAndJoin({ root, released, members: nodes, start });
  /** The digest of each acknowledged push, by the image's name. */
  const pushed = new Map<string, string>();
  let pulls = 0;

  /** `HOST` in the line stands for the node's address. @throws unless the command succeeds. */
  async function meridian(who: string, { listen }: NodeConfig, line: string, input = ""): Promise<string> {
    const server = { MERIDIAN_SERVER: `https://${listen.registry}`, MERIDIAN_CA_FILE: setup.caFile };
    const environment = { ...server, DOCKER_CONFIG: join(root, who) };
    const { exitCode, out, err } = await type(line.replace("HOST", listen.registry).split(" "), {
      environment,
      input,
    });
    if (exitCode !== 0) throw new Error(`${line} at ${listen.registry}: ${out}${err}`);
    return out.trim();
  }

  /** A layer of this size is stored as a file, and the config with the metadata. */
  async function push(node: NodeConfig, prefix: string): Promise<string> {
    const image = `${prefix}${pushed.size}`;
    const printed = await meridian("ci", node, `push sample:n${pushed.size}:32KiB HOST/${image}`);
    pushed.set(image, printed.slice(printed.lastIndexOf("@")));
    return image;
  }

  /** Pulls into a new folder, so that every layer is read. */
  async function expectToServe(node: NodeConfig, image: string, who = "ci"): Promise<void> {
    pulls += 1;
    const printed = await meridian(who, node, `pull HOST/${image} oci:${root}/pulled-${pulls}`);
    expect(/@sha256:\w{64}$/.exec(printed)?.[0], `${image} at ${node.node}`).toBe(pushed.get(image));
  }

  /** Waits until each node reaches the other. */
  async function expectVersions(...expected: readonly string[]): Promise<void> {
    const membersAt = async (node: NodeConfig): Promise<readonly string[]> => {
      const { members }: Pick<ClusterJson, "members"> = JSON.parse(
        await meridian("admin", node, "members --format json"),
      );
      return members.map((one) => `${one.node} ${one.version} ${one.reachability}`).toSorted();
    };
    const members = nodes.map(({ node }, at) => `${node} ${expected[at]} reachable`);
    for (const node of nodes) await expect.poll(async () => await membersAt(node), POLL).toEqual(members);
  }

  /** An immutable tag needs the agreement of both regions, so each node asks the other, and then serves its push. */
  async function releaseAtBoth(): Promise<void> {
    await expectToServe(us, await push(eu, "team/app:v"));
    await expectToServe(eu, await push(us, "team/app:v"));
  }

  /** Restarts `node` on this checkout, while `other` takes pushes and pulls without a pause. */
  async function upgrade(node: NodeConfig, other: NodeConfig): Promise<void> {
    const done = new AbortController();
    const round = async () => await expectToServe(other, await push(other, "team/app:build-"));
    const load = async (): Promise<void> => {
      while (!done.signal.aborted) await round();
    };
    const restart = async (): Promise<void> => {
      await stop(node);
      // The second push has begun after the stop, so the node has one to catch up on.
      const stopped = pushed.size;
      await expect.poll(() => pushed.size, POLL).toBeGreaterThan(stopped + 1);
      await start(node, CURRENT);
    };
    await Promise.all([load(), restart().finally(() => done.abort())]);
  }

  /** Returns the status of a request with a bearer token at each node. */
  async function statusesFor(token: string, path: string): Promise<readonly (number | undefined)[]> {
    const ca = await readFile(setup.caFile);
    return await Array.fromAsync(nodes, async ({ listen }) => {
      const request = get(`https://${listen.registry}${path}`, { ca, headers: { authorization: `Bearer ${token}` } });
      const [response]: IncomingMessage[] = await once(request, "response");
      response?.resume();
      return response?.statusCode;
    });
  }

  /** Takes a backup, and returns the signing keys that can be read from it. */
  async function keysInBackup(name: string): Promise<readonly SigningKey[]> {
    await meridian("admin", eu, `backup ${root}/${name} --held-only`);
    const [file = ""] = await Array.fromAsync(glob(join(root, name, "snapshots/*.metadata")));
    const found = (await readFile(file, "latin1")).matchAll(/\{"id":"([\w-]+)","secret":"([\w-]+)"/g);
    return Array.from(found, ([, id = "", secret = ""]) => ({ id, secret }));
  }

  /** Signs a token of the robot, as anybody with the key could. With `access`, it is like that of a push or pull. */
  function tokenSignedWith(keys: readonly SigningKey[], robotToken: string, access?: readonly Scope[]): string {
    const claims = { sub: "ci", cred: hashSecret(hashSecret(robotToken)), jti: randomUUID(), access };
    return signJwt(claims, Date.now() + 3_000_000, { keys, cluster: "meridian", nowMs: Date.now() });
  }

  await setup.startMembers();
  const password = await readFile(setup.passwordFile, "utf8");
  for (const node of nodes) await meridian("admin", node, "login -u admin --password-stdin", password);
  const token = await meridian("admin", eu, "robot add ci");
  await meridian("admin", eu, "access grant ci pull,push **");
  await meridian("admin", eu, "policy apply - --yes", JSON.stringify(POLICY));
  for (const node of nodes) {
    await meridian("ci", node, "login -u ci --password-stdin", token);
    await push(node, `${node.region}/app:only-`);
  }
  const grants = await meridian("admin", eu, "access list");
  await expectVersions(LAST_RELEASE_MARKED, LAST_RELEASE_MARKED);
  await releaseAtBoth();

  const oldKeys = await keysInBackup("old-backup");
  const [tags, scopes] = ["/v2/team/app/tags/list", [{ type: "repository", name: "team/app", actions: ["pull"] }]];
  await upgrade(eu, us);
  await expectVersions(VERSION, LAST_RELEASE_MARKED);
  await meridian("admin", eu, "verify --timeout 1m");
  await releaseAtBoth();
  await expect(meridian("admin", eu, "secret set hub", "value")).rejects.toThrow("us-1 cannot read secrets yet");
  const [running, unscoped] = [tokenSignedWith(oldKeys, token, scopes), tokenSignedWith(oldKeys, token)];
  for (const one of [running, unscoped]) expect(await statusesFor(one, tags)).toEqual([200, 200]);
  await upgrade(us, eu);
  await expectVersions(VERSION, VERSION);

  await expect.poll(async () => await statusesFor(unscoped, tags), POLL).toEqual([401, 401]);
  expect(await statusesFor(tokenSignedWith(oldKeys, token, scopes), tags)).toEqual([401, 401]);
  // A push or pull that was running goes on, also at the node that has restarted since.
  expect(await statusesFor(running, tags)).toEqual([200, 200]);
  expect(await meridian("admin", us, "audit --action key")).toContain("every member is upgraded");
  const inNewBackup = await keysInBackup("new-backup");
  expect(inNewBackup.filter(({ id }) => oldKeys.every((key) => key.id !== id))).toEqual([]);
  await meridian("admin", us, "secret set hub", "value");
  expect(await meridian("admin", eu, "secret list")).toMatch(/^hub +ok /m);
  await meridian("admin", eu, "verify --deep --timeout 1m");
  const [release = ""] = pushed.keys().filter((image) => image.startsWith("team/app:v"));
  for (const node of nodes) {
    // A rebuild from the journal would hide that the old store was not understood.
    expect(await readdir(node.data)).not.toContainEqual(expect.stringContaining("meta.damaged"));
    for (const image of pushed.keys()) {
      if (image.startsWith("team/") || image.startsWith(node.region)) await expectToServe(node, image);
    }
    expect(await meridian("admin", node, "access list")).toBe(grants);
    await expect(expectToServe(node, release, "stranger")).rejects.toThrow("UNAUTHORIZED");
    await expect(meridian("ci", node, `push sample:other HOST/${release}`)).rejects.toThrow("immutable");
  }
});
