/** Endpoints for browsing repositories and images. */

import { type Static, Type } from "typebox";
import { AUTHOR_FIELDS, count, ImageQuerySchema, NEXT_PAGE, PageQuerySchema } from "./fields.ts";
import { ReplicationSchema } from "./replication.ts";
import { LAST_PULLED, PullCoverageSchema } from "./repositories.ts";
import { ScanSchema } from "./scans.ts";

export const SearchQuerySchema = Type.Object({
  ...PageQuerySchema.properties,
  text: Type.Optional(Type.String({ maxLength: 255, description: "Words that a name must all contain, in any case." })),
});

const TagOrderSchema = Type.Enum(["name", "-name", "pushed", "-pushed", "pulled", "-pulled"], {
  description: "Sorts all tags, descending with a minus. `last` must then be the `next` of a page in the same order.",
});
export type TagOrder = Static<typeof TagOrderSchema>;

const TagsQuerySchema = Type.Object({ ...SearchQuerySchema.properties, sort: Type.Optional(TagOrderSchema) });

export const FoundRepositoriesSchema = Type.Object({
  repositories: Type.Array(
    Type.Object({
      name: Type.String(),
      tags: count("Number of tags."),
      manifests: count("Number of manifests."),
      firstTags: Type.Array(Type.String(), { description: "The first few tags, in byte order." }),
    }),
  ),
  next: NEXT_PAGE,
});
export type FoundRepositoriesJson = Static<typeof FoundRepositoriesSchema>;

const SUMMARY_FIELDS = {
  digest: Type.String(),
  mediaType: Type.String(),
  artifactType: Type.Optional(Type.String({ description: "Absent for a container image." })),
  platforms: Type.Array(Type.String(), { description: "Such as linux/amd64. Empty if unknown." }),
};

const PERMISSION_FIELDS = {
  mayPush: Type.Boolean({ description: "Whether the caller may move the repository's tags." }),
  mayDelete: Type.Optional(Type.Boolean({ description: "Whether the caller has the right to delete there." })),
};

const ScanSummarySchema = Type.Object(
  {
    status: ScanSchema.properties.status,
    isComplete: Type.Boolean({ description: "Whether every platform was scanned, without gaps." }),
    counts: ScanSchema.properties.counts,
    gate: ScanSchema.properties.gate,
  },
  { description: "Absent if the node cannot tell now." },
);
export type ScanSummaryJson = Static<typeof ScanSummarySchema>;

const ListedImageSchema = Type.Object({
  ...SUMMARY_FIELDS,
  ...AUTHOR_FIELDS,
  lastPulled: LAST_PULLED,
  sizeBytes: count("Of all platforms."),
  regions: ReplicationSchema.properties.regions,
  scan: Type.Optional(ScanSummarySchema),
  hasSignature: Type.Optional(Type.Boolean({ description: "A signature is attached. It is not verified here." })),
});

const TaggedImageSchema = Type.Object({
  tag: Type.String(),
  ...ListedImageSchema.properties,
  isImmutable: Type.Optional(Type.Boolean({ description: "The policy lets nobody move or delete the tag." })),
});
export type ListedImageJson = Static<typeof ListedImageSchema> & Partial<Static<typeof TaggedImageSchema>>;

const LIST_FIELDS = { ...PERMISSION_FIELDS, ...PullCoverageSchema.properties, next: NEXT_PAGE };

export const TaggedImagesSchema = Type.Object({ images: Type.Array(TaggedImageSchema), ...LIST_FIELDS });

export const UntaggedImagesSchema = Type.Object({
  images: Type.Array(ListedImageSchema, { description: "Newest first, without the parts and attachments of others." }),
  ...LIST_FIELDS,
});

const PART_FIELDS = { digest: Type.String(), mediaType: Type.String(), sizeBytes: count("As stored.") };
const STRING_MAP = Type.Record(Type.String(), Type.String());

const AttachmentSchema = Type.Object({
  ...PART_FIELDS,
  platform: Type.Optional(Type.String({ description: "Present if it is attached to one image of an index." })),
  kind: Type.Enum(["signature", "sbom", "attestation", "scan", "other"], {
    description: "What its type claims. A signature is not verified here.",
  }),
});
export type AttachmentJson = Static<typeof AttachmentSchema>;

export const ImageDetailsSchema = Type.Object({
  ...SUMMARY_FIELDS,
  ...AUTHOR_FIELDS,
  tags: Type.Array(Type.String(), { description: "The first 100 that point to it." }),
  subject: Type.Optional(Type.String({ description: "The manifest that it is attached to." })),
  annotations: STRING_MAP,
  labels: STRING_MAP,
  configProblem: Type.Optional(Type.String({ description: "Why platform, labels and commands are missing." })),
  layers: Type.Array(
    Type.Object({ ...PART_FIELDS, title: Type.Optional(Type.String({ description: "Its command or file name." })) }),
  ),
  manifests: Type.Array(Type.Object({ ...PART_FIELDS, platform: Type.Optional(Type.String()) }), {
    description: "The first 100 entries of an index, each with the size of its blobs.",
  }),
  attachments: Type.Array(AttachmentSchema, { description: "The first 100 referrers and cosign tags." }),
  ...PERMISSION_FIELDS,
});
export type ImageDetailsJson = Static<typeof ImageDetailsSchema>;

export const IMAGES_API = {
  search: { method: "GET", path: "/search", query: SearchQuerySchema, response: FoundRepositoriesSchema },
  list: { method: "GET", path: "/repositories/<name>/images", query: TagsQuerySchema, response: TaggedImagesSchema },
  untagged: {
    method: "GET",
    path: "/repositories/<name>/untagged",
    query: PageQuerySchema,
    response: UntaggedImagesSchema,
  },
  details: { method: "GET", path: "/image", query: ImageQuerySchema, response: ImageDetailsSchema },
} as const;
