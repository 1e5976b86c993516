import { expect, test } from "vitest";
import { type CachedManifest, decideUnused, withFollowedPinned } from "../../../../nodes/protocol/unused-images.ts";
import { hlcAt } from "../../../../shared/crdt/hlc.ts";
import { WAIT_LEASE_MS } from "../../../../shared/limits.ts";
import { parseRepositoryName } from "../../../../shared/oci/reference.ts";
import { parsePolicy } from "../../../../shared/policy/policy.ts";
import { expiringUpstreamOf, upstreamOf } from "../../../../shared/policy/sections/upstreams.ts";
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

type Image = {
  readonly tags?: AgesByName;
  readonly fetchedAgoMs?: number;
  readonly isPinned?: boolean;
  readonly children?: readonly string[];
  readonly attachments?: readonly string[];
};
type Images = Readonly<Record<string, Image>>;

const REPO = parseRepositoryName("hub/app");
const { upstreams } = parsePolicy({
  upstreams: [{ prefix: "hub", url: "https://hub.test", unusedFor: "7d", follow: [{ match: "app", tags: "stable" }] }],
});
const INDEX = { tags: { v1: YEAR_MS }, children: ["@amd", "@arm", "@uncached"], attachments: ["@sig"] };
const SIGNED_INDEX: Images = { "@index": INDEX, "@amd": {}, "@arm": {}, "@sig": {} };
const EVERYTHING = ["@amd", "@arm", "@index", "@sig", "v1"];

function cached(name: string, image: Image): CachedManifest {
  const { tags, fetchedAgoMs = YEAR_MS, isPinned = false, children = [], attachments = [] } = image;
  return {
    hlc: hlcAt(NOW_MS - fetchedAgoMs),
    fetchedMs: NOW_MS - fetchedAgoMs,
    isPinned,
    tags: tagsOf(name, tags),
    children: children.map(digestNamed),
    attachments: attachments.map(digestNamed),
  };
}

function decide(images: Images, usage: Usage = {}) {
  const manifests = new Map(Object.entries(images).map(([name, image]) => [digestNamed(name), cached(name, image)]));
  const facts = { ...withFollowedPinned({ manifests }, upstreamOf(upstreams, REPO)), ...listedOf(usage) };
  return decideUnused(expiringUpstreamOf(upstreams, REPO) ?? expect.unreachable(), facts, pullsOf(usage), AGES);
}

test.for<[string, Usage, boolean]>([
  ["never pulled", {}, false],
  ["pulled just within unusedFor", { pulled: { "@index": WEEK_MS - 1 } }, true],
  ["pulled exactly unusedFor ago", { pulled: { "@index": WEEK_MS } }, false],
  ["one platform was pulled", { pulled: { "@amd": 0 } }, true],
  ["pull records were lost just within unusedFor", { recordsLostAgoMs: WEEK_MS - 1 }, true],
  ["pull records are complete for unusedFor", { recordsLostAgoMs: WEEK_MS }, false],
  ["a deployment waits for one platform", { waitedFor: { "@amd": WAIT_LEASE_MS - 1 } }, true],
  ["the lease of a deployment has ended", { waitedFor: { "@amd": WAIT_LEASE_MS } }, false],
  ["its tag is listed as in use", { listed: ["v1"] }, true],
  ["another tag is listed", { listed: ["v10"] }, false],
])("a cached index stays or goes with its tag, platforms and signature: %s", ([, usage, isKept]) => {
  expect(namesIn(decide(SIGNED_INDEX, usage).expired, SIGNED_INDEX)).toEqual(isKept ? [] : EVERYTHING);
});

test.for<[string, Images, string[]]>([
  ["fetched just within unusedFor", { "@index": { ...INDEX, fetchedAgoMs: WEEK_MS - 1 } }, []],
  ["fetched exactly unusedFor ago", { "@index": { ...INDEX, fetchedAgoMs: WEEK_MS } }, EVERYTHING],
  ["one of its tags is followed", { "@index": { ...INDEX, tags: { v1: YEAR_MS, stable: YEAR_MS } } }, []],
  ["one platform is pinned", { "@amd": { isPinned: true } }, []],
  [
    "a new index shares a platform",
    { "@new": { children: ["@amd"], fetchedAgoMs: 0 } },
    ["@arm", "@index", "@sig", "v1"],
  ],
])("an index that nobody pulls: %s", ([, changes, deleted]) => {
  const images = { ...SIGNED_INDEX, ...changes };

  expect(namesIn(decide(images).expired, images)).toEqual(deleted);
});

test.for<[string, Usage, number]>([
  ["the oldest use ends", { pulled: { "@amd": DAY_MS, "@arm": 0 } }, 6 * DAY_MS],
  ["a lease ends", { pulled: { "@amd": DAY_MS }, waitedFor: { "@arm": 0 } }, WAIT_LEASE_MS],
  [
    "every use and lease has just ended",
    { pulled: { "@amd": WEEK_MS }, waitedFor: { "@arm": WAIT_LEASE_MS } },
    Number.POSITIVE_INFINITY,
  ],
])("the cache is due again when %s", ([, usage, inMs]) => {
  expect(decide(SIGNED_INDEX, usage).nextMs - NOW_MS).toBe(inMs);
});

test("a manifest goes after its tags and its index, and only if no region has pulled it within unusedFor", () => {
  const { expired } = decide({ "@index": { tags: { v1: YEAR_MS }, children: ["@amd"] }, "@amd": {} });

  expect(expired).toMatchObject([
    { kind: "tag", pulledForMs: WEEK_MS },
    { kind: "manifest", pulledForMs: WEEK_MS, parents: [], followsTags: true },
    { kind: "manifest", pulledForMs: WEEK_MS, parents: [digestNamed("@index")], followsTags: false },
  ]);
});
