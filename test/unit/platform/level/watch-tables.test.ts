import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { afterEach, beforeEach, expect, test } from "vitest";

import { SimTelemetry } from "../../../../cluster-sim/ports/sim-telemetry.ts";
import { SimTimers } from "../../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { Notifier } from "../../../../nodes/cluster/runtime/notifier.ts";
import { LevelStore } from "../../../../nodes/platform/level/level-store.ts";
import { readMarkedTables } from "../../../../nodes/platform/level/level-tables.ts";
import { TABLES_RECHECK_MS, watchTables } from "../../../../nodes/platform/level/watch-tables.ts";
import { TABLES_WATCH_MS, TABLES_WATCH_START_MS } from "../../../../shared/limits.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

/** More simulated time than it takes to check a few tables. */
const LOOK_MS = 2_000;

let directory: string;
let remove: () => Promise<void>;
beforeEach(async () => {
  const folder = await temporaryFolder();
  remove = folder.remove;
  directory = join(folder.path, "meta");
  const store = await LevelStore.open(directory);
  await store.write([{ kind: "put", key: Buffer.from("key"), value: Buffer.alloc(10_000, "value") }]);
  await store.flush();
  await store.close();
});
afterEach(async () => await remove());

async function corruptTables(): Promise<readonly string[]> {
  const names = (await readdir(directory)).filter((name) => name.endsWith(".ldb"));
  for (const name of names) {
    const bytes = await readFile(join(directory, name));
    bytes[10] = 0x10 ^ (bytes[10] ?? 0);
    await writeFile(join(directory, name), bytes);
  }
  return names.toSorted();
}

test("corrupt tables are detected within a day, and at once when a row could not be read", async () => {
  for (const isRead of [false, true]) {
    const world = new World();
    const unreadable = new Notifier();
    const stopping = new AbortController();
    const deps = { directory, unreadable, timers: new SimTimers(world), telemetry: new SimTelemetry() };
    let isOver = false;
    const watching = watchTables(deps, stopping.signal).then(() => {
      isOver = true;
    });
    // The files are real, so simulated time stands still unless the watch waits for a timer.
    const isAtDisk = (): boolean => world.pending === 0 && !isOver;
    const pass = async (durationMs: number): Promise<void> => {
      for (const end = world.nowMs + durationMs; world.nowMs < end; await world.runFor(50)) {
        do await setImmediate();
        while (isAtDisk());
      }
    };
    await pass(TABLES_WATCH_START_MS + LOOK_MS);
    const names = await corruptTables();
    await pass(TABLES_RECHECK_MS + 2 * LOOK_MS);
    expect(isOver).toBe(false);

    if (isRead) unreadable.notify();
    else await world.runFor(TABLES_WATCH_MS);
    await pass(TABLES_RECHECK_MS + 2 * LOOK_MS);

    expect([isOver, (await readMarkedTables(directory)).toSorted()]).toEqual([true, names]);
    await watching;
    // Repairs the tables for the next round.
    await corruptTables();
  }
});
