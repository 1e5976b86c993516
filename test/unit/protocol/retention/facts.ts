/** The facts of retention in short form: images have names in place of digests, and times are ages. */
import { Ages } from "../../../../nodes/protocol/ages.ts";
import type { Expired, PullFacts, TagFacts } from "../../../../nodes/protocol/retention.ts";
import { hlcAt } from "../../../../shared/crdt/hlc.ts";
import { type Digest, digestOf } from "../../../../shared/oci/digest.ts";
import { parseTag, type Tag } from "../../../../shared/oci/reference.ts";
import { DAY_MS } from "../../../../shared/units.ts";
import { EU } from "../../../support/fixtures/documents.ts";

export const NOW_MS = 20_000 * DAY_MS;
export const AGES = new Ages({ wallMs: NOW_MS, runningMs: 0 }, []);
export const WEEK_MS = 7 * DAY_MS;
export const YEAR_MS = 365 * DAY_MS;

/** How many ms ago each thing happened. */
export type AgesByName = Readonly<Record<string, number>>;

/** A name that starts with `@` is an image, and any other a tag. */
export type Usage = {
  readonly pulled?: AgesByName;
  readonly foundByHead?: AgesByName;
  readonly waitedFor?: AgesByName;
  readonly listed?: readonly string[];
  readonly recordsLostAgoMs?: number;
};

export function digestNamed(image: string): Digest {
  return digestOf(Buffer.from(image));
}

function referenceNamed(name: string): Tag | Digest {
  return name.startsWith("@") ? digestNamed(name) : parseTag(name);
}

export function tagsOf(image: string, tags: AgesByName = {}): TagFacts[] {
  return Object.entries(tags).map(([tag, ageMs]) => ({
    tag: parseTag(tag),
    dot: { origin: EU, seq: 1 },
    hlc: hlcAt(NOW_MS - ageMs),
    digest: digestNamed(image),
  }));
}

export function pullsOf({ pulled, foundByHead, waitedFor, recordsLostAgoMs = NOW_MS }: Usage): PullFacts {
  const timesOf = (ages: AgesByName = {}): Map<Tag | Digest, number> =>
    new Map(Object.entries(ages).map(([name, ageMs]) => [referenceNamed(name), NOW_MS - ageMs]));
  return {
    pulledMs: timesOf(pulled),
    pushedMs: timesOf(foundByHead),
    waitedMs: timesOf(waitedFor),
    completeSinceMs: NOW_MS - recordsLostAgoMs,
  };
}

export function listedOf({ listed }: Usage): { readonly listed?: ReadonlySet<Tag | Digest> } {
  return listed === undefined ? {} : { listed: new Set(listed.map(referenceNamed)) };
}

/** Returns the names of the expired tags and images, sorted. */
export function namesIn(expired: readonly Expired[], images: object): string[] {
  const names = new Map(Object.keys(images).map((image) => [digestNamed(image), image]));
  return expired.map((one) => (one.kind === "tag" ? one.tag : (names.get(one.digest) ?? one.digest))).toSorted();
}
