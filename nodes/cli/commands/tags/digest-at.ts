/** Finds the digest that a tag pointed to at a past time, from its history. */
import { InvalidArgumentError } from "commander";
import type { HistoryJson } from "../../../../shared/api/repositories.ts";
import { parseDuration } from "../../../../shared/units.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";

type MoveJson = HistoryJson["moves"][number];

const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|[+-]\d\d:?\d\d)?)?$/;

/** Returns Unix milliseconds for RFC 3339 (UTC when the zone is left out), or for a duration before now. */
export function parseTime(text: string): number {
  const agoMs = parseDuration(text.replace(/ ago$/, ""));
  const [, date, time = "00:00", zone = "Z"] = TIME.exec(text.toUpperCase()) ?? [];
  // `Date` would turn 30 February into a day of March.
  const isValidDate = date !== undefined && new Date(date).getUTCDate() === Number(date.slice(-2));
  if (agoMs !== undefined) return Math.max(0, Date.now() - agoMs);
  const atMs = isValidDate ? Date.parse(`${date}T${time}${zone}`) : Number.NaN;
  if (!Number.isNaN(atMs)) return atMs;
  throw new InvalidArgumentError("Write a time such as 2030-01-31T14:00:00Z, or a duration before now such as 2h.");
}

/**
 * Returns the last move up to `atMs`. Skips deletes that lost a conflict, but not such pushes, which were served.
 * @throws {CliError} not found, when the tag did not exist then or the history does not cover that time.
 */
export function moveAt({ name, tag, moves }: HistoryJson, atMs: number): MoveJson & { readonly to: string } {
  const move = moves.find(
    ({ at, to, outcome }) => Date.parse(at) <= atMs && (to !== undefined || outcome !== "conflict-lost"),
  );
  const notOnRecord = (reason: string): CliError =>
    new CliError({
      exitCode: EXIT.notFound,
      what: `no digest is on record for ${name}:${tag} at ${new Date(atMs).toISOString()}: ${reason}`,
      hint: "meridian history lists the moves",
    });
  if (move === undefined) throw notOnRecord(`its history begins at ${moves.at(-1)?.at}`);
  const next = moves[moves.indexOf(move) - 1];
  if (next?.followsGap === true) throw notOnRecord(`this node may lack moves between ${move.at} and ${next.at}`);
  if (move.to === undefined) throw notOnRecord(`it was removed at ${move.at}`);
  return { ...move, to: move.to };
}
