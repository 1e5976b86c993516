import { expect, test } from "vitest";
import { ENDED_TOKENS_MAX } from "../../../shared/auth/ended-tokens.ts";
import type { Member } from "../../support/simulated/sim-cluster.ts";
import { accountsOf, startPair } from "./secure-cluster.ts";

const HOUR_MS = 3_600_000;
const WORKER_PERIOD_MS = 10 * 60_000;

async function logOut(member: Member, id: string, account = "alice", lifetimeMs = HOUR_MS): Promise<void> {
  const expiresMs = member.clock.wallMs() + lifetimeMs;
  await member.run(async ({ accounts }) => await accounts.endedTokens.end(account, { id, expiresMs }));
}

function endedAt(member: Member, ...ids: readonly string[]): readonly string[] {
  return ids.filter((id) => accountsOf(member).endedTokens.has("alice", id));
}

test("logouts at both sides of a cut all hold, also after a restart", async () => {
  const { eu, ap, duringCut } = await startPair();

  await duringCut(async () => {
    await logOut(eu, "in eu");
    await logOut(ap, "in ap");
  });
  await ap.stop();
  await ap.start();

  for (const member of [eu, ap]) expect(endedAt(member, "in eu", "in ap", "other")).toEqual(["in eu", "in ap"]);
});

test("a clock that jumps ahead erases no record, and the time that really passes erases the expired ones", async () => {
  const { cluster, eu, ap, settle } = await startPair();
  await logOut(eu, "token");
  await logOut(eu, "session", "alice", 24 * HOUR_MS);
  await settle();

  ap.clock.shift(1_000 * HOUR_MS);
  await ap.run(async ({ accounts }) => await accounts.endedTokens.eraseExpired());
  ap.clock.shift(-1_000 * HOUR_MS);
  expect(endedAt(ap, "token", "session")).toEqual(["token", "session"]);

  for (const { clock } of [eu, ap]) clock.elapse(2 * HOUR_MS);
  await cluster.world.runFor(WORKER_PERIOD_MS);
  for (const member of [eu, ap]) expect(endedAt(member, "token", "session")).toEqual(["session"]);
});

test("a node whose clock has long been ahead of the only other node's erases none of its records", async () => {
  const { eu, ap, settle } = await startPair();
  ap.clock.shift(1_000 * HOUR_MS);
  // The node notices the jump now, and believes it after the hours that follow.
  ap.parts.storage.ageClock.now();
  for (const { clock } of [eu, ap]) clock.elapse(3 * HOUR_MS);
  await settle();
  await logOut(eu, "token");
  await settle();

  await ap.run(async ({ accounts }) => await accounts.endedTokens.eraseExpired());
  await settle();

  expect(endedAt(eu, "token")).toEqual(["token"]);
});

test("an account's logouts beyond the limit are refused until some expire, and none is forgotten", async () => {
  const { eu, ap, settle } = await startPair();
  await settle();
  await ap.stop();
  for (let count = 1; count <= ENDED_TOKENS_MAX; count++) await logOut(eu, `token ${count}`);

  await expect(logOut(eu, "refused")).rejects.toThrow(
    `alice has already logged out of ${ENDED_TOKENS_MAX} recent logins`,
  );
  await logOut(eu, "of another account", "bob");
  expect(endedAt(eu, "token 1", "refused")).toEqual(["token 1"]);

  eu.clock.elapse(2 * HOUR_MS + 1);
  await logOut(eu, "later");
  expect(endedAt(eu, "token 1", "later")).toEqual(["later"]);
});
