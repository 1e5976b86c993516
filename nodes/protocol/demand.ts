/**
 * Decides whether a region in the mode `auto` copies a newly tagged image. Records merge in any order and include past
 * decisions, so the nodes of a region agree without a leader.
 *
 * A tag pattern must pass the test of `copy-payoff.ts`. That test ends at the last pull, so copies since then are limited.
 * Unpulled copies are counted per tag *pattern*, so that CI builds do not stop the releases of the same repository. Only
 * the pull of an image at least as new clears them: pods that restart with an old image say nothing about new ones.
 */
import {
  DEMAND_DAYS,
  DEMAND_ENTRIES_MAX,
  DEMAND_MS,
  type Demand,
  NO_DEMAND,
  othersOf,
  type TagPattern,
} from "../../shared/cluster/demand.ts";
import { formatAge } from "../../shared/format.ts";
import { type Payoffs, patternOf, wouldHavePaid } from "./copy-payoff.ts";

export const UNPULLED_COPIES_MAX = 3;
const CLOCK_SKEW_MS_MAX = 3_600_000;

export type TaggedImage = { readonly digest: string; readonly tags: readonly string[]; readonly writtenMs: number };
export type Decision = { readonly copies: boolean; readonly why: string };
type Circumstances = { readonly payoffs: Payoffs; readonly isNewlyTagged: boolean; readonly nowMs: number };
type Entry = { readonly name: string; readonly atMs: number };

export function mergeDemand(records: readonly Demand[]): Demand {
  const mergePatterns = (left: TagPattern, right: TagPattern): TagPattern => ({
    ...later(left, right),
    pulled: latest([...(left.pulled ?? []), ...(right.pulled ?? [])], later),
    copies: latest([...left.copies, ...right.copies], (one, other) =>
      one.atMs === other.atMs ? { ...one, decidedMs: Math.min(one.decidedMs, other.decidedMs) } : later(one, other),
    ),
  });
  const mergeTwo = (left: Demand, right: Demand): Demand => ({
    pulledMs: Math.max(left.pulledMs, right.pulledMs),
    platforms: latest([...left.platforms, ...right.platforms], later),
    patterns: latest([...left.patterns, ...right.patterns], mergePatterns),
    others: mergePatterns(othersOf(left), othersOf(right)),
  });
  return records.reduce(mergeTwo, NO_DEMAND);
}

/** A pull by digest names no tag. So a pull counts for the patterns of all the image's tags. */
export function withPull(demand: Demand, image: TaggedImage, platforms: readonly string[], atMs: number): Demand {
  // A tag such as `latest` may have moved on since the pull.
  const copiedAs = demand.patterns.filter(({ copies }) => copies.some(({ name }) => name === image.digest));
  const names = [...new Set([...image.tags.map(patternOf), ...copiedAs.map(({ name }) => name)])];
  const pulled = [{ name: image.digest, atMs: image.writtenMs }];
  const patterns = names.map((name) => ({ name, atMs: image.writtenMs, copies: [], pulled }));
  return mergeDemand([
    demand,
    { ...NO_DEMAND, pulledMs: atMs, platforms: platforms.map((name) => ({ name, atMs })), patterns },
  ]);
}

/** Moves pulls that a wrong clock dated in the future to the present. They would not expire, and win every merge. */
export function withoutFuturePulls(demand: Demand, nowMs: number): Demand {
  if (demand.pulledMs <= nowMs + CLOCK_SKEW_MS_MAX) return demand;
  const platforms = demand.platforms.map(({ name, atMs }) => ({ name, atMs: Math.min(atMs, nowMs) }));
  return { ...demand, pulledMs: nowMs, platforms };
}

export function withCopy(demand: Demand, image: TaggedImage, decidedMs: number): Demand {
  const matching = patternsOf(demand, image);
  const copies = [{ name: image.digest, atMs: image.writtenMs, decidedMs }];
  const add = (pattern: TagPattern): TagPattern => (matching.includes(pattern) ? { ...pattern, copies } : pattern);
  return mergeDemand([demand, { ...demand, patterns: demand.patterns.map(add), others: add(othersOf(demand)) }]);
}

/** Whether the region has decided to copy the image since it was last tagged. */
export function hasCopy(demand: Demand, { digest, writtenMs }: TaggedImage): boolean {
  return [...demand.patterns, othersOf(demand)].some(({ copies }) =>
    copies.some(({ name, atMs }) => name === digest && atMs >= writtenMs),
  );
}

/** Empty if the region has pulled no platform of an index. It then copies all platforms. */
export function pulledPlatforms({ platforms }: Demand, nowMs: number): readonly string[] {
  return platforms.flatMap(({ name, atMs }) => (nowMs - atMs > DEMAND_MS ? [] : name)).toSorted();
}

/** Unless `isNewlyTagged`, only an earlier decision makes the region copy the image. */
export function decide(demand: Demand, image: TaggedImage, { payoffs, isNewlyTagged, nowMs }: Circumstances): Decision {
  const no = (why: string): Decision => ({ copies: false, why: `not copied in advance: ${why}` });
  if (image.tags.length === 0) return no("the image has no tag");
  if (nowMs - demand.pulledMs > DEMAND_MS) return no(`no pull from this repository in ${DEMAND_DAYS} days`);
  if (nowMs - image.writtenMs > DEMAND_MS) return no(`the image was tagged over ${DEMAND_DAYS} days ago`);
  if (!hasCopy(demand, image)) {
    const reasons = patternsOf(demand, image)
      .filter((pattern) => pattern !== othersOf(demand))
      .map((pattern) => reasonAgainst(pattern, image, payoffs));
    if (!reasons.includes(undefined)) return no(reasons[0] ?? "no image with such tags has been pulled");
    if (!isNewlyTagged) return no("the region was not copying such tags when it was tagged");
  }
  const platforms = pulledPlatforms(demand, nowMs).join(", ");
  const pulled = `the repository was pulled ${formatAge(Math.max(0, nowMs - demand.pulledMs))}`;
  return { copies: true, why: `copied in advance: ${pulled}${platforms === "" ? "" : `, for ${platforms}`}` };
}

function reasonAgainst(pattern: TagPattern, image: TaggedImage, payoffs: Payoffs): string | undefined {
  if (pattern.atMs > image.writtenMs) return "a newer image has been pulled";
  if (isStopped(pattern, image)) return `${UNPULLED_COPIES_MAX} copies in a row with such tags were not pulled`;
  const payoff = payoffs.get(pattern.name);
  if (payoff === undefined || wouldHavePaid(payoff)) return undefined;
  return `the region pulled only ${payoff.pulled} of ${payoff.recent} recent images with such tags`;
}

function isStopped(pattern: TagPattern, { writtenMs }: TaggedImage): boolean {
  const copies = unpulled(pattern);
  // After a partition, the older images that arrive just ahead of this one have had no chance to be pulled.
  const counted = copies.filter(({ atMs, decidedMs }) => decidedMs <= writtenMs || atMs >= writtenMs);
  return counted.length >= UNPULLED_COPIES_MAX || copies.length === DEMAND_ENTRIES_MAX;
}

function unpulled({ copies, atMs }: TagPattern): TagPattern["copies"] {
  return copies.filter((copy) => copy.atMs > atMs);
}

function patternsOf(demand: Demand, { tags }: TaggedImage): readonly TagPattern[] {
  return [...new Set(tags.map((tag) => find(demand, patternOf(tag))))];
}

function find(demand: Demand, name: string): TagPattern {
  return demand.patterns.find((pattern) => pattern.name === name) ?? othersOf(demand);
}

function later<One extends Entry>(left: One, right: One): One {
  return right.atMs > left.atMs ? right : left;
}

/** Merges the entries of each name, and keeps the latest. */
function latest<One extends Entry>(entries: readonly One[], merge: (left: One, right: One) => One): One[] {
  return Array.from(Map.groupBy(entries, ({ name }) => name).values(), (group) => group.reduce(merge))
    .toSorted((left, right) => (left.name < right.name ? -1 : 1))
    .toSorted((left, right) => right.atMs - left.atMs)
    .slice(0, DEMAND_ENTRIES_MAX);
}
