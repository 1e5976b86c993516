/** If an origin tells two halves of a cluster different things, nodes notice by comparing what they were told. */
import { describe, expect, test } from "vitest";
import { SimKv } from "../../../../cluster-sim/ports/sim-kv.ts";
import { CompareChains } from "../../../../nodes/cluster/replication/compare-chains.ts";
import { Tasks } from "../../../../nodes/cluster/runtime/tasks.ts";
import type { Kv } from "../../../../nodes/ports/kv.ts";
import type { Metadata } from "../../../../nodes/storage/metadata/metadata.ts";
import { parseNodeId, parseOrigin, parseRegion } from "../../../../shared/cluster/identity.ts";
import { VersionVector } from "../../../../shared/crdt/version-vector.ts";
import { VECTOR_ORIGINS_MAX } from "../../../../shared/limits.ts";
import { imageNamed, openMetadata, push, SILENT, sync } from "../../../support/fixtures/metadata-fixture.ts";

const AP = { nodeInfo: { node: parseNodeId("ap-1"), region: parseRegion("ap") } };

/** Returns two stores of one origin, each with two ops of its own. */
async function twins(): Promise<{ readonly first: Metadata; readonly second: Metadata }> {
  const first = await openMetadata(new SimKv(), "eu", { seed: 7 });
  const second = await openMetadata(new SimKv(), "eu", { seed: 7 });
  await push(first, imageNamed("one"));
  await push(second, imageNamed("another"));
  return { first, second };
}

async function heard(us: Metadata, from: Metadata): Promise<void> {
  const tasks = new Tasks();
  const { origin } = from.self;
  const chains = new CompareChains({ metadata: us, telemetry: SILENT, tasks, onContradicted: () => undefined });
  chains.receive(AP, from.versionVector(), new Map([[origin, from.chain(origin)]]));
  await tasks.ended();
}

describe("heads with another hash chain than this node knows", () => {
  test("park the origin, with both chains as the proof", async () => {
    const { first, second } = await twins();
    const us = await openMetadata(new SimKv(), "us");
    await sync(first, us);

    await heard(us, second);

    const { origin } = first.self;
    const [parked] = us.quarantined();
    expect(parked).toMatchObject({ origin, reason: "equivocation", at: 3, upto: 2, proof: { seq: 2, ops: [] } });
    expect([parked?.proof?.held, parked?.proof?.told].map((chain) => Buffer.from(chain ?? []).toString("hex"))).toEqual(
      [first, second].map((twin) => Buffer.from(twin.chain(origin)).toString("hex")),
    );
  });

  test("are compared as soon as the ops that they refer to have arrived", async () => {
    const { first, second } = await twins();
    const us = await openMetadata(new SimKv(), "us");
    const tasks = new Tasks();
    const { origin } = first.self;
    const chains = new CompareChains({ metadata: us, telemetry: SILENT, tasks, onContradicted: () => undefined });
    chains.receive(AP, second.versionVector(), new Map([[origin, second.chain(origin)]]));
    const before = us.quarantined().length;
    us.onCommitted((news) => chains.onCommitted(news));

    await sync(first, us);
    await tasks.ended();

    expect([before, us.quarantined().length]).toEqual([0, 1]);
  });

  test.each([
    { by: "ap-1", parked: 0 },
    { by: "sa-1", parked: 1 },
  ])(
    "are kept only for so many origins of each peer: after a flood by ap-1, $by parks $parked",
    async ({ by, parked }) => {
      const { first, second } = await twins();
      const us = await openMetadata(new SimKv(), "us");
      const tasks = new Tasks();
      const { origin } = first.self;
      const chains = new CompareChains({ metadata: us, telemetry: SILENT, tasks, onContradicted: () => undefined });
      us.onCommitted((news) => chains.onCommitted(news));
      const invented = Array.from({ length: VECTOR_ORIGINS_MAX }, (_, at) =>
        parseOrigin(at.toString(16).padStart(16, "0")),
      );
      const held = VersionVector.from(invented.map((one) => ({ origin: one, upto: 1, beyond: [] })));
      chains.receive(AP, held, new Map(invented.map((one) => [one, second.chain(origin)])));

      const sender = { nodeInfo: { ...AP.nodeInfo, node: parseNodeId(by) } };
      chains.receive(sender, second.versionVector(), new Map([[origin, second.chain(origin)]]));
      await sync(first, us);
      await tasks.ended();

      expect(us.quarantined()).toHaveLength(parked);
    },
  );

  test("are ignored where the chains agree, where the ops are unknown, and where an operator has released the origin", async () => {
    const { first, second } = await twins();
    const { origin } = first.self;
    const same = await openMetadata(new SimKv(), "us");
    await sync(first, same);
    const unknowing = await openMetadata(new SimKv(), "ap");
    const settled = await openMetadata(new SimKv(), "sa");
    await sync(first, settled);
    await heard(settled, second);
    await settled.release(origin);

    await heard(same, first);
    await heard(unknowing, second);
    await heard(settled, second);

    expect([same, unknowing, settled].map((one) => one.quarantined())).toEqual([[], [], []]);
  });

  // Seed 70205 of the simulator.
  test("are compared the next time they are sent when the store could not be read", async () => {
    const { first, second } = await twins();
    const store = new SimKv();
    await push(first, imageNamed("one more"));
    await sync(first, await openMetadata(store, "us"));
    let isReadable = true;
    const { getMany, entries, commit, erase, onFailed, close } = store;
    const get: Kv["get"] = async (key) => {
      if (!isReadable) throw new Error("EIO: the store cannot be read");
      return await store.get(key);
    };
    const us = await openMetadata({ get, getMany, entries, commit, erase, onFailed, close }, "us");

    isReadable = false;
    await heard(us, second);
    const before = us.quarantined().length;
    isReadable = true;
    await heard(us, second);

    expect([before, us.quarantined().length]).toEqual([0, 1]);
  });
});

test("another hash chain at the end of a catch-up session parks the origin as well", async () => {
  const { first, second } = await twins();
  const us = await openMetadata(new SimKv(), "us");
  await sync(first, us);

  await us.applyRemote({
    kind: "end",
    held: VersionVector.from([second.versionVector().entry(second.self.origin)]),
    chains: new Map([[second.self.origin, second.chain(second.self.origin)]]),
  });

  expect(us.quarantined()).toMatchObject([{ reason: "equivocation", proof: { seq: 2, ops: [] } }]);
});
