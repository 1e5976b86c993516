import { expect, test } from "vitest";
import { SimClock } from "../../../../cluster-sim/ports/sim-clock.ts";
import { SimTimers } from "../../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { DeadlineError, RequestDeadline } from "../../../../nodes/cluster/runtime/request-deadline.ts";
import { RESPONSE_DEADLINE_MS } from "../../../../shared/limits.ts";

/** Starts a request whose work makes progress until told otherwise. */
function startRequest() {
  const world = new World();
  const clock = new SimClock(world);
  const startMs = clock.monotonicMs();
  const deadline = new RequestDeadline({ clock, timers: new SimTimers(world) }, () => startMs);
  const work = Promise.withResolvers<string>();
  const request = { isProgressing: true, finish: work.resolve, outcomes: new Array<unknown>() };
  const record = (outcome: unknown): number => request.outcomes.push(outcome);
  deadline.exemptWhile(() => request.isProgressing);
  deadline.enforce(work.promise).then(record, record);
  return { world, request };
}

test("work that makes progress past the deadline and then hangs is refused", async () => {
  const { world, request } = startRequest();
  await world.runFor(2 * RESPONSE_DEADLINE_MS);
  expect(request.outcomes).toEqual([]);

  request.isProgressing = false;
  await world.runFor(5_000);

  expect(request.outcomes).toEqual([expect.any(DeadlineError)]);
});

test("work that ends just after its last progress is still answered", async () => {
  const { world, request } = startRequest();
  await world.runFor(2 * RESPONSE_DEADLINE_MS);

  request.isProgressing = false;
  await world.runFor(2_400);
  request.finish("answer");
  await world.runFor(1);

  expect(request.outcomes).toEqual(["answer"]);
});

test("work without progress gets no more time than the deadline", async () => {
  const { world, request } = startRequest();

  request.isProgressing = false;
  await world.runFor(RESPONSE_DEADLINE_MS);

  expect(request.outcomes).toEqual([expect.any(DeadlineError)]);
});
