import { expect, test } from "vitest";
import type { Member } from "../../support/simulated/sim-cluster.ts";
import { accountsOf, addAlice, hashesOf, startPair } from "./secure-cluster.ts";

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
