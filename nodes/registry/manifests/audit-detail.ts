import type { Tag } from "../../../shared/oci/reference.ts";

/** An image can have any number of tags, but the size of an audit entry is limited. */
const TAGS_LISTED_MAX = 10;

export function describeTags(tags: readonly Tag[]): string {
  if (tags.length === 0) return "no tags";
  const rest = tags.length > TAGS_LISTED_MAX ? ` and ${tags.length - TAGS_LISTED_MAX} more` : "";
  return `tags: ${tags.slice(0, TAGS_LISTED_MAX).join(", ")}${rest}`;
}
