/**
 * An import (`meridian import` or `copy --all-tags`) replaces only a tag that an import set last, and its tags displace no
 * client's in retention, so its pushes carry a mark. The mark is a suffix of the actor, like that of `repeats.ts`: every
 * release stores and passes on the same bytes, whether it knows the mark or not. No account has a space in its name, and
 * the longest name leaves room for both marks.
 */
import type { Author } from "./register.ts";

/** The values of the header `Meridian-Import`. With `keep`, the push is refused if a client wrote the tag last. */
export const IMPORT_MODES = ["keep", "overwrite"] as const;
export type ImportMode = (typeof IMPORT_MODES)[number];

const MARK = " (import)";

export function withImportMark(account: string): string {
  return `${account}${MARK}`;
}

export function isImport({ actor }: Author): boolean {
  return actor.endsWith(MARK);
}

export function withoutImportMark(author: Author): Author {
  return isImport(author) ? { ...author, actor: author.actor.slice(0, -MARK.length) } : author;
}
