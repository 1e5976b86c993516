import { expect, test } from "vitest";
import type { SeenRemovals } from "../../../../shared/auth/account.ts";
import { type AccountRemoval, hasSeenAll, seenRemovals, valuesInForce } from "../../../../shared/auth/removal.ts";
import { documentWith, EU, US, versionOf } from "../../../support/fixtures/documents.ts";

type Account = { readonly after?: SeenRemovals };

const REMOVAL: AccountRemoval = { after: {}, hidden: [] };
/** Two regions have removed the account concurrently. */
const REMOVALS = documentWith(
  versionOf(REMOVAL, { origin: EU, seq: 5, atMs: 200 }),
  versionOf(REMOVAL, { origin: US, seq: 7, atMs: 100 }),
);

test.for<[string, SeenRemovals, boolean]>([
  ["both", { [EU]: 5, [US]: 7 }, true],
  ["later ones", { [EU]: 6, [US]: 8 }, true],
  ["only one", { [EU]: 5 }, false],
  ["one, and the write just before the other", { [EU]: 5, [US]: 6 }, false],
  ["none", {}, false],
])("a write is valid only if it had seen every removal, however late it is: %s", ([, after, isValid]) => {
  expect(valuesInForce([versionOf({ after }, { atMs: 999 })], REMOVALS)).toEqual(isValid ? [{ after }] : []);
  expect(hasSeenAll({ after }, { [EU]: 5, [US]: 7 })).toBe(isValid);
});

test.for([
  [200, false],
  [201, true],
] as const)("a write of an older release must be later than every removal: at %i, %s", ([atMs, isValid]) => {
  expect(valuesInForce([versionOf<Account>({}, { atMs })], REMOVALS)).toEqual(isValid ? [{}] : []);
});

test("a concurrent delete wins over a later write", () => {
  const [write, deletion] = [versionOf<Account>({}, { atMs: 2 }), versionOf<Account>(undefined, { atMs: 1 })];

  expect(valuesInForce([write], undefined)).toEqual([{}]);
  expect(valuesInForce([write, deletion], undefined)).toEqual([]);
});

test("a new write has seen the removals here, those that they had seen, and those that its account had seen", () => {
  const removals = documentWith(versionOf({ after: { [US]: 7 }, hidden: [] }, { origin: EU, seq: 5 }));

  expect(seenRemovals(undefined, undefined)).toEqual({});
  expect(seenRemovals(removals, undefined)).toEqual({ [EU]: 5, [US]: 7 });
  expect(seenRemovals(removals, { after: { [EU]: 9, [US]: 2 } })).toEqual({ [EU]: 9, [US]: 7 });
});

test("a removal counts even if its value cannot be read", () => {
  const removals = documentWith(versionOf<AccountRemoval>(undefined, { origin: EU, seq: 5 }));

  expect(seenRemovals(removals, undefined)).toEqual({ [EU]: 5 });
  expect(valuesInForce([versionOf({ after: {} })], removals)).toEqual([]);
});
