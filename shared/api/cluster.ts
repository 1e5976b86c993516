import { type Static, Type } from "typebox";
import { CHECKED_OPERATIONS } from "../cluster/checked-operations.ts";
import { MEMBER_STATUSES } from "../cluster/member.ts";
import { AdmissionReviewSchema, UnadmittedSchema } from "./admission.ts";
import { BlockedImagesSchema } from "./blocked-images.ts";
import { CopiesSchema, RefusedPullsSchema } from "./copies.ts";
import { DrillSummarySchema, RunningDrillSchema } from "./drills.ts";
import { defineEndpoints, PATHS } from "./endpoint.ts";
import { LateEventsSchema, WebhookStatusSchema } from "./events.ts";
import { count, flag, listOf, NO_EXTRA_KEYS, oneOf, optionalList, optionalText, strictObject, text } from "./fields.ts";
import { GcStateSchema, RetentionPauseSchema, UnfinishedUploadsSchema } from "./gc.ts";
import { QUOTA_USAGE } from "./policies.ts";
import { KEEP_KEY, RemovalSchema } from "./removal.ts";
import { WorkerSchema } from "./workers.ts";

const ExpiringRobotSchema = Type.Object({ name: Type.String(), expires: Type.String(), expired: Type.Boolean() });
export type ExpiringRobotJson = Static<typeof ExpiringRobotSchema>;

export const AlertSchema = Type.Object({
  severity: oneOf(["critical", "warning"], "`critical`: clients or data are affected now."),
  kind: text("A stable identifier for scripts."),
  summary: text("What is wrong."),
  cause: optionalText("Why."),
  advice: optionalText("What to do."),
  images: optionalList(
    Type.Object({ image: Type.String(), cause: Type.Optional(Type.String()) }),
    "The first few affected images.",
  ),
  imageCount: Type.Optional(count("All affected images.")),
});
export type AlertJson = Static<typeof AlertSchema>;

export const CertificateSchema = Type.Object({
  listener: Type.Enum(["registry", "peer"]),
  role: Type.Enum(["leaf", "ca", "optional-ca"], {
    description: "optional-ca: a root, or a CA above the leaf's issuer, which clients may not need.",
  }),
  subject: Type.String(),
  notBefore: Type.String(),
  expires: Type.String(),
  state: Type.Enum(["valid", "expiring", "expired", "not-yet-valid"], { description: "By the clock of its node." }),
  sharedName: optionalText("Set if its node got it at `advertise.shared`: that host, and the address that answered."),
  caKeyProblem: Type.Optional(Type.String({ description: "Why its node cannot use `peers.tls.caKeyFile`." })),
  renewal: Type.Optional(
    Type.Object(
      { problem: Type.Optional(Type.String({ description: "Why the last attempt failed." })) },
      { description: "Present on a peer certificate that its node renews." },
    ),
  ),
});
export type CertificateJson = Static<typeof CertificateSchema>;

export const REACHABILITIES = ["connecting", "reachable", "unreachable"] as const;

const UnlistedSchema = Type.Object({
  node: Type.String(),
  program: text("`haproxy`, `nginx` or `gdnsd`."),
  region: text("Region of the load balancer's clients; empty if no member is there."),
});
export type MissingBackendJson = Static<typeof UnlistedSchema>;

const BrokenLinkSchema = Type.Object({
  node: text("The member from which no layers arrive directly."),
  stalled: flag("True if the link still answers small messages, false if it is down."),
  relays: Type.Array(Type.String(), { description: "Members through which the layers can come instead, best first." }),
});
export type BrokenLinkJson = Static<typeof BrokenLinkSchema>;

const FailingOperationSchema = Type.Object({
  operation: text(`One of ${CHECKED_OPERATIONS.join(", ")}; later releases may add others.`),
  reason: text("Why its last self-test has failed."),
  forMs: Type.Number({ minimum: 0, description: "How long it has been failing." }),
  needsRestart: flag("True if it fails until the node is restarted."),
});
export type FailingOperationJson = Static<typeof FailingOperationSchema>;

export const MemberSchema = Type.Object({
  node: Type.Optional(Type.String({ description: "Name; absent until a node has answered at the address." })),
  region: Type.Optional(Type.String({ description: "Region of the node." })),
  address: Type.String({ description: "host:port of the peer listener." }),
  registry: Type.Optional(Type.String({ description: "URL of the registry." })),
  version: Type.Optional(Type.String({ description: "Version of Meridian that runs there." })),
  self: Type.Boolean({ description: "Whether this is the node that answers." }),
  status: Type.Optional(
    Type.Enum(MEMBER_STATUSES, { description: "Status in the cluster; absent until it has answered once." }),
  ),
  statusForMs: Type.Optional(Type.Number({ minimum: 0, description: "How long it has had this status." })),
  incarnation: Type.Optional(count("Raised by the node to refute an outdated status that others report for it.")),
  zone: Type.Optional(Type.String({ description: "Failure domain within the region." })),
  role: Type.Optional(Type.String({ description: "full, cache or witness." })),
  capacityBytes: Type.Optional(count("Disk space for layers.")),
  costClass: Type.Optional(Type.String({ description: "Cost class of traffic out of this node." })),
  reachability: Type.Enum(REACHABILITIES, { description: "As the answering node sees it." }),
  tooOld: Type.Optional(
    Type.Object(
      {
        node: Type.String({ description: "Name of the node that answers at the address." }),
        protocol: count("The highest peer protocol that it speaks."),
        protocolNeeded: count("The lowest peer protocol that the cluster's accounts and policy allow."),
      },
      { description: "Present if it answers, but its version is too old. It then counts as unreachable." },
    ),
  ),
  roundTripMs: Type.Optional(Type.Number({ minimum: 0, description: "Round-trip time to the node." })),
  forMs: Type.Number({ minimum: 0, description: "How long the reachability has been unchanged." }),
  uptimeMs: Type.Optional(Type.Number({ minimum: 0, description: "Time since the node started." })),
  writeRefusal: Type.Optional(
    Type.String({ description: "Why the node refuses pushes; absent when it accepts them." }),
  ),
  failing: Type.Optional(
    Type.Array(FailingOperationSchema, { description: "Operations that clients need, and that fail there, if any." }),
  ),
  alerts: optionalList(AlertSchema, "Further conditions there that need an operator, if any."),
  readOnly: Type.Optional(Type.Boolean({ description: "True if it is configured to refuse clients' writes." })),
  caKey: Type.Optional(Type.Boolean({ description: "True if it has the CA's key." })),
  inbound: Type.Optional(
    Type.String({ description: "How other regions connect to it, if not to `address`: `tunnel` or `dial-out`." }),
  ),
  drained: Type.Optional(Type.Boolean({ description: "True while /healthz/region fails at an operator's request." })),
  drainedByDrill: Type.Optional(flag("With `drained`: true if only a drill drains it.")),
  webhooks: Type.Optional(Type.Array(WebhookStatusSchema, { description: "Its webhook endpoints, if any." })),
  undialable: Type.Optional(
    Type.Array(Type.String(), { description: "Nodes that keep calling it, but that it cannot dial, if any." }),
  ),
  brokenLinks: Type.Optional(
    Type.Array(BrokenLinkSchema, { description: "Its links that are stalled, or down with a detour, if any." }),
  ),
  via: Type.Optional(text("The member through which the answering node reaches it, while their own link is broken.")),
  unlisted: Type.Optional(
    Type.Array(UnlistedSchema, { description: "Members missing from the backend list of one of its load balancers." }),
  ),
  lateEvents: Type.Optional(
    Type.Array(LateEventsSchema, { description: "Its workers whose events have waited for over 10 s, if any." }),
  ),
  certificates: Type.Optional(
    Type.Array(CertificateSchema, { description: "The node's certificates and their CA chains." }),
  ),
  disk: Type.Optional(
    Type.Object({
      freeBytes: count("Free space for the data directory."),
      totalBytes: count("Size of its file system."),
    }),
  ),
  repositories: Type.Optional(
    count("Repositories that it knows. A caller who may not list all gets its own, and only from the answering node."),
  ),
  tags: Type.Optional(count("Tags in those repositories.")),
  stateHash: Type.Optional(
    Type.String({ description: "Equal on two nodes exactly when they hold the same metadata." }),
  ),
});
export type MemberJson = Static<typeof MemberSchema>;

const QUARANTINE_REASONS = ["clock", "equivocation"] as const;

const QuarantinedSchema = Type.Object({
  origin: text("ID of the data directory whose changes are quarantined."),
  reason: oneOf(
    QUARANTINE_REASONS,
    "equivocation: it sent two different histories under the same numbers; clock: 0.8.0 found its clock far ahead.",
  ),
  since: text("When the quarantine began."),
  from: count("Sequence number of its first change that is not merged."),
  kept: count("Number of quarantined changes."),
  until: optionalText("When a node of 0.8.0 merges them automatically; absent if an operator must release them."),
  proof: optionalText("Where the two histories diverge."),
});
export type QuarantinedJson = Static<typeof QuarantinedSchema>;

const UNAPPLIED_REASONS = ["unknown", "unreadable", "failed"] as const;

const UnappliedSchema = Type.Object({
  reason: oneOf(
    UNAPPLIED_REASONS,
    "unknown: written by a later version; unreadable: not valid for this version; failed: this version fails on them.",
  ),
  origin: optionalText("ID of the data directory that wrote them; absent if they came without their history."),
  changes: count("Number of such changes."),
  first: Type.Optional(count("Sequence number of the first such change.")),
  since: text("When the first of them arrived."),
});
export type UnappliedJson = Static<typeof UnappliedSchema>;

export const ReleaseRequestSchema = strictObject({ origin: text("A quarantined origin.") });

export const ReleasedSchema = Type.Object({
  node: text("The node that merges its changes again."),
  origin: text("The origin."),
});

export const MEMBER_ACTIONS = ["evict", "admit", "leave", "drain", "undrain"] as const;
export type MemberAction = (typeof MEMBER_ACTIONS)[number];

export const MemberChangeSchema = Type.Object(
  {
    node: Type.String({ description: "Name of the member." }),
    action: Type.Enum(MEMBER_ACTIONS, {
      description:
        "evict: remove it from the cluster; admit: readmit it after an eviction or a leave, or merge what it accepted before it joined; leave: it hands over the data that only it stores, and leaves; drain, undrain: make its /healthz/region and /healthz/serving fail, or pass again.",
    }),
    keepKey: Type.Optional(KEEP_KEY),
    force: Type.Optional(
      Type.Boolean({
        description: "With leave: accepts the loss of what only this node provides, such as the CA's key.",
      }),
    ),
    dryRun: Type.Optional(
      Type.Boolean({ description: "With leave: changes nothing, and fails if it would be refused." }),
    ),
  },
  NO_EXTRA_KEYS,
);
export type MemberChangeRequestJson = Static<typeof MemberChangeSchema>;

export const MemberChangedSchema = Type.Object({
  node: Type.String({ description: "Name of the member." }),
  status: Type.Enum(MEMBER_STATUSES, { description: "Its status now." }),
  drained: Type.Optional(Type.Boolean({ description: "After drain and undrain: whether it is drained now." })),
  caKey: Type.Optional(Type.Boolean({ description: "After evict: true if it has the CA's key." })),
  removal: Type.Optional(RemovalSchema),
  departure: Type.Optional(
    Type.Object(RemovalSchema.properties, { description: "After leave and its dry run: what stays open." }),
  ),
  objectsRemain: Type.Optional(
    Type.Boolean({ description: "After evict and leave: true if it has a prefix in a bucket." }),
  ),
  confirmed: Type.Optional(Type.Boolean({ description: "After drain and undrain: whether the node acknowledged it." })),
  endedDrill: Type.Optional(DrillSummarySchema),
});
export type MemberChangedJson = Static<typeof MemberChangedSchema>;

const ScrubSchema = Type.Object({
  since: optionalText("When the current round began, or else the last one; absent before the first."),
  underWay: flag("Whether a round is under way."),
  blobs: count("Blobs hashed in that round."),
  bytes: count("Their size."),
  rotten: count("Corrupt blobs among them."),
  lost: count("Missing or corrupt blobs that are still to be fetched from other nodes."),
});
export type ScrubJson = Static<typeof ScrubSchema>;

const SettingsDifferenceSchema = Type.Object({
  node: text("The node that differs."),
  from: listOf(Type.String(), "The largest group of nodes in its region that agree in these keys."),
  keys: listOf(Type.String(), "The configuration keys, such as `storage.s3.bucket`."),
});
export type SettingsDifferenceJson = Static<typeof SettingsDifferenceSchema>;

export const ClusterSchema = Type.Object({
  cluster: text("Name of the cluster."),
  node: text("The node that answers."),
  region: text("Its region."),
  shared: optionalText("Its `advertise.shared`: the URL that clients use."),
  members: listOf(MemberSchema, "The answering node first."),
  drill: Type.Optional(RunningDrillSchema),
  parked: optionalList(QuarantinedSchema, "Origins that the answering node has quarantined."),
  expiringRobots: optionalList(
    ExpiringRobotSchema,
    "Robots within 14 days of their expiry, the earliest first. Administrators see all, and a robot itself.",
  ),
  unhealthyEdges: optionalList(
    Type.Object({
      state: Type.Enum(["silent", "failing"]),
      count: count("Edges in this state."),
      names: listOf(Type.String(), "Names of the first ten."),
    }),
    "Edges that need attention. Only administrators see them.",
  ),
  inUseProblems: optionalList(
    Type.Object({
      list: Type.String(),
      isSilent: Type.Boolean(),
      missing: count("Listed images that the registry does not have."),
      images: listOf(Type.Object({ image: Type.String(), cause: Type.String() }), "The first ten of them."),
      denied: Type.Optional(count("For administrators: reported images that the list's account could not add.")),
      blocked: Type.Optional(BlockedImagesSchema),
    }),
    "Lists of images in use that need attention, as far as the caller may pull their images.",
  ),
  unadmitted: optionalList(UnadmittedSchema, "Untrusted nodes, excluded until an administrator admits them."),
  settingsDifferences: optionalList(SettingsDifferenceSchema, "Nodes that are configured unlike their region."),
  gc: Type.Optional(GcStateSchema),
  advice: optionalList(Type.String(), "Suggestions of the answering node. They are no alerts: nothing is wrong."),
  retentionPauses: optionalList(RetentionPauseSchema, "Why retention is paused, if it is."),
  nearlyFullQuotas: optionalList(QUOTA_USAGE, "Quotas that are at least 85% used, and that the caller may push to."),
  uploads: Type.Optional(UnfinishedUploadsSchema),
  scrub: Type.Optional(ScrubSchema),
  stranded: Type.Optional(
    Type.Object({
      count: count("Only from an evicted node: the caller's images that no reachable member stores completely."),
      images: listOf(Type.String(), "The first few that the caller may pull."),
    }),
  ),
  copies: Type.Optional(CopiesSchema),
  webhooks: optionalList(WebhookStatusSchema, "Webhook endpoints of the answering node."),
  workers: optionalList(WorkerSchema, "Background work of the answering node."),
  policyUnreadable: Type.Optional(
    Type.Object({
      problem: optionalText("Why the answering node cannot read it; for administrators."),
      fallback: oneOf(["last-readable", "none"], "With none, pulls, pushes and deletes get 503."),
    }),
  ),
  refusedGlobs: optionalList(Type.String(), "For administrators: globs in force that would now be refused, and why."),
  unsatisfiableRules: optionalList(
    Type.String(),
    "Replication rules that need more regions than can hold their images.",
  ),
  refusedPulls: optionalList(RefusedPullsSchema, "Pulls that the policy denies on failover from drained regions."),
  pushedBelowUpstreams: optionalList(
    Type.String(),
    "Manifests that were pushed below an upstream's prefix: the first 20 that the caller may pull.",
  ),
  policyConflict: Type.Optional(Type.Literal(true, { description: "Concurrent edits of the policy are in conflict." })),
  unapplied: optionalList(UnappliedSchema, "Changes that the answering node stores but could not apply."),
});
export type ClusterJson = Static<typeof ClusterSchema>;

export const LagSchema = Type.Object({
  entries: listOf(
    Type.Object({
      source: text("The node that wrote."),
      sourceRegion: text("Its region."),
      target: text("The node that is to receive the changes."),
      targetRegion: text("Its region."),
      reachable: Type.Optional(flag("Whether the target can reach the source.")),
      pendingOps: Type.Optional(count("Changes that the target lacks.")),
      lagMs: Type.Optional(Type.Number({ minimum: 0, description: "Age of the oldest of them." })),
      roundTripMs: Type.Optional(Type.Number({ minimum: 0, description: "As the target measures it." })),
      throughputBytesPerSecond: Type.Optional(
        count("The rate at which the target has lately received blobs from the source; absent if not measured."),
      ),
      pendingBytes: Type.Optional(count("Bytes of blobs that the target has yet to copy from the source.")),
    }),
    "Each pair of nodes, in both directions. Values are absent if the node did not answer.",
  ),
});
export type LagJson = Static<typeof LagSchema>;

export const CLUSTER_API = defineEndpoints("cluster", {
  status: { method: "GET", path: "/cluster", response: ClusterSchema },
  lag: { method: "GET", path: "/cluster/lag", response: LagSchema },
  changeMember: { method: "POST", path: PATHS.members, body: MemberChangeSchema, response: MemberChangedSchema },
  previewRemoval: {
    method: "GET",
    path: "/members/removal",
    query: Type.Object({ node: text("Name of the member.") }),
    response: RemovalSchema,
  },
  reviewAdmission: {
    method: "GET",
    path: "/members/unadmitted",
    query: Type.Object({ node: text("Name of the node.") }),
    response: AdmissionReviewSchema,
  },
  release: { method: "POST", path: "/release", body: ReleaseRequestSchema, response: ReleasedSchema },
});
