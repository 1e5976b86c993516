import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseNodeId, parseRegion } from "../../../../shared/cluster/identity.ts";
import { hlcOf } from "../../../../shared/crdt/hlc.ts";
import { isImport, withImportMark } from "../../../../shared/crdt/imports.ts";
import { isPendingRelease, PENDING_RELEASE_MARK, withoutMarks } from "../../../../shared/crdt/pending-releases.ts";
import { parseRepeatMark, withRepeatMark } from "../../../../shared/crdt/repeats.ts";
import { isRollback, ROLLBACK_MARK } from "../../../../shared/crdt/rollbacks.ts";
import { recordedSubject, withSubjectMark } from "../../../../shared/crdt/token-subjects.ts";
import { ACTOR_LENGTH_MAX } from "../../../../shared/limits.ts";

const PLACE = { node: parseNodeId("eu-1"), region: parseRegion("eu") };

test.each([
  ["repo:acme@65/api@74:ref:refs/heads/main", "repo:acme@65/api@74:ref:refs/heads/main"],
  ["a (b)\n\u001B\u202E", "a%20%28b%29%0A%1B%E2%80%AE"],
  ["a".repeat(73), "a".repeat(73)],
  ["a".repeat(74), `${"a".repeat(72)}…`],
  ["", undefined],
  [7, undefined],
])("the subject %j is recorded as %j", (sub, recorded) => {
  expect(recordedSubject("github", sub)).toBe(recorded);
});

test("no subject imitates another mark, or leaves too little room for it", async () => {
  const hostile = fc.constantFrom("x) (import", "x) (rollback", "x) (pending release", "x) (repeats 1", "x) (sub y");
  const subs = fc.oneof(hostile, fc.string({ unit: "binary", minLength: 1, maxLength: 200, size: "max" }));
  await fc.assert(
    fc.property(fc.constantFrom("a", "a".repeat(64)), subs, (account, sub) => {
      const tokenSubject = recordedSubject(account, sub);
      const actor = withSubjectMark(account, tokenSubject);
      const author = { ...PLACE, actor };
      expect([isImport(author), isRollback(author), isPendingRelease(author)]).toEqual([false, false, false]);
      expect(parseRepeatMark(actor)).toBeUndefined();

      const ofTags = [actor, withImportMark(actor), actor + ROLLBACK_MARK];
      const ofManifest = withImportMark(actor) + PENDING_RELEASE_MARK;
      for (const marked of [...ofTags, ofManifest]) {
        expect(withoutMarks({ ...PLACE, actor: marked })).toEqual({ ...PLACE, actor: account, tokenSubject });
      }
      const stored = [...ofTags.map((one) => withRepeatMark(one, hlcOf(10n ** 19n))), ofManifest];
      expect(Math.max(...stored.map(({ length }) => length))).toBeLessThanOrEqual(ACTOR_LENGTH_MAX);
    }),
  );
});
