import { type Duplex, PassThrough } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { AttemptBudget, firstToOpen } from "../../../nodes/rpc/tunnel/first-to-open.ts";

const NEVER = new AbortController().signal;

async function refuse(): Promise<Duplex> {
  return await Promise.reject(new Error("refused"));
}

test("attempts go on after a refusal while an earlier one has no answer", async () => {
  const stream = new PassThrough();
  const attempts = [async () => await Promise.withResolvers<Duplex>().promise, refuse, async () => stream];

  expect(await firstToOpen(async () => await (attempts.shift() ?? refuse)(), new AttemptBudget(), NEVER)).toBe(stream);
});

test("a refusal of the only attempt fails at once", async () => {
  const attempts = [refuse, async () => new PassThrough()];

  await expect(
    firstToOpen(async () => await (attempts.shift() ?? refuse)(), new AttemptBudget(), NEVER),
  ).rejects.toThrow("refused");
});

test("a load balancer that answers nothing gets one attempt for each connection, until one opens", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const budget = new AttemptBudget();
  const countUnansweredAttempts = async (): Promise<number> => {
    const answer = Promise.withResolvers<Duplex>();
    const open = vi.fn(async () => await answer.promise);
    const failure = firstToOpen(open, budget, NEVER).catch(() => undefined);
    await vi.advanceTimersByTimeAsync(5_000);
    answer.reject(new Error("timed out"));
    await failure;
    return open.mock.calls.length;
  };

  expect(await Array.fromAsync({ length: 5 }, countUnansweredAttempts)).toEqual([8, 8, 3, 1, 1]);
  await firstToOpen(async () => new PassThrough(), budget, NEVER);
  expect(await countUnansweredAttempts()).toBe(3);
});
