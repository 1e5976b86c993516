/** Deliberate bugs that cost a release. See `deliberate-bugs.ts`. */
export const RELEASE_BUGS = [
  {
    name: "let a delete of a part win against a tag that it had not seen",
    breaks: "no release is lost",
    file: "nodes/storage/images/writes-needing.ts",
    correct: "manifests.add(parent);",
    wrong: "",
    seed: 12,
    scenario: "promotions",
  },
  {
    name: "let a delete of a part win against a push without a tag",
    breaks: "a push keeps its parts",
    file: "nodes/storage/images/writes-needing.ts",
    correct: "if (!isRoot && !referrerLists.has(digest))",
    wrong: "if (false)",
    seed: 9,
    scenario: "garbage",
  },
  {
    name: "leave the write concern of a signature to the tag that follows",
    breaks: "a signed release survives",
    file: "nodes/cluster/placement/concern-scope.ts",
    correct: "isUntagged ? futureRules :",
    wrong: "isUntagged ? [] :",
    // A tag that is set last waits for the signature too.
    also: [
      {
        file: "nodes/registry/manifests/push-manifest.ts",
        correct: "return await store(transaction);",
        wrong: "const stored = await store(transaction); await writeTags(transaction, push); return stored;",
      },
    ],
    scenario: "promotions",
  },
  {
    name: "take an index for restored although a child is deleted",
    breaks: "an undelete is whole",
    file: "nodes/registry/undelete/restore-image.ts",
    correct: "const restore = await planWithAttachments(deleted, wanted);",
    wrong:
      "if (await deleted.content.reader.manifestLink(repo, digest)) return { digest }; const restore = await planWithAttachments(deleted, wanted);",
    scenario: "promotions",
    seed: 3,
  },
  {
    name: "move an immutable tag",
    breaks: "I11 immutability",
    file: "nodes/registry/policy/immutable-tags.ts",
    correct: "if (current === target) return;",
    wrong: "if (target !== undefined) return;",
    scenario: "promotions",
  },
  {
    name: "overlook pulls that are not stored yet",
    breaks: "retention spares what is pulled",
    file: "nodes/cluster/pulls/pull-recorder.ts",
    correct: "Math.max(storedMs, pending[index] ?? 0)",
    wrong: "storedMs",
    // The jobs seldom pull a tag twice, and a first pull would be stored at once.
    also: [{ file: "nodes/cluster/pulls/pull-recorder.ts", correct: "this.#firstPulls.store(key);", wrong: ";" }],
    scenario: "promotions",
  },
] as const;
