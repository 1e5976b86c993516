/**
 * The documents of the lists of images in use. A list is too large for one document, so it is stored in *shards*.
 * Peers may apply a report shard by shard. Each tag and each digest therefore has a fixed shard, by its hash, so that an
 * image which stays in the list is never absent in between.
 */
import { type Static, Type } from "typebox";
import { isRegion, type Region } from "../cluster/identity.ts";
import { sha256 } from "../encoding/sha256.ts";
import { type Digest, isDigest } from "../oci/digest.ts";
import { isRepositoryName, isTag, type RepositoryName, type Tag } from "../oci/reference.ts";
import { defineCollection } from "./document.ts";

/** With the longest names, a full list fills each shard by two thirds. */
const SHARDS = 32;

const checked = <Text extends string>(isValid: (text: string) => text is Text) =>
  Type.Unsafe<Text>(Type.Refine(Type.String(), (text) => isValid(text)));

const ListedImageSchema = Type.Object({
  repo: checked<RepositoryName>(isRepositoryName),
  tag: Type.Optional(checked<Tag>(isTag)),
  digest: Type.Optional(checked<Digest>(isDigest)),
  /** The index above `digest`, if that is one platform of it. The index carries the signatures. */
  index: Type.Optional(checked<Digest>(isDigest)),
});
/** Has a tag, a digest or both. */
export type ListedImage = Static<typeof ListedImageSchema>;

/** Keyed by `LIST SHARD`. Readers unite concurrent versions. */
export const IN_USE_SHARDS = defineCollection(
  "in-use/shards",
  Type.Object({ region: checked<Region>(isRegion), images: Type.Array(ListedImageSchema) }),
);

/** Keyed by list. Its timestamp is that of the last report, so an unchanged report need not write the shards. */
export const IN_USE_REPORTS = defineCollection(
  "in-use/reports",
  Type.Object({
    region: checked<Region>(isRegion),
    /** Each `OS/ARCH[/VARIANT]`. Absent in lists that 0.6.0 has stored. */
    platforms: Type.Optional(Type.Array(Type.String())),
    foreign: Type.Integer({ minimum: 0 }),
    denied: Type.Integer({ minimum: 0 }),
  }),
);

/** Keyed by list. `after` is as in a grant, so that a new account does not inherit the list of a removed namesake. */
export const IN_USE_ACCOUNTS = defineCollection(
  "in-use/accounts",
  Type.Object({ account: Type.String(), after: Type.Record(Type.String(), Type.Number()) }),
);

export function shardNames(list: string): readonly string[] {
  return Array.from({ length: SHARDS }, (_, shard) => `${list} ${shard}`);
}

export function listOfShard(name: string): string {
  return name.slice(0, name.indexOf(" "));
}

/** Returns the non-empty shards by name. An image with both a tag and a digest is in the shard of each. */
export function splitIntoShards(
  list: string,
  images: readonly ListedImage[],
): ReadonlyMap<string, readonly ListedImage[]> {
  const byDigest = images.filter(({ digest }) => digest !== undefined).map(withoutTag);
  const entries = new Map([...images, ...byDigest].map((image) => [formatListedImage(image), image]));
  return Map.groupBy(entries.values(), ({ repo, tag, digest }) => {
    const hash = sha256(Buffer.from(`${repo} ${tag ?? digest}`));
    return `${list} ${hash.readUInt8() % SHARDS}`;
  });
}

/**
 * Sorts images, and drops those that another one implies. A tag is paired with one digest, and its other digests are
 * listed alone: a tag that has very many would overflow its shard.
 */
export function distinctImages(images: readonly ListedImage[]): readonly ListedImage[] {
  const byTag = new Map<string, ListedImage>();
  const byDigest = new Map<string, ListedImage>();
  for (const image of sortedByName(images)) {
    const [name, untagged] = [`${image.repo}:${image.tag}`, withoutTag(image)];
    if (image.tag !== undefined && byTag.get(name)?.digest === undefined) byTag.set(name, image);
    if (image.digest !== undefined) byDigest.getOrInsert(formatListedImage(untagged), untagged);
  }
  for (const image of byTag.values()) byDigest.delete(formatListedImage(withoutTag(image)));
  return sortedByName([...byTag.values(), ...byDigest.values()]);
}

/** The order is total, so that a report can be compared with the stored list image by image. */
function sortedByName(images: readonly ListedImage[]): readonly ListedImage[] {
  // The space sorts a repository before those whose names begin with its own.
  return images
    .map((image) => [`${image.repo} ${formatListedImage(image)}`, image] as const)
    .toSorted(([left], [right]) => Number(left > right) - Number(left < right))
    .map(([, image]) => image);
}

function withoutTag({ repo, digest, index }: ListedImage): ListedImage {
  return { repo, ...(digest !== undefined && { digest }), ...(index !== undefined && { index }) };
}

export function formatListedImage({ repo, tag, digest }: ListedImage): string {
  return `${repo}${tag === undefined ? "" : `:${tag}`}${digest === undefined ? "" : `@${digest}`}`;
}
