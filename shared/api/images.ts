import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";
import {
  AUTHOR_FIELDS,
  count,
  DELETE_REFUSAL,
  flag,
  ImageQuerySchema,
  listOf,
  NEXT_PAGE,
  oneOf,
  optionalText,
  PageQuerySchema,
} from "./fields.ts";
import { ReplicationSchema } from "./replication.ts";
import { LAST_PULLED, PullCoverageSchema } from "./repositories.ts";
import { ScanSchema } from "./scans.ts";

export const SearchQuerySchema = Type.Object({
  ...PageQuerySchema.properties,
  text: Type.Optional(
    Type.String({
      maxLength: 255,
      description: "Case-insensitive terms; a name must contain all. Or an image's name or digest.",
    }),
  ),
});

const TagOrderSchema = oneOf(
  ["name", "-name", "pushed", "-pushed", "pulled", "-pulled"],
  "Sorts all tags, descending with a minus. `last` must then be the `next` of a page in the same order.",
);
export type TagOrder = Static<typeof TagOrderSchema>;

const TagsQuerySchema = Type.Object({ ...SearchQuerySchema.properties, sort: Type.Optional(TagOrderSchema) });

export const FoundRepositoriesSchema = Type.Object({
  repositories: Type.Array(
    Type.Object({
      name: Type.String(),
      tags: count("Number of tags."),
      manifests: count("Number of manifests."),
      firstTags: listOf(Type.String(), "The first few tags, in byte order."),
    }),
  ),
  next: NEXT_PAGE,
});
export type FoundRepositoriesJson = Static<typeof FoundRepositoriesSchema>;

const PullKindSchema = oneOf(
  ["image", "chart", "files", "other"],
  "By its declared types: a container image, a Helm chart, an artifact of named files, or anything else.",
);
export type PullKind = Static<typeof PullKindSchema>;

const PullRefusalSchema = Type.Object(
  {
    reason: Type.String(),
    servedAt: optionalText("The URL of a registry in a region that may serve it."),
  },
  { description: "Present if the policy would refuse the caller's pull at this node." },
);
export type PullRefusalJson = Static<typeof PullRefusalSchema>;

const SUMMARY_FIELDS = {
  digest: Type.String(),
  mediaType: Type.String(),
  artifactType: optionalText("Absent for a container image."),
  kind: Type.Optional(PullKindSchema),
  pullRefusal: Type.Optional(PullRefusalSchema),
  platforms: listOf(Type.String(), "Such as linux/amd64. Empty if unknown."),
};

const PERMISSION_FIELDS = {
  mayPush: flag("Whether the caller may move the repository's tags at this node."),
  mayDelete: Type.Optional(flag("Whether the caller has delete permission there.")),
};

const ScanSummarySchema = Type.Object(
  {
    status: ScanSchema.properties.status,
    isComplete: flag("Whether every platform was scanned, without gaps."),
    counts: ScanSchema.properties.counts,
    gate: ScanSchema.properties.gate,
  },
  { description: "Absent if the node cannot currently determine the scan status." },
);
export type ScanSummaryJson = Static<typeof ScanSummarySchema>;

const IS_PENDING_RELEASE = Type.Optional(
  flag("Present if the last write was a release that has not set its tags: it is under way, or was refused."),
);

const ListedImageSchema = Type.Object({
  ...SUMMARY_FIELDS,
  ...AUTHOR_FIELDS,
  isPendingRelease: IS_PENDING_RELEASE,
  lastPulled: LAST_PULLED,
  sizeBytes: count("Total size of all platforms."),
  regions: ReplicationSchema.properties.regions,
  scan: Type.Optional(ScanSummarySchema),
  hasSignature: Type.Optional(flag("A signature is attached. It is not verified here.")),
  deleteRefusal: DELETE_REFUSAL,
});

const TaggedImageSchema = Type.Object({
  tag: Type.String(),
  ...ListedImageSchema.properties,
  isImmutable: Type.Optional(flag("The policy lets no client move or delete the tag.")),
  hasConflict: Type.Optional(flag("It has concurrent writes that nobody has resolved.")),
});
export type ListedImageJson = Static<typeof ListedImageSchema> & Partial<Static<typeof TaggedImageSchema>>;

const LIST_FIELDS = {
  ...PERMISSION_FIELDS,
  namesOnly: Type.Optional(
    flag("Present if the caller may view but not pull, and so gets no scan and nothing from a config."),
  ),
  ...PullCoverageSchema.properties,
  next: NEXT_PAGE,
};

export const TaggedImagesSchema = Type.Object({ images: Type.Array(TaggedImageSchema), ...LIST_FIELDS });

export const UntaggedImagesSchema = Type.Object({
  images: listOf(ListedImageSchema, "Newest first, excluding child manifests and attachments."),
  ...LIST_FIELDS,
});

const PART_FIELDS = { digest: Type.String(), mediaType: Type.String(), sizeBytes: count("Stored size.") };
const STRING_MAP = Type.Record(Type.String(), Type.String());

const AttachmentSchema = Type.Object({
  ...PART_FIELDS,
  platform: optionalText("Present if it is attached to one image of an index."),
  kind: oneOf(
    ["signature", "sbom", "attestation", "scan", "other"],
    "Derived from its declared type. A signature is not verified here.",
  ),
});
export type AttachmentJson = Static<typeof AttachmentSchema>;

export const ImageDetailsSchema = Type.Object({
  ...SUMMARY_FIELDS,
  ...AUTHOR_FIELDS,
  isPendingRelease: IS_PENDING_RELEASE,
  tags: listOf(Type.String(), "The first 100 tags that point to the image."),
  subject: optionalText("The manifest that it is attached to."),
  annotations: STRING_MAP,
  labels: STRING_MAP,
  configProblem: optionalText("Why platform, labels and commands are missing."),
  layers: Type.Array(Type.Object({ ...PART_FIELDS, title: optionalText("Its command or file name.") })),
  manifests: listOf(
    Type.Object({
      ...PART_FIELDS,
      platform: Type.Optional(Type.String()),
      attests: optionalText("For a BuildKit attestation, the digest of the image that it describes."),
    }),
    "The first 100 entries of an index, each with the size of its blobs.",
  ),
  attachments: listOf(AttachmentSchema, "The first 100 referrers and cosign tags."),
  ...PERMISSION_FIELDS,
});
export type ImageDetailsJson = Static<typeof ImageDetailsSchema>;

export const IMAGES_API = defineEndpoints("images", {
  search: { method: "GET", path: "/search", query: SearchQuerySchema, response: FoundRepositoriesSchema },
  list: { method: "GET", path: "/repositories/<name>/images", query: TagsQuerySchema, response: TaggedImagesSchema },
  untagged: {
    method: "GET",
    path: "/repositories/<name>/untagged",
    query: PageQuerySchema,
    response: UntaggedImagesSchema,
  },
  details: { method: "GET", path: "/image", query: ImageQuerySchema, response: ImageDetailsSchema },
});
