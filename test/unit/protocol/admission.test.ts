import { expect, test } from "vitest";
import {
  type AdmissionFacts,
  type AdmissionParty,
  decideForLegacyNode,
  mustDropAccounts,
} from "../../../nodes/protocol/admission.ts";

const BOTH = [false, true];
const EMPTY: AdmissionParty = { isReady: true, hasChanges: false, isAdmitted: true, isListed: false };
const USED: AdmissionParty = { ...EMPTY, hasChanges: true, isAdmitted: false };
const PARTIES = [EMPTY, USED, { ...USED, isAdmitted: true }].flatMap((party) =>
  BOTH.map((isListed) => ({ ...party, isListed })),
);
const pending = (party: AdmissionParty): AdmissionParty => ({ ...party, isReady: false });
const meeting = (own: AdmissionParty, other: AdmissionParty, isOtherOlder = false): AdmissionFacts => ({
  own,
  other,
  isOtherOlder,
  hasConsent: false,
  isNewcomer: true,
});

test("two ready nodes never both give way, and an older one with changes never does", () => {
  const wrong = PARTIES.flatMap((older) =>
    PARTIES.filter(
      (younger) =>
        mustDropAccounts(meeting(older, younger)) &&
        (older.hasChanges || mustDropAccounts(meeting(younger, older, true))),
    ),
  );

  expect(wrong).toEqual([]);
});

test.each([
  ["a member during a rolling upgrade", "member", meeting(USED, USED), true, "trust"],
  ["a new node", "member", meeting(USED, pending(EMPTY)), false, "trust"],
  ["a node that took pushes", "member", meeting(USED, pending(USED)), false, "refuse"],
  ["another cluster", "member", meeting(USED, USED), false, "refuse"],
  ["the cluster, seen from a wiped node", "member", meeting(EMPTY, USED), false, "give-way"],
  ["the cluster, seen from an open node", "founding", meeting(pending(USED), USED), false, "give-way"],
  ["a node that may pass pushes on", "founding", meeting(pending(USED), pending(EMPTY)), false, "refuse"],
  ["the cluster, seen from an empty node", "waiting", meeting(pending(EMPTY), USED), false, "trust"],
  ["the cluster, seen from a node that took pushes", "waiting", meeting(pending(USED), USED), false, "refuse"],
] as const)("a peer of an older release: %s", (...[, position, met, hasSharedHistory, verdict]) => {
  expect(decideForLegacyNode(met, position, hasSharedHistory)).toBe(verdict);
});
