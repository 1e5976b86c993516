/** Paginates a list that is sorted in memory. A cursor holds a sort key, so it stays valid if its entry changes. */
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Page } from "../../storage/reader/lists.ts";

/** Pull times are corrected for clock skew, so they vary by up to this much between requests. */
const PULL_JITTER_MS = 2_000;

/** The sort key of an entry: `rank` is the value of the sorted column, and `name` breaks ties in byte order. */
type Position = { readonly rank: bigint; readonly name: string };

/** `order` is a column, with a minus for descending. @throws {RegistryError} 400 when `after` is not a cursor. */
export function rankedPage<Entry extends Position>(
  ranked: readonly Entry[],
  order: string,
  { after = "", limit }: Page,
): { readonly entries: readonly Entry[]; readonly next: string | undefined } {
  const cursor = after === "" ? undefined : parseCursor(after);
  const start = cursor !== undefined && order.endsWith("pulled") ? withoutJitter(cursor, ranked) : cursor;
  const sign = order.startsWith("-") ? -1 : 1;
  const rest = ranked
    .filter((one) => start === undefined || sign * compare(one, start) > 0)
    .toSorted((left, right) => sign * compare(left, right));
  const last = rest.length > limit ? rest[limit - 1] : undefined;
  return { entries: rest.slice(0, limit), next: last && `${last.rank}:${last.name}` };
}

function compare(left: Position, right: Position): number {
  if (left.rank !== right.rank) return left.rank < right.rank ? -1 : 1;
  return Number(left.name > right.name) - Number(left.name < right.name);
}

function withoutJitter(cursor: Position, ranked: readonly Position[]): Position {
  const current = ranked.find(({ name }) => name === cursor.name);
  return current !== undefined && Math.abs(Number(current.rank - cursor.rank)) < PULL_JITTER_MS ? current : cursor;
}

function parseCursor(text: string): Position {
  const [, rank, name] = /^(\d{1,40}):(.+)$/.exec(text) ?? [];
  if (rank !== undefined && name !== undefined) return { rank: BigInt(rank), name };
  throw new RegistryError("UNSUPPORTED", undefined, {
    status: 400,
    message: "in a sorted list, last must be the value of next on the page before",
  });
}
