/**
 * A rollback may go to an image that the tag never had, which its history would not show as a move back. So the write
 * carries a mark. Like that of `imports.ts`, it is a suffix of the actor, which every release stores and passes on.
 */
import type { Author } from "./register.ts";

export const ROLLBACK_MARK = " (rollback)";

export function isRollback({ actor }: Author): boolean {
  return actor.endsWith(ROLLBACK_MARK);
}
