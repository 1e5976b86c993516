import { expect, test } from "vitest";
import { SimClock } from "../../../../cluster-sim/ports/sim-clock.ts";
import { SimTimers } from "../../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { RangeDemand } from "../../../../nodes/cluster/transfer/range/range-demand.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";

const MIB = 1024 * 1024;
const GIB = 1024 * MIB;
const LAYER = { digest: digestOf(Buffer.from("model")), size: 200 * GIB };
const NEVER = new AbortController().signal;

/** Returns whether each of `count` consecutive parts joins the transfer, which has received `receivedBytes`. */
async function joins(start: number, partBytes: number, count: number, receivedBytes = 0): Promise<readonly boolean[]> {
  const world = new World();
  const demand = new RangeDemand({ clock: new SimClock(world), timers: new SimTimers(world) });
  const blob = { ...LAYER, missingBytes: LAYER.size - receivedBytes, isFetching: receivedBytes > 0 };
  const results: boolean[] = [];
  for (let at = start; results.length < count; at += partBytes) {
    results.push(await world.run(demand.noteRequest(blob, { start: at, end: at + partBytes }, NEVER)));
  }
  return results;
}

test("a download of 200 GiB in parts shares a transfer from its seventeenth part on", async () => {
  expect((await joins(0, 8 * MIB, 20)).indexOf(true)).toBe(16);
});

test("parts that are hours ahead of the transfer do not wait for it", async () => {
  expect(await joins(100 * GIB, 64 * MIB, 200, GIB)).not.toContain(true);
});

test("parts just ahead of the transfer share it", async () => {
  expect((await joins(100 * GIB, 64 * MIB, 20, 99 * GIB)).at(-1)).toBe(true);
});

test("the last of eight parts shares the transfer from its start", async () => {
  expect(await joins(175 * GIB, 25 * GIB, 1)).toEqual([true]);
});
