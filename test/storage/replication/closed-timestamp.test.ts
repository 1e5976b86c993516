/** A node's promise about its own timestamps, over restarts and clocks that are set back. */
import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { decodeOp } from "../../../shared/crdt/change.ts";
import { hlcAt, wallMsOf } from "../../../shared/crdt/hlc.ts";
import { CLOCK_AHEAD_MS_MAX, CLOCK_QUARANTINE_MS } from "../../../shared/limits.ts";
import { parseTag } from "../../../shared/oci/reference.ts";
import { imageNamed, openMetadata, push, stillClock } from "../../support/fixtures/metadata-fixture.ts";

const NOW_MS = 1_700_000_000_000;

async function latestOf(metadata: Metadata): Promise<bigint> {
  const { origin } = metadata.self;
  const batch = await metadata.opsFrom(origin, metadata.upto(origin));
  return batch === undefined ? -1n : (decodeOp(batch.ops[0] ?? new Uint8Array()).register.versions[0]?.hlc ?? -1n);
}

test("the closed timestamp survives a restart, even when the clock was set back", async () => {
  const kv = new SimKv();
  const clock = stillClock(NOW_MS);
  const before = await openMetadata(kv, "eu", { clock });
  clock.move(400);
  const promised = before.closedHlc();
  clock.move(-5_000);

  const after = await openMetadata(kv, "eu", { clock });
  await push(after, imageNamed("one"), [parseTag("v1")]);

  expect(promised).toBe(hlcAt(NOW_MS + 400) - 1n);
  expect(await latestOf(after)).toBeGreaterThan(promised);
  expect(wallMsOf(after.closedHlc())).toBeLessThanOrEqual(NOW_MS + 400 + CLOCK_AHEAD_MS_MAX);
});

test("the closed timestamp does not advance beyond the durable ceiling, and continues once a higher one is durable", async () => {
  const clock = stillClock(NOW_MS);
  const eu = await openMetadata(new SimKv(), "eu", { clock });
  clock.move(3_000);

  const first = eu.closedHlc();
  // Batches become durable in order, so after this write the raised ceiling is durable, too.
  await eu.transact("tester", async () => await Promise.resolve());
  const second = eu.closedHlc();

  expect(first).toBe(hlcAt(NOW_MS + CLOCK_AHEAD_MS_MAX));
  expect(second).toBe(hlcAt(NOW_MS + 3_000) - 1n);
});

test("the closed timestamp of a fenced node stands still, even below its ceiling", async () => {
  const clock = stillClock(NOW_MS);
  const eu = await openMetadata(new SimKv(), "eu", { clock });
  const promised = eu.closedHlc();

  eu.fence(new Error("a sync has failed"));
  clock.move(400);

  expect(eu.closedHlc()).toBe(promised);
  expect(eu.closedAgoMs()).toBe(0);
});

test("a closed timestamp from a clock that was far ahead is reported at each start, until other nodes accept it", async () => {
  const kv = new SimKv();
  const clock = stillClock(NOW_MS);
  await openMetadata(kv, "eu", { clock });
  clock.move(-7_200_000);
  const telemetry = new SimTelemetry();

  const { self } = await openMetadata(kv, "eu", { clock, telemetry });
  clock.move(7_200_000);
  await openMetadata(kv, "eu", { clock, telemetry });

  const until = new Date(NOW_MS + CLOCK_AHEAD_MS_MAX - CLOCK_QUARANTINE_MS).toISOString();
  expect(telemetry.logs.filter(({ level }) => level === "warn")).toEqual([
    {
      level: "warn",
      event: expect.stringContaining("this node's clock was far ahead"),
      fields: { origin: self.origin, until },
    },
  ]);
});

test("the closed timestamp advances without notifying the listeners for changes", async () => {
  const clock = stillClock(NOW_MS);
  const eu = await openMetadata(new SimKv(), "eu", { clock });
  let heard = 0;
  eu.onCommitted(() => {
    heard += 1;
  });
  clock.move(3_000);

  eu.closedHlc();
  await eu.transact("tester", async () => await Promise.resolve());

  expect(heard).toBe(0);
});
