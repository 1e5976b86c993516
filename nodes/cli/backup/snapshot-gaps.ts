/** Finds and describes the images that cannot be pulled from a snapshot. */
import { isRegion } from "../../../shared/cluster/identity.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { bansRegion } from "../../../shared/policy/evaluate.ts";
import { readPolicy } from "../../cluster/policy/current-policy.ts";
import type { DumpedImages, IncompleteImage, MissingPart } from "../../storage/backup/dumped-images.ts";

const LISTED_MAX = 50;
const REASONS: Readonly<Record<MissingPart["reason"], string>> = {
  absent: "is missing",
  deleted: "was deleted",
  awaited: "had not reached the node",
};

export type Gaps = {
  /** Images that cannot be pulled, although the node's region may hold them. */
  readonly incomplete: readonly IncompleteImage[];
  /** Repositories whose layers are omitted because the policy bars them from the node's region. */
  readonly excluded: readonly RepositoryName[];
};

/** Returns a predicate for repositories that are `never` in `region`. False if the region or policy is unknown. */
export async function neverRuleMatcher(
  images: DumpedImages,
  region: string | undefined,
): Promise<(repo: RepositoryName) => boolean> {
  const policy = await readPolicy(images.reader);
  return (repo) => region !== undefined && isRegion(region) && !policy.isUnknown && bansRegion(policy, repo, region);
}

/** `files` are the digests of the blobs that the snapshot stores as files. */
export async function gapsOf(
  images: DumpedImages,
  files: Pick<ReadonlySet<Digest>, "has">,
  region: string | undefined,
): Promise<Gaps> {
  const isBarred = await neverRuleMatcher(images, region);
  const all = await images.incomplete(files);
  return {
    incomplete: all.filter(({ repository }) => !isBarred(repository)),
    excluded: [...new Set(all.map(({ repository }) => repository))].filter(isBarred),
  };
}

export function absentBlobs(images: readonly IncompleteImage[]): ReadonlySet<Digest> {
  const parts = images.values().flatMap(({ lacks }) => lacks);
  return new Set(parts.filter(({ reason }) => reason === "absent").map(({ digest }) => digest));
}

export function nameOf({ repository, digest, tags }: IncompleteImage): string {
  return tags.length === 0 ? `${repository}@${digest}` : tags.map((tag) => `${repository}:${tag}`).join(", ");
}

export function describeImage(image: IncompleteImage): string {
  const [first] = image.lacks.map(({ kind, digest, reason }) => `${kind} ${digest} ${REASONS[reason]}`);
  return `${nameOf(image)}: ${first}${image.lacks.length > 1 ? ` (and ${image.lacks.length - 1} more)` : ""}`;
}

/** Returns newline-terminated lines; an empty string if there are no gaps. */
export function describeGaps({ incomplete, excluded }: Gaps): string {
  return (
    section("images that cannot be pulled from it alone", incomplete.map(describeImage)) +
    section("repositories whose layers were left out, because the policy bars them from the node's region", excluded)
  );
}

function section(title: string, items: readonly string[]): string {
  if (items.length === 0) return "";
  const rest = items.length > LISTED_MAX ? [`and ${items.length - LISTED_MAX} more; --format json lists them all`] : [];
  return `${[`${title}:`, ...items.slice(0, LISTED_MAX), ...rest].join("\n  ")}\n`;
}
