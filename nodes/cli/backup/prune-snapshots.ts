/**
 * Decides which snapshots `--keep` removes. An old snapshot is removed only if a retained later one supersedes it: that
 * one must have all its changes, and every image part that the old one could provide. The rule compares contents and
 * keeps no state, so repeated runs do not weaken it.
 *
 * Names do not tell whose a snapshot is: they have defaults, and a restored twin has its original's. So a run compares
 * origins. An origin also changes with a new disk, a restore and some restarts, so a node takes over the snapshots of
 * another origin if that has written none since the node's first, and the node has their changes. A node that reaches
 * no peer may be a rehearsal beside the original. It waits until its own first snapshot is due for removal, which
 * gives the original time to write again.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";
import type { IncompleteImage } from "../../storage/backup/dumped-images.ts";
import type { BackupDirectory, OpenSnapshot } from "./backup-directory.ts";
import { nameOf, neverRuleMatcher } from "./snapshot-gaps.ts";

/** A snapshot that is kept besides the node's newest `--keep` snapshots. */
export type Retained = {
  readonly snapshot: string;
  readonly reason: "history" | "content" | "damaged" | "shared" | "predecessor";
  readonly detail: string;
};
export type Pruned = { readonly removed: readonly string[]; readonly retained: readonly Retained[] };

type Loss = Omit<Retained, "snapshot">;

const DAMAGED: Loss = {
  reason: "damaged",
  detail: "it cannot be read, so any blob may be its own, and none was removed",
};
const LOST_HISTORY: Loss = {
  reason: "history",
  detail: "it has changes that the node no longer knows, as after a wipe or a restore, or in another cluster",
};
const SHARED: Loss = {
  reason: "shared",
  detail: "it is of another node with the same name, which uses this directory too",
};
const PREDECESSOR: Loss = {
  reason: "predecessor",
  detail: "the node that wrote it may still run, so it stays as long as this node's first snapshot",
};

/** Called before snapshots are removed. If it throws, nothing is. */
export type ConfirmRemoval = (snapshots: readonly string[]) => Promise<void>;
type PruneOptions = { readonly isAlone?: boolean; readonly confirmRemoval?: ConfirmRemoval };

/** Prunes for the node that has written the latest snapshot. */
export async function pruneSnapshots(
  directory: BackupDirectory,
  keep: number,
  signal: AbortSignal,
  { isAlone = false, confirmRemoval }: PruneOptions = {},
): Promise<Pruned> {
  const names = (await directory.names()).toReversed();
  const [latestName = ""] = names;
  const latest = await directory.open(latestName);
  const ownOrigin = await latest.images.origin();
  const ownFirst = latest.firstSnapshots?.[ownOrigin ?? ""] ?? latestName;
  const lastSnapshots = new Map<Origin | undefined, string>();
  const [kept, removed]: [string[], string[]] = [[], []];
  const retained: Retained[] = [];

  // A file-by-file copy of a data directory has its original's origin, so the two cannot be told apart.
  const whyNotOwn = async (name: string, snapshot: OpenSnapshot): Promise<Loss | undefined> => {
    const origin = await snapshot.images.origin();
    if (origin === ownOrigin) return undefined;
    if (lastSnapshots.getOrInsert(origin, name) > ownFirst) return SHARED;
    if (isAlone && kept.slice(0, keep).includes(ownFirst)) return (await lossBetween(snapshot, latest)) ?? PREDECESSOR;
    return (await includesChanges(latest, snapshot)) ? undefined : LOST_HISTORY;
  };

  for (const [position, name] of names.entries()) {
    signal.throwIfAborted();
    const snapshot = position === 0 ? latest : await directory.openIfIntact(name);
    if (snapshot === undefined) {
      retained.push({ snapshot: name, ...DAMAGED });
      continue;
    }
    const foreign = await whyNotOwn(name, snapshot);
    if (foreign !== undefined) {
      if (position >= keep || foreign === SHARED) retained.push({ snapshot: name, ...foreign });
    } else if (kept.length < keep) {
      kept.push(name);
    } else {
      const loss = await lossIfRemoved(directory, snapshot, kept);
      (loss === undefined ? removed : kept).push(name);
      if (loss !== undefined) retained.push({ snapshot: name, ...loss });
    }
  }
  if (removed.length > 0) await confirmRemoval?.(removed);
  await directory.removeSnapshots(removed);
  if (retained.every(({ reason }) => reason !== "damaged")) await directory.removeUnusedBlobs();
  return { removed, retained };
}

/** Returns `undefined` if one of `kept` supersedes `earlier`; otherwise what `earlier` has and the first one lacks. */
async function lossIfRemoved(
  directory: BackupDirectory,
  earlier: OpenSnapshot,
  kept: readonly string[],
): Promise<Loss | undefined> {
  const losses: Loss[] = [];
  for (const name of kept) {
    const loss = await lossBetween(earlier, await directory.open(name));
    if (loss === undefined) return undefined;
    losses.push(loss);
  }
  return losses[0];
}

async function lossBetween(earlier: OpenSnapshot, later: OpenSnapshot): Promise<Loss | undefined> {
  if (!(await includesChanges(later, earlier))) return LOST_HISTORY;
  const image = await imageNeeding(earlier, later);
  return image && { reason: "content", detail: `it has parts of ${nameOf(image)} that the latest snapshot lacks` };
}

async function includesChanges(later: OpenSnapshot, earlier: OpenSnapshot): Promise<boolean> {
  return await later.images.includesChangesOf(earlier.images, later.forgotten?.includes(earlier.name));
}

/**
 * Finds an image that still exists in `later`, but is missing a part there that `earlier` has. That happens if a run
 * with `--held-only` follows a full one, or if a layer was lost or deleted in between.
 */
async function imageNeeding(earlier: OpenSnapshot, later: OpenSnapshot): Promise<IncompleteImage | undefined> {
  // With `--held-only`, blobs that the node has evicted are dropped. Otherwise a cache's backup would grow forever.
  const followsEvictions =
    earlier.all === false && later.all === false && (await earlier.images.origin()) === (await later.images.origin());
  const missing = new Set(later.missing);
  const isBarred = await neverRuleMatcher(later.images, later.region);
  for (const image of await later.images.incomplete(later.files)) {
    const mayBeEvicted = followsEvictions || (later.accepted?.excluded === true && isBarred(image.repository));
    for (const part of image.lacks) {
      const isNeeded =
        part.reason === "absent"
          ? (!mayBeEvicted || missing.has(part.digest)) && (await earlier.images.hasBytes(part.digest, earlier.files))
          : await earlier.images.serves(image.repository, part, earlier.files);
      if (isNeeded) return image;
    }
  }
  return undefined;
}
