/** Deliberate bugs in how the nodes of a region act as one registry. See `deliberate-bugs.ts`. */
const REGION = "nodes/cluster/region";
const STALE_READ = { breaks: "I28 regional visibility", scenario: "region" } as const;
const TWO_WINNERS = { breaks: "I29 one winner", scenario: "region" } as const;
const REPLACED = { breaks: "I30 a release keeps its digest", scenario: "immutable" } as const;

export const REGION_BUGS = [
  {
    name: "acknowledge a delete before the neighbours have it",
    file: "nodes/registry/consistency/visible-in-region.ts",
    correct: "if (token !== undefined) await neighbourAcks.wait();",
    wrong: "",
    ...STALE_READ,
  },
  {
    name: "confirm a write before the bytes of its manifest have arrived",
    file: `${REGION}/await-writes.ts`,
    correct: "if (isLinked && (await reader.manifest(repo, digest)) === undefined) return false;",
    wrong: "",
    ...STALE_READ,
  },
  {
    name: "release a claim before its tag has reached the owner",
    file: `${REGION}/claim-table.ts`,
    correct: "(await absentTags(metadata, claim)).length === 0",
    wrong: "true",
    seed: 4,
    ...TWO_WINNERS,
  },
  {
    name: "set the tag of a release first",
    file: "nodes/registry/manifests/push-manifest.ts",
    correct: "return await store(transaction);",
    wrong: "const stored = await store(transaction); await writeTags(transaction, push); return stored;",
    // Otherwise each refusal says that the tag may exist, which is true and allowed.
    also: [
      {
        file: "nodes/registry/manifests/commit-tags.ts",
        correct: "throw mayExist ? unconfirmed(cause) : cause;",
        wrong: "throw cause;",
      },
    ],
    seed: 3,
    ...REPLACED,
  },
  {
    name: "set an immutable tag without a quorum, unless it has a write concern",
    file: "nodes/cluster/placement/write-concern.ts",
    correct: "failing.length === 0 && quorums.length === 0",
    wrong: "failing.length === 0",
    ...REPLACED,
  },
  {
    name: "let a minority of a region agree to an immutable tag",
    file: "nodes/protocol/quorum.ts",
    correct: "needsEveryRegion(quorum) ? members.some",
    wrong: "true ? members.some",
    story: "partition-through-a-region",
    ...REPLACED,
  },
  {
    name: "let a client skip the push of an unconfirmed tag",
    file: "nodes/registry/manifests/quorum-write.ts",
    correct: 'if (quorums.length === 0) return "met";',
    wrong: 'return "met";',
    story: "head-finds-an-unconfirmed-tag",
    ...REPLACED,
  },
  {
    name: "let one node of a single region set an immutable tag",
    file: "nodes/protocol/quorum.ts",
    correct: "votersOf(quorum).length < 2",
    wrong: "voters.size < 2",
    ...REPLACED,
  },
  {
    name: "free the name of an expired immutable tag",
    file: "nodes/cluster/retention/delete-expired.ts",
    correct: "await transaction.expireTag({ repo, tag }, digest);",
    wrong: 'await transaction.set({ kind: "tag", repo, tag }, { kind: "removed" });',
    ...REPLACED,
  },
  {
    name: "forget the tombstone that binds an expired name",
    file: "shared/floor/floor.ts",
    correct: "return register.versions.every((version) => boundDigestOf(version) === undefined);",
    wrong: "return true;",
    ...REPLACED,
  },
  {
    name: "reserve a window by a clock that is hours ahead",
    file: `${REGION}/reservation-table.ts`,
    correct: "if (aheadMs <= WINDOW_AHEAD_MS_MAX) return;",
    wrong: "return;",
    also: [{ file: `${REGION}/reservation-table.ts`, correct: "this.#shortenFarWindows();", wrong: "" }],
    ...REPLACED,
  },
] as const;
