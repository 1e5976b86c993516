/**
 * Referrers in any registry. Where the referrers API is missing, clients keep the list themselves, as an index under a
 * tag made from the subject's digest. Source: distribution-spec, "Referrers Tag Schema", "Pushing Manifests with
 * Subject" and "Deleting Manifests".
 */
import { isJsonArray, isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import { algorithmOf, type Digest, digestOf, hexOf, isDigest } from "../../../shared/oci/digest.ts";
import { readManifest, referrerDescriptorOf } from "../../../shared/oci/manifest.ts";
import { OCI_IMAGE_INDEX } from "../../../shared/oci/media-types.ts";
import { parseTag, type Reference, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";
import type { ManifestContent } from "./content.ts";
import { byTag, type ManifestToPut, type RegistryClient, type Removal } from "./registry-client.ts";
import { RemoteError, unlessRemoteFails } from "./remote-error.ts";

export type Repository = { readonly client: RegistryClient; readonly repo: RepositoryName };

export type ListedReferrer = { readonly digest: Digest; readonly artifactType: unknown };

/** With a `suffix` such as `.sig`, it is the tag under which cosign attaches to `subject`. */
export function referrersTag(subject: Digest, suffix = ""): Tag {
  return parseTag(`${algorithmOf(subject)}-${hexOf(subject).slice(0, 64)}${suffix}`);
}

/** Reads a manifest of the repository, or returns `undefined` when there is none. */
type FindTag = (tag: Tag) => Promise<ManifestContent | undefined>;

export async function listReferrers(
  { client, repo, purpose = "pull" }: Repository & { readonly purpose?: "pull" | "read" | "inspect" },
  subject: Digest,
  findTag: FindTag,
  signal: AbortSignal,
): Promise<readonly ListedReferrer[]> {
  const listed = await client.referrers(repo, subject, signal, { purpose });
  const entries = listed ?? entriesOf(await findTag(referrersTag(subject)), subject) ?? [];
  const referrers = entries.flatMap(({ digest, artifactType }) =>
    typeof digest === "string" && isDigest(digest) ? { digest, artifactType } : [],
  );
  if (referrers.length === entries.length) return referrers;
  const what = "a referrer has a digest that cannot be verified";
  throw new RemoteError({
    kind: "failed",
    what,
    where: `${client.address}/${repo}@${subject}`,
    hint: "remove it there, or copy the image without --referrers",
  });
}

/** Puts a manifest, and lists it as a referrer of its subject if the registry does not. */
export async function putManifest(
  repository: Repository,
  reference: Reference,
  content: ManifestToPut,
  signal: AbortSignal,
): Promise<void> {
  const { client, repo } = repository;
  const { isSubjectIndexed } = await client.putManifest(repo, reference, content, signal);
  if (!isSubjectIndexed) await listAsReferrer(repository, content, signal);
}

/** Makes sure that a stored manifest can be found from its subject, if it has one. */
export async function listAsReferrer(
  repository: Repository,
  content: ManifestContent,
  signal: AbortSignal,
): Promise<void> {
  const subject = readManifest(content.bytes, content.mediaType)?.subject?.digest ?? "";
  if (!isDigest(subject)) return;
  // Quay indexes referrers, but sends no `OCI-Subject` header.
  const listed = await queryReferrersApi(repository, subject, signal);
  if (listed?.some(({ digest }) => digest === content.digest) === true) return;
  await updateFallbackIndex(repository, content, "add", signal);
}

/** Treats a denied referrers API, as behind a firewall, as missing. The caller then uses the fallback tag. */
async function queryReferrersApi(
  { client, repo }: Repository,
  subject: Digest,
  signal: AbortSignal,
): Promise<readonly JsonObject[] | undefined> {
  return await unlessRemoteFails(client.isMeridian ? [] : ["denied"], client.referrers(repo, subject, signal));
}

/** Deletes a tag or a manifest. A manifest is also removed from its subject's fallback referrers index. */
export async function removeManifest(
  repository: Repository,
  reference: Reference,
  signal: AbortSignal,
  sparesInUse = false,
): Promise<Removal> {
  const { client, repo } = repository;
  const readIfNoReferrersApi = async (): Promise<ManifestContent | undefined> => {
    if (reference.kind === "tag" || (await queryReferrersApi(repository, reference.digest, signal)) !== undefined) {
      return undefined;
    }
    return await client.manifest(repo, reference, signal);
  };
  // Delete permission does not imply pull permission.
  const content = await unlessRemoteFails(["denied", "notFound"], readIfNoReferrersApi());
  const removal = await client.remove(repo, reference, signal, sparesInUse);
  if (content !== undefined) await updateFallbackIndex(repository, content, "remove", signal);
  return removal;
}

/** Returns `undefined` when the tag names something other than a list, such as the subject itself. */
export function entriesOf(index: ManifestContent | undefined, subject: Digest): readonly JsonObject[] | undefined {
  if (index === undefined) return [];
  if (index.digest === subject) return undefined;
  const document = tryParseJson(index.bytes);
  if (index.mediaType !== OCI_IMAGE_INDEX || !isJsonObject(document)) return undefined;
  return isJsonArray(document["manifests"]) ? document["manifests"].filter(isJsonObject) : [];
}

async function updateFallbackIndex(
  repository: Repository,
  referrer: ManifestContent,
  change: "add" | "remove",
  signal: AbortSignal,
): Promise<void> {
  const manifest = readManifest(referrer.bytes, referrer.mediaType);
  const subject = manifest?.subject?.digest ?? "";
  if (manifest === undefined || !isDigest(subject)) return;
  const { client, repo } = repository;
  const tag = referrersTag(subject);
  const entries = entriesOf(await unlessRemoteFails(["notFound"], client.manifest(repo, byTag(tag), signal)), subject);
  if (entries === undefined) {
    if (change === "remove") return;
    const where = `${client.address}/${repo}:${tag}`;
    const what = "the tag that should list the referrers names something else";
    throw new RemoteError({ kind: "conflict", what, where, hint: `meridian inspect ${where}` });
  }

  const others = entries.filter(({ digest }) => digest !== referrer.digest);
  const manifests =
    change === "add" ? [...others, referrerDescriptorOf(manifest, referrer.digest, referrer.bytes.length)] : others;
  if (manifests.length === entries.length) return;
  const bytes = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests }));
  await client.putManifest(repo, byTag(tag), { bytes, digest: digestOf(bytes), mediaType: OCI_IMAGE_INDEX }, signal);
}
