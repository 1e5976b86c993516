/**
 * A push that leaves a tag where it is still makes an op, so that it wins over a concurrent move or delete. A mirror
 * job makes hundreds a day, which must not displace the real moves in a history. Such a *repeat* therefore names the
 * move that it repeats, by that move's timestamp, and a history keeps only the latest repeat of each move.
 *
 * The writer marks a repeat, because a receiver cannot detect it: ops arrive in any order, and some never do. On the
 * wire and on disk the mark is a suffix of the actor, which earlier releases store and pass on, whereas they could not
 * apply a new kind of value. No account has a space in its name.
 */
import { type Hlc, isHlc } from "./hlc.ts";

const MARK = / \(repeats (0|[1-9]\d{0,19})\)$/;

export function withRepeatMark(actor: string, repeats: Hlc | undefined): string {
  return repeats === undefined ? actor : `${actor} (repeats ${repeats})`;
}

/** The inverse of `withRepeatMark`; `undefined` for an actor without a mark. */
export function parseRepeatMark(text: string): { readonly actor: string; readonly repeats: Hlc } | undefined {
  const mark = text.endsWith(")") ? MARK.exec(text) : null;
  if (mark?.[1] === undefined) return undefined;
  const repeats = BigInt(mark[1]);
  return isHlc(repeats) ? { actor: text.slice(0, mark.index), repeats } : undefined;
}
