import { type Static, Type } from "typebox";
import { BlockSchema } from "./blocks.ts";
import { defineEndpoints } from "./endpoint.ts";
import {
  AUTHOR_FIELDS,
  flag,
  listOf,
  NEXT_PAGE,
  oneOf,
  optionalList,
  optionalText,
  PageQuerySchema,
  text,
} from "./fields.ts";
import { DeletedSchema } from "./overridden-delete.ts";

export const MOVE_OUTCOMES = ["current", "replaced", "conflict-lost"] as const;

export const RepositoriesSchema = Type.Object({
  repositories: Type.Array(Type.Object({ name: text("Name.") })),
  next: NEXT_PAGE,
});

export const LAST_PULLED = optionalText("When a client last pulled the tag or its digest, in any region.");

export const PullCoverageSchema = Type.Object({
  pullsCompleteSince: optionalText("Pull records before this time may be missing."),
  pullsMissingFrom: optionalList(Type.String(), "Members whose pull records could not be fetched."),
});
export type PullCoverageJson = Static<typeof PullCoverageSchema>;

export const TagsSchema = Type.Object({
  name: text("Repository."),
  tags: Type.Array(
    Type.Object({
      tag: text("Tag."),
      digest: text("The manifest that it points to."),
      ...AUTHOR_FIELDS,
      imported: Type.Optional(flag("An import set it last, so the next import may replace it.")),
      lastPulled: LAST_PULLED,
    }),
  ),
  ...PullCoverageSchema.properties,
  next: NEXT_PAGE,
});
export type TagsJson = Static<typeof TagsSchema>;

const LISTED_VERSION = text("An ordered version, by which a follower detects stale responses.");

const DigestsQuerySchema = Type.Object({
  versions: optionalText("`true` adds versions and `manifests`. An unknown repository is then empty."),
});
const DigestsSchema = Type.Object({
  name: text("Repository."),
  tags: listOf(
    Type.Object({ tag: Type.String(), digest: Type.String(), version: Type.Optional(LISTED_VERSION) }),
    "In any order.",
  ),
  referrers: listOf(
    Type.Object({
      subject: Type.String(),
      digest: Type.String(),
      artifactType: optionalText("Present for an attestation by BuildKit."),
    }),
    "The manifests that have a subject.",
  ),
  manifests: Type.Optional(
    Type.Array(
      Type.Object({
        digest: Type.String(),
        version: LISTED_VERSION,
        untagged: Type.Optional(flag("It has no tag and no subject, and no index lists it.")),
        blocked: Type.Optional(BlockSchema),
        undecided: Type.Optional(flag("The gate has not decided yet, so a follower keeps its last verdict.")),
      }),
    ),
  ),
  blocksHash: optionalText("Present if `manifests` has the gate's verdicts. It is empty if all of them pass."),
  bans: Type.Optional(
    Type.Array(Type.Object({ hash: Type.String() }), {
      description: "For each digest that is banned in this repository, the first 16 hex digits of its SHA-256.",
    }),
  ),
  bansHash: optionalText("Present with `bans`, and as in the summary of blocks."),
});
export type DigestsJson = Static<typeof DigestsSchema>;

const TombstoneQuerySchema = Type.Object({
  reference: text("A tag or digest."),
  known: optionalText("The version that the follower has. It is the answer if its delete has been forgotten."),
});
const TombstoneSchema = Type.Object(
  {
    version: Type.Optional(LISTED_VERSION),
    lost: Type.Optional(
      Type.Boolean({ description: "This node once had `known`, and no delete explains why it is gone." }),
    ),
  },
  { description: "Without a version, this node has recorded no delete." },
);

const HistoryQuerySchema = Type.Object({
  catchUp: Type.Optional(
    Type.Literal("true", { description: "First wait briefly for the moves made at other nodes." }),
  ),
});

export const HistorySchema = Type.Object({
  name: text("Repository."),
  tag: text("Tag."),
  moves: listOf(
    Type.Object({
      ...AUTHOR_FIELDS,
      from: optionalText("What the tag pointed to before; absent when it did not exist."),
      to: optionalText("What it pointed to afterwards; absent when it was deleted."),
      outcome: oneOf(MOVE_OUTCOMES, "conflict-lost: it lost against a concurrent move."),
      followsGap: Type.Optional(flag("Moves just before this one may be missing, so `from` may be wrong.")),
      isRollback: Type.Optional(flag("A rollback made the move.")),
    }),
    "Newest first.",
  ),
});
export type HistoryJson = Static<typeof HistorySchema>;

export const VERSION = Type.Object({
  digest: optionalText("Absent when the tag was deleted."),
  ...AUTHOR_FIELDS,
});

export const ConflictsSchema = Type.Object({
  conflicts: Type.Array(
    Type.Object({
      name: text("Repository."),
      tag: text("Tag."),
      winner: VERSION,
      losers: Type.Array(VERSION),
    }),
  ),
  overruledDeletes: optionalList(
    Type.Object({
      name: text("Repository."),
      tag: text("The tag that has kept its image, or the digest of an image that was pushed without one."),
      tagged: VERSION,
      deleted: DeletedSchema,
    }),
    "Deletes that lost against a concurrent tag or push. They begin on the page of the last conflict.",
  ),
  next: NEXT_PAGE,
});
export type ConflictsJson = Static<typeof ConflictsSchema>;

export const REPOSITORIES_API = defineEndpoints("repositories", {
  list: { method: "GET", path: "/repositories", query: PageQuerySchema, response: RepositoriesSchema },
  tags: { method: "GET", path: "/repositories/<name>/tags", query: PageQuerySchema, response: TagsSchema },
  digests: { method: "GET", path: "/repositories/<name>/digests", query: DigestsQuerySchema, response: DigestsSchema },
  tombstone: {
    method: "GET",
    path: "/repositories/<name>/tombstone",
    query: TombstoneQuerySchema,
    response: TombstoneSchema,
  },
  history: {
    method: "GET",
    path: "/repositories/<name>/tags/<tag>/history",
    query: HistoryQuerySchema,
    response: HistorySchema,
  },
  conflicts: { method: "GET", path: "/conflicts", query: PageQuerySchema, response: ConflictsSchema },
  conflictsIn: {
    method: "GET",
    path: "/repositories/<name>/conflicts",
    query: PageQuerySchema,
    response: ConflictsSchema,
  },
});
