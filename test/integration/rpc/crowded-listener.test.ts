import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { expect, onTestFinished, test } from "vitest";
import { calls, collect, LAYER, NEVER, nodeInfo, Rpc } from "../../support/fixtures/rpc-fixture.ts";

/** One address may have half of them. */
const CONNECTIONS = 32;

async function startListener(rpc: Rpc) {
  const ending = Promise.withResolvers<undefined>();
  async function* readBlob(): AsyncGenerator<Uint8Array> {
    yield Uint8Array.of(1);
    await ending.promise;
  }
  const { address } = await rpc.serve({ ...calls(), readBlob }, undefined, { connections: CONNECTIONS });
  /** Begins reads, each on a connection of its own. Returns a function that ends them, and counts those that lasted. */
  const openPool = async (node: string, size: number) => {
    const link = rpc.dial(address, nodeInfo(node));
    const reads: AsyncIterator<Uint8Array>[] = [];
    while (reads.length < size) {
      const read = link.readBlob(LAYER, 0, NEVER, { connection: reads.length })[Symbol.asyncIterator]();
      await read.next();
      reads.push(read);
    }
    return async (): Promise<number> => {
      ending.resolve(undefined);
      const ends = await Promise.allSettled(
        reads.map(async (read) => await collect({ [Symbol.asyncIterator]: () => read })),
      );
      return ends.filter(({ status }) => status === "fulfilled").length;
    };
  };
  return { address, openPool };
}

test("pools that would fill the listener keep no member out, and the largest gives way", async () => {
  await using rpc = new Rpc();
  const { address, openPool } = await startListener(rpc);
  const small = await openPool("us-1", 3);
  const large = await openPool("us-2", 13);

  await rpc.dial(address, nodeInfo("ap-1")).report(NEVER);

  expect([await small(), await large()]).toEqual([3, 8]);
});

test("a crowded listener leaves each peer its connections for blobs and for manifests", async () => {
  await using rpc = new Rpc();
  const { openPool } = await startListener(rpc);
  const pools = [];

  for (let peer = 1; peer <= 8; peer += 1) pools.push(await openPool(`us-${peer}`, 2));

  expect(await Promise.all(pools.map(async (end) => await end()))).toEqual(pools.map(() => 2));
});

test("an idle pool does not take back the connections that a crowded listener has closed", async () => {
  await using rpc = new Rpc();
  const { address, openPool } = await startListener(rpc);
  const end = await openPool("us-1", CONNECTIONS / 2);
  const kept = await end();
  let replacements = 0;
  const onAccepted = (): void => void (replacements += 1);
  subscribe("net.server.socket", onAccepted);
  onTestFinished(() => void unsubscribe("net.server.socket", onAccepted));

  await expect.poll(() => replacements).toBeGreaterThanOrEqual(kept - 1);
  await rpc.dial(address, nodeInfo("ap-1")).report(NEVER);

  // The first connection is not replaced, and the last is that of ap-1.
  expect([kept, replacements]).toEqual([12, 11 + 1]);
});
