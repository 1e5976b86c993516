import { expect, test } from "vitest";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { World } from "../../../cluster-sim/world.ts";
import { readRepositoryPulls } from "../../../nodes/storage/images/pull-rows.ts";
import { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { encodeNumber } from "../../../nodes/storage/schema/rows.ts";
import { parseClusterId, parseNodeId, parseRegion } from "../../../shared/cluster/identity.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";

test("a page of last pulls ends with a whole repository, and a skipped push is no pull", async () => {
  const world = new World(1);
  const ports = {
    kv: new SimKv(),
    clock: new SimClock(world),
    telemetry: new SimTelemetry(),
    random: world.prngFor("a"),
  };
  const self = { cluster: parseClusterId("test"), node: parseNodeId("eu-1"), region: parseRegion("eu") };
  const metadata = await world.run(Metadata.open(ports, self));
  const [app, below, pushed] = [parseRepositoryName("app"), parseRepositoryName("app/x"), parseRepositoryName("new")];
  const rows = new Map([
    [keys.PULLS.row(app, parseTag("a")), 1],
    [keys.PULLS.row(app, parseTag("b")), 3],
    [keys.PULLS.row(app, parseTag("c")), 2],
    [keys.PULLS.row(below, parseTag("a")), 4],
    [keys.OTHER_USES.row(pushed, parseTag("a"), "push"), 5],
  ]);
  await world.run(
    metadata.transact("test", async (transaction) => {
      for (const [key, atMs] of rows) transaction.putLocal(key, encodeNumber(atMs));
    }),
  );

  const first = await world.run(readRepositoryPulls(metadata.bulkReads, undefined, 2));
  const second = await world.run(readRepositoryPulls(metadata.bulkReads, first.next, 2));

  expect(first).toEqual({ pulledMs: new Map([[app, 3]]), next: app });
  expect(second).toEqual({ pulledMs: new Map([[below, 4]]), next: undefined });
});
