/**
 * Carries out a repair: writes again the manifest, blob or signature tag that an overridden delete removed, with all
 * deleted parts below it, or writes nothing. Unlike a push or an undelete, a repair bypasses the policy.
 */
import { type RegisterValue, type Version, winnerOf } from "../../../shared/crdt/register.ts";
import { linkValue } from "../../../shared/crdt/sparse.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { purgeNoticedAt } from "../../storage/gc/purge-notice.ts";
import type { PartKey } from "../../storage/registers/pending-deletes.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { DeletedContent } from "../undelete/deleted-content.ts";
import { planRestore, type RestorePlan } from "../undelete/plan-restore.ts";

export type RelinkPlan = RestorePlan & { readonly root: Digest };
export type Undone = { readonly key: PartKey; readonly tombstone: Version };

/** Finds and pins the blobs that the repair needs. Returns `undefined` if any has no reachable holder. */
export async function planRelink(content: DeletedContent, key: PartKey): Promise<RelinkPlan | undefined> {
  if (key.kind === "blob") {
    const { digest } = key;
    const isLocal = (await content.reader.blobSize(digest)) !== undefined;
    const holder = isLocal ? "here" : (await content.heldByPeers([digest], "pin")).get(digest);
    if (holder === undefined) return undefined;
    return { kind: "plan", root: digest, manifests: [], blobs: new Map([[digest, holder]]) };
  }
  const moves = key.kind === "tag" ? await content.reader.history(key.repo, key.tag) : [];
  const root = key.kind === "tag" ? moves.find(({ outcome }) => outcome === "current")?.from : key.digest;
  if (root === undefined) return undefined;
  const plan = await planRestore(content, root, "pin");
  return plan.kind === "plan" ? { ...plan, root } : undefined;
}

/**
 * Returns the deletes that were undone, that of `top` last. Parts that are not deleted are not written, because such a
 * write could win against a delete that is still replicating.
 */
export async function relink(transaction: Transaction, top: PartKey, plan: RelinkPlan): Promise<readonly Undone[]> {
  const { repo } = top;
  const undone: Undone[] = [];
  const restore = async (key: PartKey, value: RegisterValue, content?: Uint8Array): Promise<void> => {
    const tombstone = winnerOf(await transaction.register(key));
    if (tombstone?.value.kind !== "removed") return;
    await transaction.set(key, value, content);
    undone.push({ key, tombstone });
  };

  for (const [digest, holder] of plan.blobs) {
    const isAvailable =
      holder === "here"
        ? (await transaction.blobSize(digest)) !== undefined
        : holder.isPinned(await purgeNoticedAt(transaction.view, digest));
    if (!isAvailable) {
      throw new RegistryError("UNAVAILABLE", { digest }, { message: `${digest} may have been collected just now` });
    }
    await restore({ kind: "blob", repo, digest }, { kind: "linked" });
  }
  for (const { digest, bytes, manifest, link } of plan.manifests) {
    const value = linkValue({ mediaType: manifest.mediaType, size: bytes.length }, link?.absent ?? []);
    await restore({ kind: "manifest", repo, digest }, value, bytes);
  }
  if (top.kind === "tag") await restore(top, { kind: "tag", digest: plan.root });
  return undone;
}
