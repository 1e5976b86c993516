/** Background tasks on a disk that is full for a while. */

import { expect, test } from "vitest";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../cluster-sim/world.ts";
import { AntiEntropy } from "../../../nodes/cluster/anti-entropy/anti-entropy.ts";
import { RollbackCheck } from "../../../nodes/cluster/replication/rollback-check.ts";
import { Workers } from "../../../nodes/cluster/runtime/worker.ts";
import type { Kv, KvWrite } from "../../../nodes/ports/kv.ts";
import { DiskFullError } from "../../../shared/disk-errors.ts";
import { countingRandom, imageNamed, openMetadata, push, SILENT } from "../../support/fixtures/metadata-fixture.ts";

const NOBODY = {
  members: () => [],
  peers: () => [],
  membersByAddress: () => new Map(),
  reachable: () => [],
  onChanged: () => () => undefined,
};

/** A store that can refuse batches for lack of space, each after a moment, and fail reads. */
class FullKv implements Kv {
  readonly #kv = new SimKv();
  readonly #timers: SimTimers;
  isFull = false;
  isUnreadable = false;
  readonly getMany = this.#kv.getMany;
  readonly entries = this.#kv.entries;
  readonly erase = this.#kv.erase;
  readonly onFailed = this.#kv.onFailed;
  readonly close = this.#kv.close;

  constructor(timers: SimTimers) {
    this.#timers = timers;
  }

  readonly get: Kv["get"] = async (key) => {
    if (this.isUnreadable) throw new Error("EIO: a row cannot be read");
    return await this.#kv.get(key);
  };

  readonly commit = async (writes: readonly KvWrite[]): Promise<void> => {
    await this.#timers.sleep(10);
    if (this.isFull) throw new DiskFullError("no space left");
    await this.#kv.commit(writes);
  };
}

async function startNode() {
  const world = new World(1);
  const timers = new SimTimers(world);
  const kv = new FullKv(timers);
  await world.run(push(await world.run(openMetadata(kv, "eu")), imageNamed("one")));
  // Opened again, so that this process has not written anything yet.
  const clock = new SimClock(world);
  const metadata = await world.run(openMetadata(kv, "eu", { clock }));
  const cleanRestart = {
    isWitness: () => true,
    announce: async () => undefined,
    observe: () => {},
    recordStop: async () => {},
  };
  const deps = { metadata, directory: NOBODY, membership: NOBODY, cleanRestart, clock, timers, telemetry: SILENT };
  return { world, kv, metadata, deps };
}

test("a node whose data directory was restored from a backup takes a new origin once the disk has room for it", async () => {
  const { world, kv, metadata, deps } = await startNode();
  const { origin } = metadata.self;
  const rollbackCheck = new RollbackCheck({ ...deps, onNewOrigin: () => undefined });
  rollbackCheck.deferWrites();

  kv.isFull = true;
  rollbackCheck.reportRollback(origin, 100);
  await world.runFor(60_000);
  expect([metadata.self.origin, metadata.writeGate.reason("identity")]).toEqual([origin, expect.any(String)]);
  kv.isFull = false;
  await world.runFor(60_000);

  expect(metadata.self.origin).not.toBe(origin);
  expect(metadata.writeGate.reason("identity")).toBeUndefined();
  await world.run(rollbackCheck.stop());
});

test("a restored node takes a new origin once it can read its rows again", async () => {
  const { world, kv, metadata, deps } = await startNode();
  const { origin } = metadata.self;
  const rollbackCheck = new RollbackCheck({ ...deps, onNewOrigin: () => undefined });

  kv.isUnreadable = true;
  rollbackCheck.reportRollback(origin, 100);
  await world.runFor(1_000);
  expect([metadata.self.origin, metadata.writeGate.reason("identity")]).toEqual([origin, expect.any(String)]);
  kv.isUnreadable = false;
  await world.runFor(60_000);

  expect(metadata.self.origin).not.toBe(origin);
  await world.run(rollbackCheck.stop());
});

test("a node that has taken a new origin still notices when a copy writes under that one", async () => {
  const { world, metadata, deps } = await startNode();
  const rollbackCheck = new RollbackCheck({ ...deps, onNewOrigin: () => undefined });
  rollbackCheck.reportRollback(metadata.self.origin, 100);
  await world.runFor(1_000);
  await world.run(push(metadata, imageNamed("two")));

  rollbackCheck.reportRollback(metadata.self.origin, 3);
  await world.runFor(1_000);

  expect(metadata.fenceReason()?.message).toMatch(/restored or copied/);
  await world.run(rollbackCheck.stop());
});

test("a restored node holds its writes until it has a new origin, even if no peer remembers more ops than it has", async () => {
  const { world, kv, metadata, deps } = await startNode();
  const rollbackCheck = new RollbackCheck({ ...deps, onNewOrigin: () => undefined });
  rollbackCheck.deferWrites();

  kv.isFull = true;
  rollbackCheck.reportRollback(metadata.self.origin, 1);
  rollbackCheck.start();
  await world.runFor(1_000);

  expect(metadata.writeGate.reason("identity")).toMatch(/restored or copied/);
  await world.run(rollbackCheck.stop());
});

test("a restored node that has reused sequence numbers holds its writes while it has no room, and then fences itself", async () => {
  const { world, kv, metadata, deps } = await startNode();
  const rollbackCheck = new RollbackCheck({ ...deps, onNewOrigin: () => undefined });
  await world.run(push(metadata, imageNamed("two")));

  kv.isFull = true;
  rollbackCheck.reportRollback(metadata.self.origin, 3);
  await world.runFor(60_000);
  expect([metadata.fenceReason(), metadata.writeGate.reason("identity")]).toEqual([undefined, expect.any(String)]);
  kv.isFull = false;
  await world.runFor(60_000);

  expect(metadata.fenceReason()?.message).toMatch(/restored or copied/);
  await world.run(rollbackCheck.stop());
});

test("an audit whose batch is refused by a full disk is repeated later, and stops nothing else", async () => {
  const { world, kv, metadata, deps } = await startNode();
  const workers = new Workers(deps);
  const audit = await world.run(
    AntiEntropy.open({ ...deps, workers, floor: { isApplied: true }, random: countingRandom(1) }),
  );
  workers.start();

  // Some of these writes always wait for the batch before theirs, and the audit's read waits with them.
  const pushes = ["two", "three", "four"].map(async (name) => {
    for (let times = 0; times < 20; times += 1) await push(metadata, imageNamed(name)).catch(String);
  });
  kv.isFull = true;
  const asked = audit.answer({ kind: "groups", root: 0n });
  await world.run(Promise.all(pushes));
  kv.isFull = false;
  await world.run(audit.prepare());

  expect([asked.isReady, audit.answer({ kind: "groups", root: 0n }).isReady]).toEqual([false, true]);
  await world.run(workers.stop());
});
