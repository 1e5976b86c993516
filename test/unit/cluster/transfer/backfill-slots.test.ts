import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { Tasks } from "../../../../nodes/cluster/runtime/tasks.ts";
import { BLOB_FETCHES_MAX, TransferScheduler } from "../../../../nodes/cluster/transfer/transfer-scheduler.ts";

test("a backlog gives half of the places to new copies, and no more", async () => {
  const scheduler = new TransferScheduler();
  const tasks = new Tasks();
  const running = { backlog: 0, new: 0 };
  const begin = async (kind: keyof typeof running): Promise<void> => {
    const left = Promise.withResolvers<undefined>();
    const transfer = { isWaitedFor: false, preempt: () => left.resolve(undefined) };
    if (kind === "backlog") scheduler.markAsBackfill(transfer);
    await scheduler.slotsOf("peer:eu").take(transfer, async () => {
      running[kind] += 1;
      await left.promise;
      running[kind] -= 1;
    });
  };

  for (let index = 0; index < 2 * BLOB_FETCHES_MAX; index += 1) tasks.begin(async () => await begin("backlog"));
  for (let index = 0; index < BLOB_FETCHES_MAX; index += 1) tasks.begin(async () => await begin("new"));
  await setImmediate();

  expect(running).toEqual({ backlog: BLOB_FETCHES_MAX / 2, new: BLOB_FETCHES_MAX / 2 });
});
