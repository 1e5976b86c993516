/**
 * Restores one image with its tags and attachments, in one transaction. A restore is a push whose bytes come from the
 * cluster: the nodes that hold the parts pin them, and each manifest passes the checks of a push, quotas included.
 * Restore marks tell retention when the image was first pushed, so that an old image does not count as the newest.
 *
 * If one of the tags makes it a release, the regions agree to that tag before the transaction, and the copies follow it.
 * An image that was restored without its tags would no longer count as deleted, so a retry would not bring them back.
 */

import type { CausalToken } from "../../../shared/crdt/causal-token.ts";
import { isRetentionDelete, sameDot, winnerOf } from "../../../shared/crdt/register.ts";
import { isBuildAttestation } from "../../../shared/oci/build-attestation.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError, retryableError } from "../../../shared/oci/errors.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { AuditLog } from "../../cluster/accounts/audit-log.ts";
import type { Placement } from "../../cluster/placement/placement.ts";
import type { ReleaseConcern } from "../../cluster/placement/write-concern.ts";
import { purgeNoticedAt } from "../../storage/gc/purge-notice.ts";
import { markRestored, restoreTag } from "../../storage/images/restore-marks.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { linkStateOf } from "../blobs/blob-link-state.ts";
import type { RemoteBlob } from "../consistency/ask-peers.ts";
import { describeTags } from "../manifests/audit-detail.ts";
import { type CommitTagsDeps, commitTags, type TagCommit } from "../manifests/commit-tags.ts";
import type { PushManifest } from "../manifests/push-manifest.ts";
import type { Quotas } from "../policy/quotas.ts";
import { upstreamPrefixOf } from "../policy/upstream-prefixes.ts";
import type { DeletedImages, FormerTag } from "./deleted-images.ts";
import { type MissingPart, type PlannedManifest, planRestore, type RestorePlan } from "./plan-restore.ts";
import { type SkippedTag, selectRestorableTags } from "./restorable-tags.ts";

export type RestoreDeps = CommitTagsDeps & {
  readonly auditLog: Pick<AuditLog, "append">;
  readonly quotas: Pick<Quotas, "reserve">;
  readonly pushManifest: Pick<PushManifest, "write">;
  readonly placement: Pick<Placement, "awaitWriteConcern" | "releaseConcernOf">;
};

export type Undeleted = {
  readonly digest: Digest;
  /** `tags`, `manifests` and `blobs` list what was restored. A tag's manifest may be a child or a signature. */
  readonly tags: readonly { readonly tag: Tag; readonly digest: Digest }[];
  readonly manifests: readonly Digest[];
  readonly blobs: readonly Digest[];
  readonly skippedTags: readonly SkippedTag[];
  readonly warnings: readonly string[];
  readonly token: CausalToken | undefined;
};

type Written = Pick<Undeleted, "tags" | "manifests" | "blobs" | "skippedTags">;

type RestoreRequest = {
  readonly digest: Digest;
  readonly actor: string;
  /** The tag that the user requested. It is restored even if it was removed long before the image. */
  readonly tag?: FormerTag | undefined;
  /** Whether the user named a tag, and so did not ask for other tags of an image that still exists. */
  readonly isByTag?: boolean;
  /** The tags to restore with the image, in place of those that it lost last. */
  readonly ownTags?: readonly FormerTag[];
  /** Whether a client's delete of the image must stand. Retention deletes an image because it has lost its tags. */
  readonly isTagOnly?: boolean;
  /** Whether other images are restored too. A tag that several images had then goes to the image that had it last. */
  readonly isOneOfMany?: boolean;
};

type Restore = RestoreRequest & {
  readonly repo: RepositoryName;
  readonly manifests: Map<Digest, PlannedManifest>;
  readonly blobs: Map<Digest, RemoteBlob | "here">;
  readonly tags: Map<Tag, FormerTag>;
  readonly warnings: string[];
};

/** @throws {RegistryError} `MANIFEST_UNKNOWN` if a part was garbage-collected; any error of a push. */
export async function restoreImage(
  deps: RestoreDeps,
  deleted: DeletedImages,
  wanted: RestoreRequest,
): Promise<Undeleted> {
  const { repo, signal } = deleted.content;
  const { digest } = wanted;
  const restore = await planWithAttachments(deleted, wanted);
  using reservations = new DisposableStack();
  for (const one of restore.manifests.values()) {
    reservations.use(await deps.quotas.reserve({ ...one, repo, size: one.bytes.length }));
  }

  const commit = await tagCommitOf(deps, restore, signal);
  const writeAll = async (transaction: Transaction) => await write(deps, transaction, restore);
  const { result, acknowledge } = await commitTags(deps, commit, async () => writeAll, { signal });
  const { token, warning } = await acknowledge();
  const warnings = new Set(restore.warnings);
  if (result.manifests.length > 0 && upstreamPrefixOf(deps.policy.current(), repo) !== undefined) {
    warnings.add("it now counts as pushed below an upstream's prefix; copy it to another name, then remove it");
  }
  if (warning !== undefined) warnings.add(warning);
  return { ...result, digest, token, warnings: [...warnings] };
}

async function tagCommitOf(deps: RestoreDeps, restore: Restore, signal: AbortSignal): Promise<TagCommit<Written>> {
  const { metadata, placement } = deps;
  const { repo, actor } = restore;
  const tags = [...restore.tags.values()];
  return {
    repo,
    actor,
    manifests: [...restore.manifests.keys()],
    tags,
    concern: await strictestConcern(deps, restore, tags),
    check: async (reader) => (await selectRestorableTags(deps, reader, restore, tags)).restorable,
    awaitConcern: async ({ result, token }, deadline) => {
      for (const digest of new Set([restore.digest, ...result.manifests])) {
        const push = { repo, digest, tags: await metadata.reader.tagsAt(repo, digest), token };
        const warning = await placement.awaitWriteConcern(push, signal, deadline);
        // Stop at the first unmet write concern: each further manifest would wait for the same timeout.
        if (warning !== undefined) return warning;
      }
      return undefined;
    },
  };
}

/** The tags may belong to several manifests, such as an image and its signature. */
async function strictestConcern(
  { placement }: RestoreDeps,
  { repo, manifests }: Restore,
  tags: readonly FormerTag[],
): Promise<ReleaseConcern | undefined> {
  const concerns: ReleaseConcern[] = [];
  for (const { digest, manifest } of manifests.values()) {
    const own = tags.filter((one) => one.digest === digest).map(({ tag }) => tag);
    const concern = await placement.releaseConcernOf({ repo, digest, manifest, tags: own });
    if (concern !== undefined) concerns.push(concern);
  }
  const [strictest] = concerns.toSorted((left, right) => right.regions - left.regions);
  return strictest && { ...strictest, quorums: concerns.flatMap(({ quorums }) => quorums) };
}

/** Plans and pins the image and the attachments that were deleted with or after it, and collects their tags. */
async function planWithAttachments(deleted: DeletedImages, wanted: RestoreRequest): Promise<Restore> {
  const { content } = deleted;
  const { repo } = content;
  const restore: Restore = { ...wanted, repo, manifests: new Map(), blobs: new Map(), tags: new Map(), warnings: [] };
  const add = ({ manifests, blobs }: RestorePlan, named: FormerTag | undefined): void => {
    if (named !== undefined) restore.tags.getOrInsert(named.tag, named);
    for (const [digest, holder] of blobs) restore.blobs.set(digest, holder);
    for (const one of manifests) restore.manifests.getOrInsert(one.digest, one);
    for (const { digest, tombstone } of manifests.toReversed()) {
      if (tombstone === undefined && (digest !== wanted.digest || wanted.isByTag === true)) continue;
      const tags = (digest === wanted.digest ? wanted.ownTags : undefined) ?? deleted.tagsOf(digest);
      for (const former of tags) restore.tags.getOrInsert(former.tag, former);
    }
  };
  const image = await planRestore(content, wanted.digest, "pin");
  if (image.kind !== "plan") throw refusal(restore, image, await content.unreachable());
  add(image, wanted.tag);
  if (wanted.isTagOnly === true) expectNotDeleted(restore);
  if (wanted.tag !== undefined && !deleted.isDeleted(wanted.digest)) {
    for (const former of await deleted.tagsWith(wanted.tag)) restore.tags.getOrInsert(former.tag, former);
  }
  if (restore.tags.size === 0 && restore.manifests.get(wanted.digest)?.link === undefined) {
    restore.warnings.push("no node that answered knows whether the image had tags");
  }

  // The loop also visits the attachments that it adds, because an SBOM may be signed.
  for (const { digest, tombstone } of restore.manifests.values()) {
    if (tombstone === undefined) continue;
    for (const attachment of deleted.attachmentsOf(digest, tombstone.hlc)) {
      // An index brings its own build attestations as children. Those left on its platforms are of other builds.
      const isOfBuild = isBuildAttestation((await content.manifest(attachment.digest))?.manifest);
      if (isOfBuild && digest !== wanted.digest) continue;
      const plan = await planRestore(content, attachment.digest, "pin");
      if (plan.kind === "plan") add(plan, attachment.tag);
      else if ((await content.unreachable()).length > 0) throw refusal(restore, plan, await content.unreachable());
      else restore.warnings.push(`the attachment ${attachment.digest} stays deleted: ${explain(plan)}`);
    }
  }
  return restore;
}

function expectNotDeleted({ digest, manifests }: Restore): void {
  const tombstone = manifests.get(digest)?.tombstone;
  if (tombstone === undefined || isRetentionDelete(tombstone)) return;
  const message = `the image ${digest} has been deleted meanwhile, by ${tombstone.author.actor}`;
  throw new RegistryError("DENIED", { digest }, { status: 409, message });
}

async function write(deps: RestoreDeps, transaction: Transaction, restore: Restore): Promise<Written> {
  const { repo } = restore;
  const manifests = await stillDeleted(transaction, restore);
  const { blobs, held } = await relinkBlobs(deps, transaction, restore);
  const { restorable, skippedTags } = await selectRestorableTags(deps, transaction, restore, [
    ...restore.tags.values(),
  ]);
  const result = { manifests, blobs, skippedTags, tags: restorable.map(({ tag, digest }) => ({ tag, digest })) };
  if (manifests.length + blobs.length + restorable.length === 0) return result;

  const detail = describeTags(restorable.map(({ tag }) => tag));
  await deps.auditLog.append(transaction, { action: "image.undelete", subject: `${repo}@${restore.digest}`, detail });
  for (const one of restore.manifests.values()) {
    await deps.pushManifest.write(transaction, { ...one, repo }, held, (one.link?.absent.length ?? 0) > 0);
  }
  const root = restore.manifests.get(restore.digest);
  const pushed = root?.link?.pushed ?? root?.tombstone?.hlc;
  if (pushed !== undefined) await markRestored(transaction, { repo, digest: restore.digest }, pushed);
  for (const one of restorable) await restoreTag(transaction, { repo, tag: one.tag }, one.digest, one.pushed);
  return result;
}

/** @throws {RegistryError} `UNAVAILABLE` if a manifest was deleted after the plan was made. */
async function stillDeleted(transaction: Transaction, { repo, manifests }: Restore): Promise<readonly Digest[]> {
  const deleted: Digest[] = [];
  for (const { digest, tombstone } of manifests.values()) {
    const winner = winnerOf(await transaction.register({ kind: "manifest", repo, digest }));
    if (winner?.value.kind !== "removed") continue;
    if (tombstone === undefined || !sameDot(tombstone.dot, winner.dot)) {
      throw retryableError(`${digest} was deleted just now`);
    }
    deleted.push(digest);
  }
  return deleted;
}

/** Relinks individually deleted blobs and returns them. `held` lists all blobs, for the push's existence check. */
async function relinkBlobs(
  { metadata }: RestoreDeps,
  transaction: Transaction,
  restore: Restore,
): Promise<{ readonly blobs: readonly Digest[]; readonly held: ReadonlyMap<Digest, RemoteBlob> }> {
  const { repo } = restore;
  const blobs: Digest[] = [];
  const held = new Map<Digest, RemoteBlob>();
  for (const [digest, holder] of restore.blobs) {
    const size = holder === "here" ? await transaction.blobSize(digest) : holder.size;
    const { region, isPinned } = holder === "here" ? { ...metadata.self, isPinned: () => true } : holder;
    if (size === undefined || !isPinned(await purgeNoticedAt(transaction.view, digest))) {
      throw retryableError(`${digest} may have been collected just now`);
    }
    held.set(digest, { size, region, isPinned, isLinked: true });
    if ((await linkStateOf(transaction, repo, digest)) !== "removed") continue;
    await transaction.set({ kind: "blob", repo, digest }, { kind: "linked" });
    blobs.push(digest);
  }
  return { blobs, held };
}

function refusal({ repo, digest }: Restore, missing: MissingPart, unreachable: readonly string[]): RegistryError {
  const failure = `${repo}@${digest} cannot be restored`;
  if (unreachable.length > 0) {
    return retryableError(
      `${failure} now: ${missing.digest} may be on ${unreachable.join(", ")}, which cannot be reached`,
    );
  }
  const detail = { digest: missing.digest, hint: "push the image again, or take it from a backup" };
  return new RegistryError("MANIFEST_UNKNOWN", detail, { message: `${failure}: ${explain(missing)}` });
}

function explain({ kind, digest }: MissingPart): string {
  return kind === "gone" ? `no node has ${digest} any more` : `no node has ${digest} for this repository`;
}
