import type { Worker } from "node:worker_threads";
import { expect, onTestFinished, test } from "vitest";
import { PasswordHasher } from "../../../../nodes/http/auth/password-hasher.ts";

async function countingHasher() {
  const hasher = new PasswordHasher();
  onTestFinished(async () => await hasher.close());
  const counts = { hashes: 0 };
  process.once("worker", (worker: Worker) => worker.on("message", () => (counts.hashes += 1)));
  const hash = await hasher.hash("correct", "");
  counts.hashes = 0;
  const logIn = async (password: string, hosts: number) =>
    await Promise.all(
      Array.from({ length: hosts }, async (_, host) => await hasher.findMatch(password, [hash], `host ${host}`)),
    );
  return { hasher, hash, counts, logIn };
}

test("a hundred hosts that log in with one password cost one slow hash", async () => {
  const { hash, counts, logIn } = await countingHasher();

  expect(new Set(await logIn("correct", 100))).toEqual(new Set([hash]));
  expect(counts).toEqual({ hashes: 1 });
});

test("every wrong password costs a slow hash, also after a login", async () => {
  const { counts, logIn } = await countingHasher();
  await logIn("correct", 1);

  expect(await logIn("wrong", 3)).toEqual([undefined, undefined, undefined]);
  expect(counts).toEqual({ hashes: 4 });
});

test("a password that was correct is refused once it has been changed", async () => {
  const { hasher, logIn } = await countingHasher();
  await logIn("correct", 1);

  expect(await hasher.findMatch("correct", [await hasher.hash("changed", "")], "host 0")).toBeUndefined();
});
