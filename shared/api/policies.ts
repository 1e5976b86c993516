import { type Static, Type } from "typebox";
import { AUTHOR_FIELDS, CLOSED, count } from "./fields.ts";
import { MOVE_OUTCOMES } from "./repositories.ts";
import { UPSTREAM_FIELDS, UpstreamSchema } from "./upstreams.ts";

const TEXT = Type.String({ description: "The policy as YAML, with its comments." });
const IF_REVISION = Type.Optional(Type.String({ description: "Answer 412 unless this revision is still in force." }));
const SELECTOR = Type.String({ description: "A number, NUMBER@NODE for one of two concurrent edits, or `previous`." });

const VERSION_FIELDS = {
  version: count("Rises with each edit. Concurrent edits can share a number."),
  rollbackOf: Type.Optional(count("The version that it restored.")),
  ...AUTHOR_FIELDS,
};

export const PolicyVersionQuerySchema = Type.Object({ version: SELECTOR });
export const PolicyVersionSchema = Type.Object({ ...VERSION_FIELDS, text: TEXT });
export type PolicyVersionJson = Static<typeof PolicyVersionSchema>;

export const PolicyStateSchema = Type.Object({
  revision: Type.String({ description: "Opaque; for `ifRevision`." }),
  current: Type.Optional(PolicyVersionSchema),
  conflicts: Type.Array(PolicyVersionSchema, { description: "Concurrent edits that lost. Their `never` still holds." }),
  regions: Type.Array(Type.String(), { description: "The regions that have members." }),
  formerRegions: Type.Optional(
    Type.Array(Type.String(), { description: "Those that had some. A policy may name them." }),
  ),
});
export type PolicyStateJson = Static<typeof PolicyStateSchema>;

export const PolicyHistorySchema = Type.Object({
  versions: Type.Array(Type.Object({ ...VERSION_FIELDS, outcome: Type.Enum(MOVE_OUTCOMES) }), {
    description: "The latest 100, newest first.",
  }),
});

export const ApplyPolicySchema = Type.Object({ text: TEXT, ifRevision: IF_REVISION }, CLOSED);
export const RollbackPolicySchema = Type.Object({ version: Type.Optional(SELECTOR), ifRevision: IF_REVISION }, CLOSED);

const REMOVED_PROTECTION = Type.Object({ section: Type.String(), message: Type.String() });
export type RemovedProtectionJson = Static<typeof REMOVED_PROTECTION>;
const REMOVED_PROTECTIONS = Type.Optional(
  Type.Array(REMOVED_PROTECTION, { description: "What the change takes away." }),
);

const WARNING = Type.Object({ section: Type.String(), message: Type.String() });
export type PolicyWarningJson = Static<typeof WARNING>;
const WARNINGS = Type.Optional(
  Type.Array(WARNING, { description: "Rules that will not do what they say, and pulls that will fail." }),
);

const RULE = Type.Object({
  number: count("Position in its section, from 1."),
  match: Type.String(),
  tags: Type.Optional(Type.String()),
});
export type RuleJson = Static<typeof RULE>;

const RULE_COVERAGE = Type.Object({
  section: Type.String(),
  rule: RULE,
  repositories: count("Those in which it applies today. With `tags`, those that have a tag to which it does."),
  tags: Type.Optional(count("For a rule with `tags`, the tags to which it applies.")),
  partial: Type.Optional(Type.Boolean({ description: "Present if not all tags were read, which only a plan does." })),
});
export type RuleCoverageJson = Static<typeof RULE_COVERAGE>;
const COVERAGE = Type.Optional(Type.Array(RULE_COVERAGE, { description: "For each rule with a `match`." }));

export const PolicyAppliedSchema = Type.Object({
  version: count("The version now in force."),
  changed: Type.Boolean({ description: "False when this text was in force already." }),
  pending: Type.Array(Type.String(), { description: "Members that have not confirmed it yet." }),
  coverage: COVERAGE,
  removedProtections: REMOVED_PROTECTIONS,
  warnings: WARNINGS,
});
export type PolicyAppliedJson = Static<typeof PolicyAppliedSchema>;

/** Without `text`, a request is about the policy in force. */
export const PolicyDraftSchema = Type.Object({ text: Type.Optional(TEXT) }, CLOSED);

const BY_UPSTREAM = Type.Optional(
  Type.String({ description: "The prefix, if `rule` is an upstream with `unusedFor`." }),
);

const KEPT_AS = Type.String({ description: "A tag under which the same image stays." });

export const RetentionPlanSchema = Type.Object({
  rules: Type.Array(
    Type.Object({
      rule: RULE,
      upstream: BY_UPSTREAM,
      tags: count("Tags that it would delete now."),
      manifests: count("Manifests that it would delete now."),
      manifestsLater: count("Manifests that it would delete once they have been untagged for long enough."),
      ofKeptImages: Type.Optional(
        Type.Object({
          tags: count("Those of its `tags` whose image stays under another tag."),
          first: Type.Object({ name: Type.String(), tag: Type.String(), keptAs: KEPT_AS }),
          byKeepLast: Type.Boolean({ description: "Whether the rule counts tags, where it could count images." }),
        }),
      ),
      pausedUntil: Type.Optional(
        Type.String({
          description: "Records of pulls are incomplete, so `keepPulledFor` keeps everything until then.",
        }),
      ),
    }),
  ),
  deletes: Type.Array(
    Type.Object({
      name: Type.String({ description: "Repository." }),
      tag: Type.Optional(Type.String({ description: "Absent when the manifest itself would be deleted." })),
      digest: Type.String(),
      keptAs: Type.Optional(KEPT_AS),
      pushed: Type.String({ description: "When it was last pushed." }),
      rule: count("Number of the rule."),
      upstream: BY_UPSTREAM,
    }),
    { description: "The first 1,000." },
  ),
  waitingFor: Type.Optional(Type.String({ description: "Why retention cannot run now." })),
  clockJump: Type.Optional(
    Type.Object({
      byMs: count("Downtime of this node, and jumps of its clock, that do not count towards ages yet."),
      until: Type.String({ description: "When they count at the latest." }),
    }),
  ),
  warnings: WARNINGS,
});
export type RetentionPlanJson = Static<typeof RetentionPlanSchema>;

const QUOTA_USAGE = Type.Object({
  rule: RULE,
  usedBytes: count("As this node knows."),
  uploadBytes: Type.Optional(count("The part of `usedBytes` that is unfinished uploads, if there are any.")),
  limitBytes: count("The quota."),
  isCounting: Type.Optional(
    Type.Boolean({ description: "Present while `usedBytes` is only what was counted so far." }),
  ),
});
export type QuotaUsageJson = Static<typeof QUOTA_USAGE>;

export const GATE_OUTCOMES = ["blocked", "warned", "undecided"] as const;

const GATE_PLAN = Type.Object({
  examined: count("Images whose security rule changes; without `text`, those under a rule that only warns."),
  blocked: count("Those that would be refused, and are not now."),
  stillBlocked: count("Those that would be refused, as they are now."),
  warned: count("Those that a rule with `enforce: false` would warn of."),
  undecided: count("Those that pass only for want of a scan, or whose signature or content is out of reach."),
  images: Type.Array(
    Type.Object({
      name: Type.String({ description: "Repository." }),
      digest: Type.String(),
      tags: Type.Array(Type.String()),
      outcome: Type.Enum(GATE_OUTCOMES),
      reason: Type.String(),
    }),
    { description: "The first 1,000 of each outcome." },
  ),
});
export type GatePlanJson = Static<typeof GATE_PLAN>;

const FOLLOW_PLAN = Type.Object({
  rule: Type.String({ description: "Its place in the policy, such as upstreams[0].follow[1]." }),
  match: Type.String({ description: "The rule's glob on repositories." }),
  remote: Type.String({ description: "The address of the upstream." }),
  repositories: count("Those that were compared."),
  tags: count("Their tags at the upstream that the rule matches."),
  toCopy: count("Those of `tags` that are missing here, or show another image."),
  toPrune: count("Tags that it would delete here."),
  copies: Type.Array(Type.String(), { description: "The first few of `toCopy`." }),
  prunes: Type.Array(Type.String(), { description: "The first few of `toPrune`." }),
  problem: Type.Optional(Type.String({ description: "Why the numbers are incomplete." })),
});
export type FollowPlanJson = Static<typeof FOLLOW_PLAN>;

const EXPORT_PLAN = Type.Object({
  rule: RULE,
  to: Type.String(),
  images: count("Those that the rule matches."),
  toCopy: count("Those of which the target lacks the manifest or a tag, or about which it could not be asked."),
  bytes: count("The size of their blobs, some of which the target may have."),
  blocked: count("Those that a security rule holds back."),
  barred: count("Those that a `never` rule holds back."),
  problem: Type.Optional(Type.String({ description: "The first failure of a question to the target." })),
});
export type ExportPlanJson = Static<typeof EXPORT_PLAN>;

export const PolicyPlanSchema = Type.Object({
  images: count("All images of the registry."),
  regions: Type.Array(
    Type.Object({
      region: Type.String(),
      images: count("Images of which the region would fetch a blob."),
      blobs: count("Blobs that would come from other regions."),
      bytes: count("Their size."),
      diskBytes: count("Disk space that the region would need, with all copies."),
      durationMs: Type.Optional(Type.Number({ description: "The least time that the bandwidth limits allow." })),
      estimatedMs: Type.Optional(
        Type.Number({
          description: "The time at the measured throughput, within those limits; absent unless each link is measured.",
        }),
      ),
      blobsToRemove: count("Copies that `never` would remove."),
      bytesToRemove: count("Their size."),
    }),
  ),
  unreachable: Type.Array(Type.String(), { description: "Members that could not be asked, and are left out." }),
  retention: RetentionPlanSchema,
  quotas: Type.Array(QUOTA_USAGE),
  exports: Type.Optional(Type.Array(EXPORT_PLAN)),
  security: Type.Optional(GATE_PLAN),
  upstreams: Type.Optional(Type.Array(UpstreamSchema)),
  follow: Type.Optional(Type.Array(FOLLOW_PLAN)),
  coverage: COVERAGE,
  removedProtections: REMOVED_PROTECTIONS,
  warnings: WARNINGS,
});
export type PolicyPlanJson = Static<typeof PolicyPlanSchema>;

export const TestPolicySchema = Type.Object(
  { image: Type.String({ description: "NAME:TAG or NAME@DIGEST; it need not exist." }), text: Type.Optional(TEXT) },
  CLOSED,
);

export const PolicyTestSchema = Type.Object({
  image: Type.String(),
  rule: Type.Optional(RULE),
  regions: Type.Array(Type.Object({ region: Type.String(), mode: Type.String(), barredBy: Type.Optional(RULE) })),
  copies: count("Nodes in each region that keeps the image."),
  copiesByRegion: Type.Optional(
    Type.Record(Type.String(), Type.Integer(), {
      description: "Where more nodes make up for missing regions; copies is the least of these.",
    }),
  ),
  minRegions: count("Regions that keep a copy."),
  writeConcern: Type.Object({
    regions: count("Regions that hold the image before a push succeeds."),
    timeoutMs: count("How long a push waits for them."),
    onTimeout: Type.String(),
  }),
  otherRules: Type.Array(Type.Object({ section: Type.String(), rule: RULE }), {
    description: "Those that it meets in other sections.",
  }),
  upstream: Type.Optional(
    Type.Object({
      ...UPSTREAM_FIELDS,
      name: Type.String({ description: "The repository at the upstream." }),
      allowed: Type.Boolean({ description: "Whether `allow` admits it." }),
    }),
  ),
});
export type PolicyTestJson = Static<typeof PolicyTestSchema>;

const QuotasQuerySchema = Type.Object({
  repository: Type.Optional(Type.String({ description: "Only the quota that this one counts against." })),
});
const QuotasSchema = Type.Object({ quotas: Type.Array(QUOTA_USAGE) });

export const POLICIES_API = {
  state: { method: "GET", path: "/policies", response: PolicyStateSchema },
  apply: { method: "PUT", path: "/policies", body: ApplyPolicySchema, response: PolicyAppliedSchema },
  plan: { method: "POST", path: "/policies/plan", body: PolicyDraftSchema, response: PolicyPlanSchema },
  planRetention: { method: "POST", path: "/retention/plan", body: PolicyDraftSchema, response: RetentionPlanSchema },
  quotas: { method: "GET", path: "/quotas", query: QuotasQuerySchema, response: QuotasSchema },
  test: { method: "POST", path: "/policies/test", body: TestPolicySchema, response: PolicyTestSchema },
  history: { method: "GET", path: "/policies/history", response: PolicyHistorySchema },
  version: { method: "GET", path: "/policies/version", query: PolicyVersionQuerySchema, response: PolicyVersionSchema },
  rollback: { method: "POST", path: "/policies/rollback", body: RollbackPolicySchema, response: PolicyAppliedSchema },
} as const;
