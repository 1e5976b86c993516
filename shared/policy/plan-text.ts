/** Sentences of a plan that the command line and the console share. */
import type { RetentionPlanJson } from "../api/policies.ts";
import { counted } from "../format.ts";

type OfKeptImages = NonNullable<RetentionPlanJson["rules"][number]["ofKeptImages"]>;

/** Completes a sentence that begins with the rule. */
export function describeTakenTags({ tags, first: { name, tag, keptAs }, byKeepLast }: OfKeptImages): string {
  const remedy = byKeepLast ? "; keepLast counts tags, and keepImages keeps an image with all its tags" : "";
  return `takes ${counted(tags, "tag")} from images that stay, such as ${name}:${tag}, which is also ${keptAs}${remedy}`;
}
