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
  return (await readRecord(reader, repo, place.subject)).absent.has(place.where);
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
      for (const { digest, record } of await changesFor(transaction, repo, answers)) {
        await transaction.putDocument(ABSENT_ATTACHMENTS, formatManifestName({ repo, digest }), record);
      }
    });
  } catch (cause) {
    if (!(cause instanceof RegistryError) || due.some(({ hasEnded }) => hasEnded)) throw cause;
  }
}

async function changesFor(reader: MetadataReader, repo: RepositoryName, answers: readonly Answer[]) {
  const changes = [];
  for (const [digest, own] of Map.groupBy(answers, ({ subject }) => subject)) {
    const { absent: before, appeared } = await readRecord(reader, repo, digest);
    const after = new Set(before);
    for (const { where, isAbsent } of own) after[isAbsent ? "add" : "delete"](where);
    const hasEnded = !before.isSubsetOf(after);
    const isDue = hasEnded || (after.size > before.size && (await reader.manifestLink(repo, digest)) !== undefined);
    const record = { absent: [...after], appeared: [...appeared.union(before).difference(after)] };
    if (isDue) changes.push({ digest, record, hasEnded });
  }
  return changes;
}

/** Merges concurrent versions, because a load balancer spreads one client's lookups over several nodes. */
async function readRecord(reader: MetadataReader, repo: RepositoryName, digest: Digest) {
  const { versions } = await reader.document(ABSENT_ATTACHMENTS, formatManifestName({ repo, digest }));
  const appeared = new Set(versions.flatMap(({ value }) => value?.appeared ?? []));
  const isDeleted = versions.some(({ value }) => value === undefined);
  const absent = new Set(isDeleted ? [] : versions.flatMap(({ value }) => value?.absent ?? []));
  return { absent: absent.difference(appeared), appeared };
}
