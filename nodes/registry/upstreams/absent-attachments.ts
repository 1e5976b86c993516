/**
 * Records which signatures and other attachments an upstream lacks. Some clients look for them in every pull and fail
 * unless they get a yes or a no, so a cached image is of no use to them in an outage without this record.
 */
import { ABSENT_ATTACHMENTS } from "../../../shared/crdt/absent-attachments.ts";
import { UPSTREAM_ACTOR_PREFIX } from "../../../shared/crdt/register.ts";
import { COSIGN_SUFFIXES } from "../../../shared/oci/cosign-tags.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { isTag, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";
import { type UpstreamRepository, upstreamName } from "../../../shared/policy/sections/upstreams.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import { subjectOfTag } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";

/** The tag without a suffix lists the referrers in registries that lack their API. */
const SUFFIXES = ["", ...COSIGN_SUFFIXES];
const REFERRERS = "referrers";

export type AbsenceDeps = { readonly metadata: Pick<Metadata, "reader" | "transact"> };

/** A place where an attachment of `subject` can be: the suffix of a tag, or the list of referrers. */
type Place = { readonly subject: Digest; readonly where: string };
type Answer = Place & { readonly isAbsent: boolean };

/** Returns `undefined` for a tag that attaches nothing. */
export function placeOfTag(tag: Tag): Place | undefined {
  const subject = subjectOfTag(tag);
  const where = tag.slice(subject?.length);
  return subject !== undefined && SUFFIXES.includes(where) ? { subject, where } : undefined;
}

export function placeOfReferrers(subject: Digest): Place {
  return { subject, where: REFERRERS };
}

/** Returns what a whole list of the upstream's tags says about a manifest. */
export function answersIn(listed: ReadonlySet<Tag>, subject: Digest): readonly Answer[] {
  const tags = SUFFIXES.map((suffix) => subject.replace(":", "-") + suffix).filter(isTag);
  return tags.flatMap((tag) => {
    const place = placeOfTag(tag);
    return place === undefined ? [] : { ...place, isAbsent: !listed.has(tag) };
  });
}

export async function wasAbsent(reader: MetadataReader, repo: RepositoryName, place: Place): Promise<boolean> {
  return (await absentFor(reader, repo, place.subject)).has(place.where);
}

/**
 * Writes only what has changed, and only for manifests that the repository has, so that clients cannot fill the store.
 * @throws {RegistryError} if an absence that has ended cannot be taken back. A new one is left to the next answer.
 */
export async function noteAnswers(
  { metadata }: AbsenceDeps,
  { repo, rule }: UpstreamRepository,
  answers: readonly Answer[],
): Promise<void> {
  const due = await changesFor(metadata.reader, repo, answers);
  if (due.length === 0) return;
  try {
    await metadata.transact(UPSTREAM_ACTOR_PREFIX + upstreamName(rule), async (transaction) => {
      for (const { digest, absent } of await changesFor(transaction, repo, answers)) {
        await transaction.putDocument(ABSENT_ATTACHMENTS, formatManifestName({ repo, digest }), { absent });
      }
    });
  } catch (cause) {
    if (!(cause instanceof RegistryError) || due.some(({ hasEnded }) => hasEnded)) throw cause;
  }
}

async function changesFor(reader: MetadataReader, repo: RepositoryName, answers: readonly Answer[]) {
  const changes: { readonly digest: Digest; readonly absent: string[]; readonly hasEnded: boolean }[] = [];
  for (const [digest, own] of Map.groupBy(answers, ({ subject }) => subject)) {
    const before = await absentFor(reader, repo, digest);
    const after = new Set(before);
    for (const { where, isAbsent } of own) after[isAbsent ? "add" : "delete"](where);
    const hasEnded = !before.isSubsetOf(after);
    const isDue = hasEnded || (after.size > before.size && (await reader.manifestLink(repo, digest)) !== undefined);
    if (isDue) changes.push({ digest, absent: [...after], hasEnded });
  }
  return changes;
}

/** Of concurrent versions all must agree, because another node may have seen the attachment. */
async function absentFor(reader: MetadataReader, repo: RepositoryName, digest: Digest): Promise<ReadonlySet<string>> {
  const { versions } = await reader.document(ABSENT_ATTACHMENTS, formatManifestName({ repo, digest }));
  const [first, ...others] = versions.map(({ value }) => new Set(value?.absent));
  return others.reduce((common, one) => common.intersection(one), first ?? new Set<string>());
}
