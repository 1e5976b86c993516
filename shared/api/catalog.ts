/** Repositories with their sizes, last pushes and last pulls. */

import { type Static, Type } from "typebox";
import { count, NEXT_PAGE } from "./fields.ts";
import { SearchQuerySchema } from "./images.ts";
import { PullCoverageSchema } from "./repositories.ts";

const OrderSchema = Type.Enum(["name", "-name", "size", "-size", "pushed", "-pushed", "pulled", "-pulled"], {
  description: "Descending with a minus; by default `name`. `last` must be the `next` of a page in the same order.",
});
export type CatalogOrder = Static<typeof OrderSchema>;

const QuerySchema = Type.Object({
  ...SearchQuerySchema.properties,
  prefix: Type.Optional(Type.String({ maxLength: 255, description: "Only names that begin with it, such as team/." })),
  grouped: Type.Optional(
    Type.Enum(["true", "false"], { description: "Sums up the repositories that share their first part." }),
  ),
  sort: Type.Optional(OrderSchema),
});

const SIZE = Type.Optional(
  count("Manifests and the blobs that they name, each once in each repository. Absent until it is counted."),
);

const EntrySchema = Type.Object({
  name: Type.String({ description: "A repository, or the first part of a group with its slash." }),
  tags: count("Number of tags."),
  manifests: count("Number of manifests."),
  sizeBytes: SIZE,
  lastPushed: Type.Optional(Type.String({ description: "The last write of a tag or manifest that is still there." })),
  lastPulled: Type.Optional(Type.String({ description: "The last pull of one of them, in any region." })),
  firstTags: Type.Optional(Type.Array(Type.String(), { description: "Of a repository: the first few in byte order." })),
  group: Type.Optional(
    Type.Object({
      repositories: count("Two or more."),
      firstNames: Type.Array(Type.String(), { description: "The first few, in the order of `sort`." }),
    }),
  ),
});
export type CatalogEntryJson = Static<typeof EntrySchema>;

export const CatalogSchema = Type.Object({
  entries: Type.Array(EntrySchema),
  total: Type.Object({ repositories: count("On all pages."), sizeBytes: SIZE }),
  isCounting: Type.Boolean({
    description: "Some figures are still missing or old, so the order may change. Ask again.",
  }),
  ...PullCoverageSchema.properties,
  next: NEXT_PAGE,
});
export type CatalogJson = Static<typeof CatalogSchema>;

export const CATALOG_API = {
  list: { method: "GET", path: "/catalog", query: QuerySchema, response: CatalogSchema },
} as const;
