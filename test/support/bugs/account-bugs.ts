/** Deliberate bugs in accounts and admission. See `deliberate-bugs.ts`. */
export const ACCOUNT_BUGS = [
  {
    name: "join a cluster with changes that it has not admitted",
    breaks: "nothing enters unadmitted",
    file: "nodes/protocol/admission.ts",
    correct: "return other.isReady && own.isAdmitted;",
    wrong: "return other.isReady;",
    seed: 7,
    scenario: "accounts",
  },
  {
    name: "let the clock decide whether a write saw a removal",
    breaks: "ended access stays ended",
    file: "shared/auth/removal.ts",
    correct: "if (value?.after === undefined) return",
    wrong: "return",
    seed: 8,
    scenario: "accounts",
  },
  {
    name: "bring the own signing key into the cluster",
    breaks: "ended access stays ended",
    file: "nodes/cluster/admission/join-domain.ts",
    correct: "await drop(SIGNING_KEYS, SIGNING_KEY_NAME);",
    wrong: "",
    scenario: "accounts",
  },
  {
    name: "let the clock decide between adding a member and taking it out",
    breaks: "ended access stays ended",
    file: "nodes/cluster/accounts/groups.ts",
    correct: "valuesInForce(versions, removals",
    wrong: "valuesInForce(versions.slice(0, 1), removals",
    seed: 18,
    scenario: "accounts",
  },
] as const;
