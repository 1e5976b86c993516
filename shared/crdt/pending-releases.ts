/**
 * A release that waits for copies stores its manifest first, and writes it again with its tags. The first write carries a
 * mark, so that a release that is refused in between does not count as a push. Like those of `imports.ts` and
 * `repeats.ts`, the mark is a suffix of the actor, which every release stores and passes on.
 */
import { withoutExpiryMark } from "./expired-tags.ts";
import { withoutImportMark } from "./imports.ts";
import type { Author } from "./register.ts";
import { ROLLBACK_MARK } from "./rollbacks.ts";
import { parseSubjectMark } from "./token-subjects.ts";

export const PENDING_RELEASE_MARK = " (pending release)";

export function isPendingRelease({ actor }: Author): boolean {
  return actor.endsWith(PENDING_RELEASE_MARK);
}

export type ShownAuthor = Author & { readonly tokenSubject?: string };

/** Returns the author as the API and events show it. */
export function withoutMarks(author: Author): ShownAuthor {
  const mark = [PENDING_RELEASE_MARK, ROLLBACK_MARK].find((one) => author.actor.endsWith(one));
  const actor = mark === undefined ? author.actor : author.actor.slice(0, -mark.length);
  const plain = withoutImportMark({ ...author, actor: withoutExpiryMark(actor) });
  return { ...plain, ...parseSubjectMark(plain.actor) };
}
