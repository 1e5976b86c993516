/**
 * A release that waits for copies stores its manifest first, and writes it again with its tags. The first write carries a
 * mark, so that a release that is refused in between does not count as a push. Like those of `imports.ts` and
 * `repeats.ts`, the mark is a suffix of the actor, which every release stores and passes on.
 */
import { withoutExpiryMark } from "./expired-tags.ts";
import { withoutImportMark } from "./imports.ts";
import type { Author } from "./register.ts";

export const PENDING_RELEASE_MARK = " (pending release)";

export function isPendingRelease({ actor }: Author): boolean {
  return actor.endsWith(PENDING_RELEASE_MARK);
}

/** Returns the author as the API and events show it. */
export function withoutMarks(author: Author): Author {
  const actor = isPendingRelease(author) ? author.actor.slice(0, -PENDING_RELEASE_MARK.length) : author.actor;
  return withoutImportMark({ ...author, actor: withoutExpiryMark(actor) });
}
