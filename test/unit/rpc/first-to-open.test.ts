import { type Duplex, PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { firstToOpen } from "../../../nodes/rpc/tunnel/first-to-open.ts";

const NEVER = new AbortController().signal;

async function refuse(): Promise<Duplex> {
  return await Promise.reject(new Error("refused"));
}

test("attempts go on after a refusal while an earlier one has no answer", async () => {
  const stream = new PassThrough();
  const attempts = [async () => await Promise.withResolvers<Duplex>().promise, refuse, async () => stream];

  expect(await firstToOpen(async () => await (attempts.shift() ?? refuse)(), NEVER)).toBe(stream);
});

test("a refusal of the only attempt fails at once", async () => {
  const attempts = [refuse, async () => new PassThrough()];

  await expect(firstToOpen(async () => await (attempts.shift() ?? refuse)(), NEVER)).rejects.toThrow("refused");
});
