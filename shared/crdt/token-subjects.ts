/**
 * Many jobs share the account of one OIDC rule, so their writes carry the token's subject (`sub`) as a mark. Like that of
 * `imports.ts`, it is a suffix of the actor, which every release stores and passes on. It precedes the other marks.
 */
import { ACTOR_LENGTH_MAX } from "../limits.ts";

const MARK = / \(sub ([^ ()]+)\)$/;
/** The longest marks that can follow: those of a rollback and of a repeat. */
const LATER_MARKS_LENGTH = " (rollback) (repeats 18446744073709551615)".length;
/** All but visible ASCII, and parentheses, with which a subject could imitate a mark. */
const ESCAPED = /[^!-'*-~]/gu;

/** Returns a token's `sub` as it is recorded beside `account`: percent-encoded where necessary, and cut to fit. */
export function recordedSubject(account: string, sub: unknown): string | undefined {
  if (typeof sub !== "string" || sub === "") return undefined;
  const room = ACTOR_LENGTH_MAX - LATER_MARKS_LENGTH - withSubjectMark(account, "").length;
  const text = sub.slice(0, room + 1).replaceAll(ESCAPED, percentEncoded);
  return text.length <= room ? text : `${text.slice(0, room - 1)}…`;
}

/** `subject` is a result of `recordedSubject`. */
export function withSubjectMark(account: string, subject: string | undefined): string {
  return subject === undefined ? account : `${account} (sub ${subject})`;
}

/** The inverse of `withSubjectMark`. */
export function parseSubjectMark(marked: string): { readonly actor: string; readonly tokenSubject?: string } {
  const mark = MARK.exec(marked);
  return mark?.[1] === undefined ? { actor: marked } : { actor: marked.slice(0, mark.index), tokenSubject: mark[1] };
}

/** Returns the account of a request's actor, by which its permissions are looked up. */
export function accountOfActor(actor: string): string {
  return parseSubjectMark(actor).actor;
}

function percentEncoded(character: string): string {
  return Buffer.from(character).toString("hex").toUpperCase().replaceAll(/../g, "%$&");
}
