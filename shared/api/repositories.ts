import { type Static, Type } from "typebox";
import { AUTHOR_FIELDS, NEXT_PAGE, PageQuerySchema } from "./fields.ts";
import { DeletedSchema } from "./overridden-delete.ts";

export const MOVE_OUTCOMES = ["current", "replaced", "conflict-lost"] as const;

export const RepositoriesSchema = Type.Object({
  repositories: Type.Array(Type.Object({ name: Type.String({ description: "Name." }) })),
  next: NEXT_PAGE,
});

export const LAST_PULLED = Type.Optional(
  Type.String({ description: "When a client last pulled the tag or its digest, in any region." }),
);

export const PullCoverageSchema = Type.Object({
  pullsCompleteSince: Type.Optional(Type.String({ description: "Records of earlier pulls may be missing." })),
  pullsMissingFrom: Type.Optional(
    Type.Array(Type.String(), { description: "Members that could not be asked about pulls." }),
  ),
});
export type PullCoverageJson = Static<typeof PullCoverageSchema>;

export const TagsSchema = Type.Object({
  name: Type.String({ description: "Repository." }),
  tags: Type.Array(
    Type.Object({
      tag: Type.String({ description: "Tag." }),
      digest: Type.String({ description: "The manifest that it points to." }),
      ...AUTHOR_FIELDS,
      lastPulled: LAST_PULLED,
    }),
  ),
  ...PullCoverageSchema.properties,
  next: NEXT_PAGE,
});
export type TagsJson = Static<typeof TagsSchema>;

const LISTED_VERSION = Type.String({ description: "Lets a follower tell which of two answers is newer." });

const DigestsQuerySchema = Type.Object({
  versions: Type.Optional(
    Type.String({ description: "`true` adds versions and `manifests`. An unknown repository is then empty." }),
  ),
});
const DigestsSchema = Type.Object({
  name: Type.String({ description: "Repository." }),
  tags: Type.Array(Type.Object({ tag: Type.String(), digest: Type.String(), version: Type.Optional(LISTED_VERSION) }), {
    description: "In any order.",
  }),
  referrers: Type.Array(Type.Object({ subject: Type.String(), digest: Type.String() }), {
    description: "The manifests that have a subject.",
  }),
  manifests: Type.Optional(
    Type.Array(
      Type.Object({
        digest: Type.String(),
        version: LISTED_VERSION,
        untagged: Type.Optional(Type.Boolean({ description: "It has no tag and no subject, and no index lists it." })),
      }),
    ),
  ),
});
export type DigestsJson = Static<typeof DigestsSchema>;

const TombstoneQuerySchema = Type.Object({ reference: Type.String({ description: "A tag or digest." }) });
const TombstoneSchema = Type.Object(
  { version: Type.Optional(LISTED_VERSION) },
  { description: "Without a version, this node has recorded no delete." },
);

export const HistorySchema = Type.Object({
  name: Type.String({ description: "Repository." }),
  tag: Type.String({ description: "Tag." }),
  moves: Type.Array(
    Type.Object({
      ...AUTHOR_FIELDS,
      from: Type.Optional(
        Type.String({ description: "What the tag pointed to before; absent when it did not exist." }),
      ),
      to: Type.Optional(Type.String({ description: "What it pointed to afterwards; absent when it was deleted." })),
      outcome: Type.Enum(MOVE_OUTCOMES, {
        description: "conflict-lost: it lost against a concurrent move.",
      }),
      followsGap: Type.Optional(
        Type.Boolean({ description: "Moves just before this one may be missing, so `from` may be wrong." }),
      ),
    }),
    { description: "Newest first." },
  ),
});
export type HistoryJson = Static<typeof HistorySchema>;

const VERSION = Type.Object({
  digest: Type.Optional(Type.String({ description: "Absent when the tag was deleted." })),
  ...AUTHOR_FIELDS,
});

export const ConflictsSchema = Type.Object({
  conflicts: Type.Array(
    Type.Object({
      name: Type.String({ description: "Repository." }),
      tag: Type.String({ description: "Tag." }),
      winner: VERSION,
      losers: Type.Array(VERSION),
    }),
  ),
  overruledDeletes: Type.Optional(
    Type.Array(
      Type.Object({
        name: Type.String({ description: "Repository." }),
        tag: Type.String({ description: "The tag that has kept its image." }),
        tagged: VERSION,
        deleted: DeletedSchema,
      }),
      { description: "Deletes that lost against a concurrent tag. They begin on the page of the last conflict." },
    ),
  ),
  next: NEXT_PAGE,
});
export type ConflictsJson = Static<typeof ConflictsSchema>;

export const REPOSITORIES_API = {
  list: { method: "GET", path: "/repositories", query: PageQuerySchema, response: RepositoriesSchema },
  tags: { method: "GET", path: "/repositories/<name>/tags", query: PageQuerySchema, response: TagsSchema },
  digests: { method: "GET", path: "/repositories/<name>/digests", query: DigestsQuerySchema, response: DigestsSchema },
  tombstone: {
    method: "GET",
    path: "/repositories/<name>/tombstone",
    query: TombstoneQuerySchema,
    response: TombstoneSchema,
  },
  history: { method: "GET", path: "/repositories/<name>/tags/<tag>/history", response: HistorySchema },
  conflicts: { method: "GET", path: "/conflicts", query: PageQuerySchema, response: ConflictsSchema },
} as const;
