import { describe, expect, test } from "vitest";
import {
  decideRetention,
  type ManifestFacts,
  nameOf,
  namesOf,
  nextExpiryMs,
  type RepositoryFacts,
  remainingTags,
} from "../../../../nodes/protocol/retention.ts";
import { hlcAt } from "../../../../shared/crdt/hlc.ts";
import { WAIT_LEASE_MS } from "../../../../shared/limits.ts";
import { parseRepositoryName, parseTag } from "../../../../shared/oci/reference.ts";
import { type PolicyDocument, parsePolicy } from "../../../../shared/policy/policy.ts";
import { DAY_MS } from "../../../../shared/units.ts";
import {
  AGES,
  type AgesByName,
  digestNamed,
  listedOf,
  NOW_MS,
  namesIn,
  pullsOf,
  tagsOf,
  type Usage,
  WEEK_MS,
  YEAR_MS,
} from "./facts.ts";

type Rule = Partial<NonNullable<PolicyDocument["retention"]>[number]>;
type Image = {
  readonly tags?: AgesByName;
  /** The tags that an import has set. */
  readonly imported?: AgesByName;
  readonly formerTags?: readonly string[];
  /** Since its push, or the loss of its last tag. A year by default. */
  readonly ageMs?: number;
  readonly children?: readonly string[];
  readonly signs?: string;
  readonly isProtected?: boolean;
};
type Images = Readonly<Record<string, Image>>;
type Circumstances = Usage & { readonly policy?: PolicyDocument; readonly gaps?: RepositoryFacts["gaps"] };

function manifestNamed(name: string, images: Images): ManifestFacts {
  const { tags = {}, formerTags = [], ageMs = YEAR_MS, children = [], signs, isProtected = false } = images[name] ?? {};
  const indexes = Object.keys(images).filter((other) => images[other]?.children?.includes(name) === true);
  return {
    hlc: hlcAt(NOW_MS - ageMs),
    firstPushMs: NOW_MS - ageMs,
    untaggedSinceMs: NOW_MS - ageMs,
    parents: [...indexes, ...(signs === undefined ? [] : [signs])].map(digestNamed),
    children: children.map(digestNamed),
    formerTags: [...Object.keys(tags), ...formerTags].map((tag) => parseTag(tag)),
    isProtected,
  };
}

/** Decides for the repository `team/app`. */
function decide(rules: readonly Rule[], images: Images, circumstances: Circumstances = {}) {
  const policy = parsePolicy({ ...circumstances.policy, retention: rules.map((rule) => ({ match: "**", ...rule })) });
  const facts = {
    repo: parseRepositoryName("team/app"),
    tags: Object.entries(images).flatMap(([name, { tags, imported }]) => [
      ...tagsOf(name, tags),
      ...tagsOf(name, imported).map((one) => ({ ...one, isImported: true })),
    ]),
    manifests: new Map(Object.keys(images).map((name) => [digestNamed(name), manifestNamed(name, images)])),
    gaps: circumstances.gaps ?? { tags: [], untilMs: 0 },
    ...listedOf(circumstances),
  };
  const pulls = pullsOf(circumstances);
  const decision = decideRetention(policy, facts, pulls, AGES);
  return { ...decision, nextInMs: nextExpiryMs(policy, { ...facts, ...decision }, pulls, AGES) - NOW_MS };
}

function deletedBy(rules: readonly Rule[], images: Images, circumstances: Circumstances = {}): string[] {
  return namesIn(decide(rules, images, circumstances).expired, images);
}

describe("tags", () => {
  const BUILDS: Images = {
    "@2": { tags: { v2: WEEK_MS } },
    "@3": { tags: { v3: WEEK_MS - 1, latest: 0 } },
    "@1": { tags: { v1: YEAR_MS } },
  };

  test.for<[Rule, string[]]>([
    [{ keepLast: 4 }, []],
    [{ keepLast: 3 }, ["v1"]],
    [{ keepLast: 0 }, ["latest", "v1", "v2", "v3"]],
    [{ keepImages: 3 }, []],
    [{ keepImages: 2 }, ["v1"]],
    [{ keepImages: 1 }, ["v1", "v2"]],
    [{ keepFor: "7d" }, ["v1", "v2"]],
    [{ keepFor: "7d", keepLast: 3 }, ["v1"]],
    [{ keepFor: "7d", keepLast: 1 }, ["v1", "v2"]],
    [{ keepTags: ["v1", "l*"] }, ["v2", "v3"]],
    [{ keepLast: 1, tags: "v*" }, ["v1", "v2"]],
    [{ keepLast: 3, match: "team/**" }, ["v1"]],
    [{ keepLast: 3, match: "team-b/**" }, []],
    [{ untagged: "1d" }, []],
  ])("%j deletes %j", ([rule, deleted]) => {
    expect(deletedBy([rule], BUILDS)).toEqual(deleted);
  });

  test("a tag that keepTags keeps takes no place in keepImages", () => {
    const rule = { keepImages: 2, keepTags: ["v*"] };
    const builds = { "@1": { tags: { b1: 9 } }, "@2": { tags: { b2: 8 } }, "@3": { tags: { b3: 7 } } };

    expect(deletedBy([rule], { ...builds, "@4": { tags: { v1: 2 } }, "@5": { tags: { v2: 1 } } })).toEqual(["b1"]);
    expect(deletedBy([rule], { ...builds, "@4": { tags: { v1: 2, b4: 3 } } })).toEqual(["b1", "b2"]);
    expect(deletedBy([rule], { ...builds, "@1": { tags: { b1: 9, v1: 1 } } })).toEqual([]);
  });

  describe.for<Rule>([{ keepLast: 2 }, { keepImages: 2 }])("under %j", (rule) => {
    const pushed = { "@p1": { tags: { p1: 30 } }, "@p2": { tags: { p2: 20 } }, "@p3": { tags: { p3: 10 } } };
    const importedAgo = (ageMs: number): Images =>
      Object.fromEntries([1, 2, 3].map((n) => [`@i${n}`, { imported: { [`i${n}`]: ageMs - n } }]));

    test("imported tags displace each other, and none that a client has pushed", () => {
      expect(deletedBy([rule], { ...pushed, ...importedAgo(9) })).toEqual(["i1", "p1"]);
    });

    test("later pushes displace imported tags", () => {
      expect(deletedBy([rule], { ...pushed, ...importedAgo(19) })).toEqual(["i1", "i2", "p1"]);
      expect(deletedBy([rule], { ...pushed, ...importedAgo(99) })).toEqual(["i1", "i2", "i3", "p1"]);
    });
  });

  test("an imported index that lists a client's platform displaces none of its images", () => {
    const images = {
      "@old": { tags: { old: 9 } },
      "@new": { tags: { new: 8 }, children: ["@amd64"] },
      "@amd64": { tags: { "new-amd64": 7 } },
      "@imported": { imported: { imported: 1 }, children: ["@amd64"] },
    };

    expect(deletedBy([{ keepImages: 2 }], images)).toEqual([]);
  });

  test("a tag counts only for the first rule that matches it", () => {
    expect(deletedBy([{ tags: "v1" }, { tags: "v*", keepLast: 1 }, { keepLast: 1 }], BUILDS)).toEqual(["v2"]);
  });

  test.for<[string, Circumstances, boolean]>([
    ["pulled just within keepPulledFor", { pulled: { v1: WEEK_MS - 1 } }, true],
    ["pulled exactly keepPulledFor ago", { pulled: { v1: WEEK_MS } }, false],
    ["pulled by digest", { pulled: { "@1": 0 } }, true],
    ["another image was pulled", { pulled: { v2: 0, "@2": 0 } }, false],
    ["pull records were lost just within keepPulledFor", { recordsLostAgoMs: WEEK_MS - 1 }, true],
    ["pull records are complete for keepPulledFor", { recordsLostAgoMs: WEEK_MS }, false],
    ["a deployment waits for it", { waitedFor: { "@1": WAIT_LEASE_MS - 1 } }, true],
    ["the lease of a deployment has ended", { waitedFor: { "@1": WAIT_LEASE_MS } }, false],
    ["listed as in use", { listed: ["v1"] }, true],
    ["listed by digest", { listed: ["@1"] }, true],
    ["another tag is listed", { listed: ["v2"] }, false],
    ["immutable", { policy: { immutable: [{ match: "**", tags: "v1" }] } }, true],
    ["another tag is immutable", { policy: { immutable: [{ match: "**", tags: "v10" }] } }, false],
    [
      "followed",
      { policy: { upstreams: [{ prefix: "team", url: "https://a.test", follow: [{ match: "app" }] }] } },
      true,
    ],
    ["cached, but not followed", { policy: { upstreams: [{ prefix: "team", url: "https://a.test" }] } }, false],
  ])("an old tag stays only while it is needed: %s", ([, circumstances, isKept]) => {
    const deleted = deletedBy([{ keepLast: 3, keepPulledFor: "7d" }], BUILDS, circumstances);

    expect(deleted).toEqual(isKept ? [] : ["v1"]);
  });

  test("without keepPulledFor, a pull keeps nothing, even by a clock that is ahead", () => {
    expect(deletedBy([{ keepLast: 3 }], BUILDS, { pulled: { v1: -1 }, recordsLostAgoMs: 0 })).toEqual(["v1"]);
  });

  test("a push that ended with a HEAD keeps its own tag, and displaces no other", () => {
    expect(deletedBy([{ keepLast: 2 }], BUILDS, { foundByHead: { v1: 0 } })).toEqual(["v2"]);
  });

  test("keepImages counts an index and its tagged platforms as one image", () => {
    const images = {
      "@amd": { tags: { "v3-amd": 1 } },
      "@3": { tags: { v3: 2 }, children: ["@amd", "@arm", "@absent"] },
      "@arm": { tags: { "v3-arm": 5 } },
      "@2": { tags: { v2: 3 } },
      "@1": { tags: { v1: 4 } },
    };

    expect(deletedBy([{ keepImages: 2 }], images)).toEqual(["v1"]);
  });

  test("a pull of a platform keeps its indexes, unless the pull of one of them explains it", () => {
    const rule = { keepLast: 0, keepPulledFor: "7d" };
    const images = {
      "@1": { tags: { v1: 2 }, children: ["@amd"] },
      "@2": { tags: { v2: 1 }, children: ["@amd"] },
      "@amd": {},
    };

    expect(deletedBy([rule], images, { pulled: { "@amd": 0 } })).toEqual([]);
    expect(deletedBy([rule], images, { pulled: { "@amd": 0, "@2": 0 } })).toEqual(["v1"]);
  });
});

describe("manifests", () => {
  const SIGNED_INDEX: Images = { "@sig": { signs: "@index" }, "@amd": {}, "@index": { children: ["@amd"] } };

  test.for<[string, Images, string[]]>([
    ["untagged for exactly that long", { "@1": { ageMs: WEEK_MS } }, ["@1"]],
    ["untagged for 1 ms less", { "@1": { ageMs: WEEK_MS - 1 } }, []],
    ["tagged", { "@1": { tags: { v1: YEAR_MS } } }, []],
    ["the target of a tag in conflict", { "@1": { isProtected: true } }, []],
    ["an index with its platform and signature", SIGNED_INDEX, ["@amd", "@index", "@sig"]],
    ["the index is tagged", { ...SIGNED_INDEX, "@index": { children: ["@amd"], tags: { v1: YEAR_MS } } }, []],
    ["the index lost its tag lately", { ...SIGNED_INDEX, "@index": { children: ["@amd"], ageMs: DAY_MS } }, []],
    ["the platform is tagged", { ...SIGNED_INDEX, "@amd": { tags: { v1: YEAR_MS } } }, ["@index", "@sig"]],
    ["the platform lost its tag lately", { ...SIGNED_INDEX, "@amd": { ageMs: DAY_MS } }, ["@index", "@sig"]],
    [
      "a tagged index shares the platform",
      { ...SIGNED_INDEX, "@2": { children: ["@amd"], tags: { v2: 0 } } },
      ["@index", "@sig"],
    ],
    [
      "an untagged index shares the platform",
      { ...SIGNED_INDEX, "@2": { children: ["@amd"] } },
      ["@2", "@amd", "@index", "@sig"],
    ],
    [
      "nested indexes share the platform",
      { "@amd": {}, "@inner": { children: ["@amd"] }, "@outer": { children: ["@inner", "@amd"] } },
      ["@amd", "@inner", "@outer"],
    ],
  ])("untagged: 7d deletes what no tag has reached for a week: %s", ([, images, deleted]) => {
    expect(deletedBy([{ untagged: "7d" }], images)).toEqual(deleted);
  });

  test.for<[string, Usage]>([
    ["a pull of the index", { pulled: { "@index": WEEK_MS - 1 } }],
    ["a pull of the platform", { pulled: { "@amd": 0 } }],
    ["a deployment that waits for the platform", { waitedFor: { "@amd": 0 } }],
    ["a list with the platform", { listed: ["@amd"] }],
    ["a push of the index that ended with a HEAD", { foundByHead: { "@index": DAY_MS - 1 } }],
  ])("an untagged index stays with its platform and signature after %s", ([, usage]) => {
    expect(deletedBy([{ untagged: "1d", keepPulledFor: "7d" }], SIGNED_INDEX, usage)).toEqual([]);
  });

  test("no manifest is deleted without a rule with untagged for its repository", () => {
    expect(deletedBy([{ match: "team-b/**", untagged: "1d" }, { keepLast: 0 }], SIGNED_INDEX)).toEqual([]);
  });

  test("the time of an image starts when its tag is deleted, not when it was pushed", () => {
    const images = { "@1": { tags: { v1: YEAR_MS } }, "@2": { tags: { v2: 0 } } };

    const { expired, unreachable } = decide([{ keepLast: 1, untagged: "1d" }], images);

    expect(namesIn(expired, images)).toEqual(["v1"]);
    expect([...unreachable]).toMatchObject([[digestNamed("@1"), { sinceMs: NOW_MS }]]);
  });

  const BY_TAG: Rule[] = [{ tags: "release" }, { tags: "rc", untagged: "30d" }, { untagged: "1d" }];

  test.for<[string[], number, boolean]>([
    [[], DAY_MS, true],
    [["ci"], DAY_MS, true],
    [["ci", "rc"], 30 * DAY_MS - 1, false],
    [["rc", "ci"], 30 * DAY_MS - 1, false],
    [["rc", "ci"], 30 * DAY_MS, true],
    [["ci", "release"], YEAR_MS, false],
    [["release", "ci"], YEAR_MS, false],
  ])("the longest rule of the former tags %j decides: after %i ms, %s", ([formerTags, ageMs, isDeleted]) => {
    expect(deletedBy(BY_TAG, { "@1": { formerTags, ageMs } })).toEqual(isDeleted ? ["@1"] : []);
  });

  test("an image stays if no rule matches one of its former tags", () => {
    const images = {
      "@1": { formerTags: ["v1", "ci"] },
      "@2": { formerTags: ["ci", "v2"] },
      "@3": { formerTags: ["ci"] },
    };

    expect(deletedBy([{ tags: "ci", untagged: "1d" }], images)).toEqual(["@3"]);
  });

  test("a platform that had a tag of its own keeps that tag's rule when its index goes", () => {
    const images = { "@index": { children: ["@amd"], formerTags: ["ci"] }, "@amd": { formerTags: ["release"] } };

    expect(deletedBy(BY_TAG, images)).toEqual(["@index"]);
  });

  test("the longest keepPulledFor of the former tags counts, even if another has the longest untagged", () => {
    const rules = [
      { tags: "rc", untagged: "30d" },
      { untagged: "1d", keepPulledFor: "7d" },
    ];
    const images = { "@1": { formerTags: ["rc", "ci"] } };

    expect(deletedBy(rules, images, { pulled: { "@1": WEEK_MS - 1 } })).toEqual([]);
    expect(deletedBy(rules, images, { pulled: { "@1": WEEK_MS } })).toEqual(["@1"]);
  });

  test("a deleted manifest hands on one former tag for each rule", () => {
    const { expired } = decide(BY_TAG, { "@1": { formerTags: ["ci-1", "rc", "ci-2"] } });

    expect(expired).toMatchObject([{ kind: "manifest", formerTags: ["ci-2", "rc"] }]);
  });

  test("an image from before a gap in a tag's history may have had that tag", () => {
    const gaps = { tags: [parseTag("release")], untilMs: NOW_MS - WEEK_MS };

    expect(deletedBy(BY_TAG, { "@1": { ageMs: WEEK_MS }, "@2": { ageMs: WEEK_MS - 1 } }, { gaps })).toEqual(["@2"]);
  });
});

test.for<[string, Rule, Image, Usage, number]>([
  ["keepFor ends", { keepFor: "7d" }, { tags: { v1: DAY_MS, v2: 0 } }, {}, 6 * DAY_MS],
  ["keepFor ends after a HEAD", { keepFor: "7d" }, { tags: { v1: YEAR_MS } }, { foundByHead: { v1: 1 } }, WEEK_MS],
  ["untagged ends", { untagged: "7d" }, { ageMs: DAY_MS }, {}, 6 * DAY_MS],
  ["keepPulledFor ends", { untagged: "1d", keepPulledFor: "7d" }, {}, { pulled: { "@1": DAY_MS } }, 6 * DAY_MS],
  ["lost pulls stop counting", { untagged: "1d", keepPulledFor: "7d" }, {}, { recordsLostAgoMs: DAY_MS }, 6 * DAY_MS],
  ["a lease ends", { untagged: "1d" }, {}, { waitedFor: { "@1": 0 } }, WAIT_LEASE_MS],
  ["nothing depends on time", { keepLast: 1 }, { tags: { v1: 0 } }, {}, Number.POSITIVE_INFINITY],
])("retention is due again when %s", ([, rule, image, usage, inMs]) => {
  expect(decide([rule], { "@1": image }, usage).nextInMs).toBe(inMs);
});

test("an expired tag can be pulled by its name or its digest, and a manifest by its digest", () => {
  const [tagged, untagged] = [digestNamed("@1"), digestNamed("@2")];

  const { expired } = decide([{ keepLast: 0, untagged: "1d" }], { "@1": { tags: { v1: 0 } }, "@2": {} });

  expect(expired.map(nameOf)).toEqual(["v1", untagged]);
  expect(expired.map(namesOf)).toEqual([["v1", tagged], [untagged]]);
});

test("an image goes by the newest of its tags that stay", () => {
  const tags = { v2: 2, v1: 3, ci: 1 };

  const { expired } = decide([{ keepTags: ["v*"] }], { "@1": { tags } });

  expect([...remainingTags(tagsOf("@1", tags), expired)]).toEqual([[digestNamed("@1"), "v2"]]);
});
