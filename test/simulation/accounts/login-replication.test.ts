import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { expect, test } from "vitest";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../cluster-sim/world.ts";
import { detach } from "../../../nodes/cluster/runtime/deadline.ts";
import { Authenticator } from "../../../nodes/http/auth/authenticator.ts";
import { signToken } from "../../../nodes/http/auth/bearer-token.ts";
import { ANONYMOUS_LOGIN } from "../../../nodes/http/auth/principal.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, addAlice, hashesOf, startPair } from "./secure-cluster.ts";

/** Returns how long a token would have been held back. */
async function waitAt(member: Member): Promise<number> {
  const begunMs = member.clock.monotonicMs();
  await member.run(async ({ accounts }) => await accounts.loginReplication.wait());
  return member.clock.monotonicMs() - begunMs;
}

test("a token is held back until the next region has its key and its account, and the one after it is not", async () => {
  const { eu, ap, settle } = await startPair();
  await settle();
  const key = await eu.run(async ({ accounts }) => await accounts.rotateKey("admin"));
  await addAlice(eu, "hash");
  expect(hashesOf(ap)).toEqual([]);

  await waitAt(eu);

  expect([accountsOf(ap).directory.current.keys[0]?.id, hashesOf(ap)]).toEqual([key, ["hash"]]);
  expect([await waitAt(eu), await waitAt(ap)]).toEqual([0, 0]);
});

test("the same holds for a user whom the node has only just read from its file", async () => {
  const { eu, ap } = await startPair();
  accountsOf(eu).directory.setFiles({ adminPassword: undefined, htpasswd: [{ name: "alice", hash: "line" }] });

  await waitAt(eu);

  expect(hashesOf(ap)).toEqual(["line"]);
});

test("a cut delays tokens only for seconds after a change, and not at all once the other side counts as dead", async () => {
  const { cluster, eu, ap } = await startPair();
  await addAlice(eu, "hash");
  await cluster.world.runFor(6_000);
  cluster.isolate(ap);
  const rotateAndWait = async (): Promise<number> => {
    await eu.run(async ({ accounts }) => await accounts.rotateKey("admin"));
    return await waitAt(eu);
  };

  expect(await waitAt(eu)).toBe(0);
  expect(await rotateAndWait()).toBeLessThanOrEqual(3_100);
  expect(await waitAt(eu)).toBe(0);
  await cluster.world.runFor(90_000);
  expect(await rotateAndWait()).toBe(0);
});

/** eu-1 has evicted us-1. Its new key has reached eu-2, and takes 500 ms longer to eu-3. */
async function duringEviction() {
  const cluster = await SimCluster.start(["eu-1", "eu-2", "eu-3", "us-1"], { config: AUTH });
  const [first, second, third] = [cluster.at("eu-1"), cluster.at("eu-2"), cluster.at("eu-3")];
  await cluster.world.runFor(10_000);
  const [oldKey, oldToken] = [keyAt(first), await tokenFrom(first)];
  for (const { name } of [first, second]) cluster.network.lay(name, third.name, { latencyMs: 500 }, ["metadata"]);
  detach(
    first.node.operations.evictMember.run({ node: cluster.at("us-1").name, actor: "admin", keepKey: false }, SIGNAL),
  );
  while (keyAt(second) === oldKey) await cluster.world.runFor(1);
  expect(keyAt(third)).toBe(oldKey);
  return { first, second, third, oldToken };
}

function keyAt(member: Member): string | undefined {
  return accountsOf(member).directory.current.keys[0]?.id;
}

function authenticatorOf({ node, clock, telemetry }: Member): Authenticator {
  const timers = new SimTimers(new World());
  return new Authenticator({ ...node.operations, clock, timers, telemetry, cluster: node.self.cluster });
}

/** Does what `GET /token` does. */
async function tokenFrom(member: Member): Promise<string> {
  await member.run(async ({ accounts }) => await accounts.awaitReady());
  const context = authenticatorOf(member).tokenContext();
  const token = await signToken({ ...ANONYMOUS_LOGIN, expiresMs: context.nowMs + 600_000 }, context);
  await waitAt(member);
  return token;
}

async function accepts(member: Member, token: string): Promise<boolean> {
  const request = Object.assign(new IncomingMessage(new Socket()), { headers: { authorization: `Bearer ${token}` } });
  const [result] = await member.run(
    async () => await Promise.allSettled([authenticatorOf(member).authenticate(request, undefined)]),
  );
  return result.status === "fulfilled";
}

test("a token is held back until the neighbours have a key that its issuer got from a third node", async () => {
  const { second, third } = await duringEviction();

  expect(await accepts(third, await tokenFrom(second))).toBe(true);
  expect(await waitAt(second)).toBe(0);
});

test("a client whose token a new key has ended gets a valid one from any neighbour", async () => {
  const { first, third, oldToken } = await duringEviction();

  expect(await accepts(first, oldToken)).toBe(false);
  expect(await accepts(first, await tokenFrom(third))).toBe(true);
});

test("an account from another region is awaited at the neighbours, and in no further region", async () => {
  const cluster = await SimCluster.start(["eu-1", "eu-2", "us-1", "ap-1"], { config: AUTH });
  const [issuer, neighbour, us] = [cluster.at("eu-1"), cluster.at("eu-2"), cluster.at("us-1")];
  await cluster.world.runFor(10_000);
  cluster.isolate(cluster.at("ap-1"));
  cluster.network.stall(us.name, neighbour.name, 500);
  await addAlice(us, "hash");
  while (hashesOf(issuer).length === 0) await cluster.world.runFor(1);
  expect(hashesOf(neighbour)).toEqual([]);

  expect(await waitAt(issuer)).toBeLessThan(1_000);
  expect(hashesOf(neighbour)).toEqual(["hash"]);
});
