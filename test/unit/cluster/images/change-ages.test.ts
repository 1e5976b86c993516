import { expect, test } from "vitest";
import { SimClock } from "../../../../cluster-sim/ports/sim-clock.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { ChangeAges } from "../../../../nodes/cluster/images/change-ages.ts";
import type { ChangeLog } from "../../../../nodes/storage/feed/change-log.ts";
import { Listeners } from "../../../../shared/collections/listeners.ts";

type Listener = Parameters<ChangeLog["onAppended"]>[0];

test("a subscriber that is always a little behind is only as late as the oldest change that it has yet to see", async () => {
  const world = new World();
  const listeners = new Listeners<Parameters<Listener>>();
  const log = { head: 0, onAppended: listeners.add };
  let position = 0;
  const ages = new ChangeAges(log, new SimClock(world), () => position);
  for (log.head of [1, 2, 3]) {
    listeners.notify([]);
    await world.runFor(10_000);
  }

  const agesMs = [0, 1, 2, 3].map((seen) => {
    position = seen;
    return ages.oldestMs();
  });

  expect(agesMs).toEqual([30_000, 20_000, 10_000, 0]);
});
