import { expect, test } from "vitest";
import { upstreamResultFromMessage, upstreamResultToMessage } from "../../../nodes/codec/upstream-questions.ts";
import { blockedError, isBlockedAtUpstream } from "../../../shared/cluster/upstream-error.ts";

const RELEASED = "blocked by the security policy of hub: unsigned";
const EMPTY = { manifest: null, tags: null, referrers: null, catalog: null };

test.each([
  [{ kind: "denied", message: "any wording", isBlocked: true }, true],
  [{ kind: "denied", message: RELEASED, isBlocked: false }, false],
  [{ kind: "denied", message: RELEASED }, true],
  [{ kind: "denied", message: "401" }, false],
  [{ kind: "invalid", message: RELEASED }, false],
])("the flag decides whether a pull is blocked, and the text only for a released peer: %j", (failure, isBlocked) => {
  expect(isBlockedAtUpstream(upstreamResultFromMessage({ ...EMPTY, failure }).failure)).toBe(isBlocked);
});

test("a blocked pull is sent with the flag, and with the text that released peers match", () => {
  expect(upstreamResultToMessage({ failure: blockedError("hub", "unsigned") })).toEqual({
    failure: { kind: "denied", message: RELEASED, isBlocked: true },
  });
});
