/** Lists of the images that run on a platform, such as a Kubernetes cluster. */
import { type Static, Type } from "typebox";
import { PLATFORM_TEXT } from "../oci/platform-match.ts";
import { BlockedImagesSchema } from "./blocked-images.ts";
import { defineEndpoints } from "./endpoint.ts";
import { count, flag, ImageQuerySchema, listOf, oneOf, optionalText, strictObject, text } from "./fields.ts";

/** The most images of this registry in one list. */
export const IN_USE_IMAGES_MAX = 5_000;
/** A report also has foreign references, and may name an image both with and without its running digest. */
export const REPORT_REFERENCES_MAX = 4 * IN_USE_IMAGES_MAX;

const PlatformsSchema = Type.Array(Type.String({ pattern: PLATFORM_TEXT.source, maxLength: 64 }), {
  maxItems: 32,
  description: "What the machines run, such as `linux/amd64`. Absent if that is unknown.",
});

const NAME_FIELDS = {
  name: text("Repository."),
  tag: optionalText("The reported tag."),
  digest: optionalText("The reported digest."),
};

const MISSING_FIELDS = {
  reason: optionalText("Why the image is not `stored`."),
  undelete: optionalText("The command that restores a deleted image."),
};

const MissingImageSchema = Type.Object({ ...NAME_FIELDS, ...MISSING_FIELDS });
export type MissingImageJson = Static<typeof MissingImageSchema>;

const InUseImageSchema = Type.Object({
  ...NAME_FIELDS,
  state: oneOf(
    ["stored", "remote", "unknown", "missing"],
    "`stored`: the list's region has all of it, with its signatures. `remote`: a pull needs another region or an upstream. `unknown`: a node of the region did not answer or cannot read its layers, or the region has only some platforms of an index and the report names none. `missing`: the registry does not have it.",
  ),
  digests: listOf(Type.String(), "The running manifest, the tag's present one, and their children at any depth."),
  ...MISSING_FIELDS,
});
export type InUseImageJson = Static<typeof InUseImageSchema>;

const ListSchema = Type.Object({
  list: text("Its name."),
  region: optionalText("Absent before the first report."),
  platforms: Type.Optional(PlatformsSchema),
  account: optionalText("The account that may report it. Administrators may report any list."),
  reportedAt: optionalText("The time of the last report, to within a minute."),
  ageMs: Type.Optional(count("The time since `reportedAt`.")),
  isSilent: flag(
    "The last report is more than 30 minutes old. The list still applies, and keeps what was pulled since.",
  ),
  counts: Type.Object(
    {
      ours: count("Images that the registry has."),
      missing: count("Images that are named as this registry's, but that it does not have."),
      foreign: count("References to other registries in the last report."),
      denied: Type.Optional(
        count("For administrators: reported images that the list's account could not add, if any."),
      ),
      stored: Type.Optional(count("Those of `ours` that the region stores whole. Absent with `image`.")),
    },
    { description: "`ours`, `missing` and `stored` count only the repositories that the caller may pull." },
  ),
  blocked: Type.Optional(BlockedImagesSchema),
  canStart: Type.Optional(
    oneOf(
      ["yes", "no", "unknown"],
      "Whether the region could start the counted images if it were cut off now. Absent with `image`, and if there are none.",
    ),
  ),
});
export type InUseListJson = Static<typeof ListSchema>;

const ListsSchema = Type.Object({ lists: listOf(ListSchema, "By name.") });

const DetailSchema = Type.Object({
  ...ListSchema.properties,
  images: listOf(InUseImageSchema, "Those that the caller may pull, by name."),
});
export type InUseDetailJson = Static<typeof DetailSchema>;

const ReportSchema = strictObject({
  region: text("The region from which the platform pulls."),
  platforms: Type.Optional(PlatformsSchema),
  images: Type.Array(
    strictObject({
      reference: Type.String({ maxLength: 1024, description: "As the platform has it, with its host." }),
      digest: Type.Optional(Type.String({ maxLength: 256, description: "The running manifest: `sha256:…`." })),
      isMention: Type.Optional(
        flag("Only a variable or an argument names it. It is ignored unless the registry has it."),
      ),
    }),
    { description: `From 1 to ${REPORT_REFERENCES_MAX} references. They replace the list.` },
  ),
});
export type InUseReportJson = Static<typeof ReportSchema>;

const ReportedSchema = Type.Object({
  list: Type.String(),
  region: Type.String(),
  changed: flag("The list differs from the one before."),
  counts: Type.Object({
    ours: count("Images that the registry has."),
    missing: count("Images that are named as this registry's, but that it does not have."),
    foreign: count("References to other registries, and text that is no image name."),
    denied: count("References that the account may not pull. They are not added, but stay if the list has them."),
  }),
  foreignHosts: listOf(Type.String(), "The first 20 hosts of the foreign references."),
  unrecognized: Type.Optional(
    listOf(Type.String(), "The first 20 references that are no name, or an image ID, if any."),
  ),
  missing: listOf(MissingImageSchema, "By name."),
});
export type InUseReportedJson = Static<typeof ReportedSchema>;

export const IN_USE_API = defineEndpoints("inUse", {
  lists: { method: "GET", path: "/in-use", query: ImageQuerySchema, response: ListsSchema },
  get: { method: "GET", path: "/in-use/<list>", response: DetailSchema },
  report: { method: "PUT", path: "/in-use/<list>", body: ReportSchema, response: ReportedSchema },
  allow: {
    method: "PUT",
    path: "/in-use/<list>/account",
    body: strictObject({ account: text("The user or robot that may report the list, in place of any other.") }),
    response: Type.Object({ list: Type.String(), account: Type.String() }),
  },
  remove: { method: "DELETE", path: "/in-use/<list>", response: Type.Object({ removed: text("The list's name.") }) },
});
