/** Repositories with their sizes, last pushes and last pulls. */

import { type Static, Type } from "typebox";
import { count, flag, listOf, NEXT_PAGE, oneOf, optionalList, optionalText, text } from "./fields.ts";
import { SearchQuerySchema } from "./images.ts";
import { PullCoverageSchema } from "./repositories.ts";

const OrderSchema = oneOf(
  ["name", "-name", "size", "-size", "pushed", "-pushed", "pulled", "-pulled"],
  "Descending with a minus; by default `name`. `last` must be the `next` of a page in the same order.",
);
export type CatalogOrder = Static<typeof OrderSchema>;

const QuerySchema = Type.Object({
  ...SearchQuerySchema.properties,
  prefix: Type.Optional(Type.String({ maxLength: 255, description: "Only names that begin with it, such as team/." })),
  grouped: Type.Optional(oneOf(["true", "false"], "Sums up the repositories that share their first part.")),
  sort: Type.Optional(OrderSchema),
});

const SIZE = Type.Optional(
  count("Manifests and the blobs that they name, each once in each repository. Absent until it is counted."),
);

const EntrySchema = Type.Object({
  name: text("A repository, or the first part of a group with its slash."),
  tags: count("Number of tags."),
  manifests: count("Number of manifests."),
  sizeBytes: SIZE,
  lastPushed: optionalText("The last write of a tag or manifest that is still there."),
  lastPulled: optionalText("The last pull of one of them, in any region."),
  firstTags: optionalList(Type.String(), "Of a repository: the first few in byte order."),
  group: Type.Optional(
    Type.Object({
      repositories: count("Two or more."),
      firstNames: listOf(Type.String(), "The first few, in the order of `sort`."),
    }),
  ),
});
export type CatalogEntryJson = Static<typeof EntrySchema>;

export const CatalogSchema = Type.Object({
  entries: Type.Array(EntrySchema),
  total: Type.Object({ repositories: count("On all pages."), sizeBytes: SIZE }),
  isCounting: flag("Some figures are still missing or old, so the order may change. Ask again."),
  ...PullCoverageSchema.properties,
  next: NEXT_PAGE,
});
export type CatalogJson = Static<typeof CatalogSchema>;

export const CATALOG_API = {
  list: { method: "GET", path: "/catalog", query: QuerySchema, response: CatalogSchema },
} as const;
