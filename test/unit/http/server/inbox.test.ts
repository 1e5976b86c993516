import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { Inbox } from "../../../../nodes/http/tls/inbox.ts";
import { fakeThreadCpu } from "../../../support/fake-thread-cpu.ts";

/** An inbox with three requests that each use up a slice. No other time passes unless the test says so. */
function busyInbox(threads: { areBehind: boolean }) {
  vi.useFakeTimers({ toFake: ["performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const inbox = new Inbox(() => threads.areBehind);
  const served: number[] = [];
  for (const request of [1, 2, 3]) {
    inbox.add(() => {
      served.push(request);
      vi.advanceTimersByTime(2);
    });
  }
  return { inbox, served };
}

test("requests pause while connections arrive, up to a limit of CPU time", async () => {
  const useCpu = fakeThreadCpu();
  const { inbox, served } = busyInbox({ areBehind: false });
  const connect = async (count: number) => {
    for (let done = 0; done < count; done += 1) {
      inbox.onConnection();
      await nextTurn();
    }
  };

  await connect(10);
  vi.advanceTimersByTime(100);
  await connect(10);
  expect(served).toEqual([1]);
  useCpu(100);
  await connect(10);
  expect(served).toEqual([1, 2]);
  await expect.poll(() => served).toEqual([1, 2, 3]);
});

test("requests pause while the TLS threads are behind with their handshakes", async () => {
  const threads = { areBehind: true };
  const { served } = busyInbox(threads);

  for (let iteration = 0; iteration < 10; iteration += 1) await nextTurn();

  expect(served).toEqual([1]);
  threads.areBehind = false;
  await expect.poll(() => served).toEqual([1, 2, 3]);
});
