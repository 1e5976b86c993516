/**
 * Records `image.resident` when a region first holds every blob of an image, or of its `platforms`. One node of the region does so for each
 * image, the first on the ring that can be reached, and marks the image in the same batch to avoid duplicates. Other
 * nodes of the region notify it with an empty `hold` call.
 *
 * A sweep checks only recent pushes: an upgrade must not announce every old image. A node that joins announces an old
 * image only when it stores one of its blobs.
 */

import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { bansRegion } from "../../../shared/policy/evaluate.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { RESIDENT_EVENTS_WORKER } from "../../../shared/status/late-events.ts";
import type { Clock } from "../../ports/clock.ts";
import { blobsIn, distinct, formatManifestName, type Image } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { ImageFeed } from "../images/image-feed.ts";
import type { FeedPage } from "../images/subscriber.ts";
import type { Subscription } from "../images/subscription.ts";
import type { PeerCall } from "../membership/ask-members.ts";
import { askPeer } from "../membership/ask-members.ts";
import { otherMembers } from "../membership/other-members.ts";
import { owningPeer } from "../membership/owning-peer.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";
import type { NewNode } from "../replication/new-node.ts";
import type { Workers } from "../runtime/worker.ts";
import { Inventory, type InventoryDeps } from "./inventory.ts";
import type { PlacementMap } from "./placement-map.ts";
import { residentParts } from "./resident-parts.ts";

const SWEEP_WINDOW_MS = 60 * 60 * 1000;
/** Lets a node connect to its region's nodes before it decides which images it is responsible for. */
const START_DELAY_MS = 2_000;
const BATCH_MS = 200;
/** If more manifests than this reference the newly stored blobs, a sweep is used instead. */
const PARENTS_MAX = 10_000;
/** Sequential reads would fall behind: each takes an event loop turn, in which a busy node stores many blobs. */
const SEARCH_CONCURRENCY = 32;
const NOTIFY_CONCURRENCY = 16;
const NOTIFY_TIMEOUT_MS = 3_000;

export type ResidentEventsDeps = InventoryDeps & {
  readonly metadata: Pick<Metadata, "transact" | "reader" | "fenceReason">;
  readonly map: Pick<PlacementMap, "ring" | "targetsOf" | "hasPlatforms">;
  readonly policy: Pick<PolicyView, "current">;
  readonly newNode: Pick<NewNode, "isJoining" | "onJoiningChanged">;
  readonly clock: Clock;
  readonly feed: ImageFeed;
  readonly workers: Workers;
};

export class ResidentEvents {
  readonly #deps: ResidentEventsDeps;
  readonly #subscription: Subscription;

  constructor(deps: ResidentEventsDeps) {
    const { feed, workers, metadata, directory, membership, newNode, clock } = deps;
    this.#deps = deps;
    this.#subscription = feed.subscribe({
      name: RESIDENT_EVENTS_WORKER,
      recordsEvents: true,
      fingerprint: () => {
        if (newNode.isJoining) return "off";
        return metadata.fenceReason() === undefined ? { global: "", rules: [] } : "paused";
      },
      handle: async (page) => await this.#handle(page),
      sweeps: { sinceMs: () => clock.wallMs() - SWEEP_WINDOW_MS },
      batchMs: BATCH_MS,
      startDelayMs: directory.peers().length === 0 && membership.members().length <= 1 ? BATCH_MS : START_DELAY_MS,
    });
    workers.add(this.#subscription);
    newNode.onJoiningChanged(() => this.#subscription.wake());
    if (!feed.wasStoppedCleanly) this.#subscription.requestSweep("all");
  }

  requestCheck(name: ManifestName): void {
    this.#subscription.addPending(name);
  }

  async #handle(page: FeedPage): Promise<void> {
    // Do not forward another node's notification again, in case the two disagree on the owner.
    const isRequested = page.source === "pending";
    await this.#announce(await page.images(), !isRequested);
    for await (const images of this.#deps.images.affectedBy(await this.#parentsOfStoredBlobs(page))) {
      await this.#announce(images, true);
    }
    this.#deps.workers.signal.throwIfAborted();
    if (isRequested) for (const name of page.names) this.#subscription.pending.delete(name);
  }

  /** Returns the manifests that a stored blob may have completed, other than those of the page. */
  async #parentsOfStoredBlobs({ changes, names }: FeedPage): Promise<readonly ManifestName[]> {
    const parents: ManifestName[] = [];
    const stored = changes.filter(({ kind }) => kind === "blob-stored").map(({ digest }) => digest);
    await forEachConcurrently([...new Set(stored)], SEARCH_CONCURRENCY, async (digest) => {
      const own: ManifestName[] = [];
      for await (const name of this.#deps.images.manifestsReferencing(digest)) {
        own.push(name);
        if (parents.length + own.length > PARENTS_MAX) return this.#subscription.requestSweep("all");
      }
      parents.push(...own);
    });
    // A base layer that is uploaded again must not load all of its images.
    return await this.#deps.images.unannounced(distinct(parents, new Set(names.map(formatManifestName))));
  }

  async #announce(images: readonly Image[], mayForward: boolean): Promise<void> {
    const { metadata, self } = this.#deps;
    const resident = await this.#newlyResident(images);
    const forwarded = new Set<Image>();
    await forEachConcurrently(mayForward ? resident : [], NOTIFY_CONCURRENCY, async (image) => {
      const owner = this.#otherOwnerOf(image);
      if (owner !== undefined && (await this.#forwardToOwner(owner, image))) forwarded.add(image);
    });
    const own = resident.filter((image) => !forwarded.has(image));
    if (own.length === 0) return;
    await metadata.transact(self.node, async (transaction) => {
      for (const { repo, digest } of own) await transaction.announceResident(repo, digest);
    });
  }

  async #newlyResident(page: readonly Image[]): Promise<readonly Image[]> {
    const { images, policy, self, directory, membership } = this.#deps;
    // A cached index is announced with its first platform.
    const nonEmpty = page.filter(({ cachedAtMs, ownBlobs }) => cachedAtMs === undefined || ownBlobs.length > 0);
    const candidates = await images.unannounced(
      nonEmpty.filter(({ repo }) => !bansRegion(policy.current(), repo, self.region)),
    );
    const remoteMembers = otherMembers(directory, membership).filter(({ region }) => region !== self.region);
    const inventory = new Inventory(
      this.#deps,
      remoteMembers.map(({ node }) => node),
    );
    const holders = await inventory.holdersOf(blobsIn(candidates), this.#deps.workers.signal);
    const resident: Image[] = [];
    for (const image of candidates) {
      const unverified = await images.unverifiedBlobs(image);
      const needed = (await residentParts(this.#deps, image)).get(self.region)?.parts;
      const blobs = image.ownBlobs.filter(({ digest }) => needed?.has(digest) !== false);
      // A cached or sparse index may not have the region's platforms yet.
      if (needed !== undefined && blobs.length === 0) continue;
      const isHeld = blobs.every(({ digest }) => holders(digest).length > 0 && !unverified.has(digest));
      if (isHeld && image.unserved.length === 0) resident.push(image);
    }
    return resident;
  }

  #otherOwnerOf({ digest }: Image): ReachablePeer | undefined {
    const { map, self, directory } = this.#deps;
    return owningPeer({ kind: "digest", ring: map.ring, region: self.region, digest }, self, directory.reachable());
  }

  /** Returns whether the owner received the notification. */
  async #forwardToOwner(owner: ReachablePeer, { repo, digest: manifest }: Image): Promise<boolean> {
    const request = { repo, manifest, token: undefined, blobs: [], isUrgent: false };
    const options = { timeoutMs: NOTIFY_TIMEOUT_MS, signal: this.#deps.workers.signal };
    const requestCheck: PeerCall<boolean> = async (link, deadline) => await link.hold(request, deadline);
    return (await askPeer(this.#deps, owner, options, requestCheck)).failure === undefined;
  }
}
