/**
 * Records `image.resident` when a region has come to hold every blob of an image. One node of the region does so for each
 * image, the first on the ring that can be reached, and marks the image in the same batch so that it does not repeat
 * itself. A neighbour that stores a blob prompts it with an empty `hold`.
 *
 * At start, and after a flood of changes, only recent pushes are checked: an upgrade must not announce every old image.
 */
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { isNever } from "../../../shared/policy/evaluate.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { blobChangesIn, DirtyManifests } from "../../storage/images/image-changes.ts";
import { blobsIn, type Image } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { ReachablePeer } from "../membership/peer-directory.ts";
import type { PlacementMap } from "../placement/placement-map.ts";
import { within } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";
import { Tasks } from "../runtime/tasks.ts";
import { Inventory, type InventoryDeps } from "./inventory.ts";

const RECENT_MS = 60 * 60 * 1000;
/** Lets a node meet its neighbours before it decides which images it answers for. */
const START_DELAY_MS = 2_000;
const BATCH_MS = 200;
const RETRY_MS = 10_000;
const PROMPT_TIMEOUT_MS = 3_000;

export type ResidentEventsDeps = InventoryDeps & {
  readonly metadata: Pick<Metadata, "rowSource" | "transact" | "reader" | "fenceReason">;
  readonly map: Pick<PlacementMap, "ring">;
  readonly policy: Pick<PolicyView, "current">;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "log">;
};

export class ResidentEvents {
  readonly #deps: ResidentEventsDeps;
  readonly #dirty = new DirtyManifests();
  /** Images that a neighbour asked about. They are not passed on, in case the two disagree on who answers. */
  readonly #prompted = new DirtyManifests();
  readonly #storedBlobs = new Set<Digest>();
  readonly #changed = new Notifier();
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();

  constructor(deps: ResidentEventsDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#deps.metadata.rowSource().onWritten((rows) => {
      this.#dirty.addWritten(rows);
      for (const { kind, digest } of blobChangesIn(rows)) if (kind === "stored") this.#storedBlobs.add(digest);
      if (!this.#dirty.isEmpty || this.#storedBlobs.size > 0) this.#changed.notify();
    });
    this.#tasks.begin(async () => await this.#run());
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error("the node is shutting down"));
    await this.#tasks.ended();
  }

  prompt(name: ManifestName): void {
    this.#prompted.add(name);
    this.#changed.notify();
  }

  async #run(): Promise<void> {
    const { timers, metadata, telemetry, directory } = this.#deps;
    const { signal } = this.#stopping;
    let pauseMs = directory.peers().length === 0 ? BATCH_MS : START_DELAY_MS;
    let isBehind = true;
    while (metadata.fenceReason() === undefined) {
      await new Notifier().nextWithin(timers, pauseMs, signal);
      if (signal.aborted) return;
      try {
        if (isBehind) await this.#check("all", true);
        await this.#checkChanges();
        [isBehind, pauseMs] = [false, BATCH_MS];
        await this.#changed.next(signal);
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
        telemetry.log("debug", "could not check which images have become resident", { error: cause });
        [isBehind, pauseMs] = [true, RETRY_MS];
      }
    }
  }

  async #checkChanges(): Promise<void> {
    const stored = [...this.#storedBlobs];
    this.#storedBlobs.clear();
    for (const blob of stored) for await (const name of this.#deps.images.manifestsNaming(blob)) this.#dirty.add(name);
    await this.#check(this.#dirty.take(), true);
    await this.#check(this.#prompted.take(), false);
  }

  async #check(names: readonly ManifestName[] | "all", mayPassOn: boolean): Promise<void> {
    const { images, clock, metadata, self } = this.#deps;
    for await (const page of names === "all" ? images.all(clock.wallMs() - RECENT_MS) : images.affectedBy(names)) {
      const own: Image[] = [];
      for (const image of await this.#newlyResident(page)) {
        const owner = mayPassOn ? this.#otherOwnerOf(image) : undefined;
        if (owner === undefined || !(await this.#passOn(owner, image))) own.push(image);
      }
      if (own.length === 0) continue;
      await metadata.transact(self.node, async (transaction) => {
        for (const { repo, digest } of own) await transaction.announceResident(repo, digest);
      });
    }
  }

  async #newlyResident(page: readonly Image[]): Promise<readonly Image[]> {
    const { images, policy, self, directory, membership } = this.#deps;
    const candidates = await images.unannounced(
      page.filter(({ repo }) => !isNever(policy.current(), repo, self.region)),
    );
    const abroad = otherMembers(directory, membership).filter(({ region }) => region !== self.region);
    const inventory = new Inventory(
      this.#deps,
      abroad.map(({ node }) => node),
    );
    const holders = await inventory.holdersOf(blobsIn(candidates), this.#stopping.signal);
    return candidates.filter(
      ({ ownBlobs, unserved }) => unserved.length === 0 && ownBlobs.every(({ digest }) => holders(digest).length > 0),
    );
  }

  #otherOwnerOf({ digest }: Image): ReachablePeer | undefined {
    const { map, self, directory } = this.#deps;
    const reachable = new Map(directory.reachable().map((peer) => [peer.nodeInfo.node, peer]));
    const owner = map.ring.nodesFor(self.region, digest).find((node) => node === self.node || reachable.has(node));
    return owner === undefined ? undefined : reachable.get(owner);
  }

  /** Returns whether the owner was told. */
  async #passOn({ link }: ReachablePeer, { repo, digest: manifest }: Image): Promise<boolean> {
    const request = { repo, manifest, token: undefined, blobs: [], isUrgent: false };
    try {
      await within(
        this.#deps.timers,
        PROMPT_TIMEOUT_MS,
        async (limit) => await link.hold(request, limit),
        this.#stopping.signal,
      );
      return true;
    } catch (cause) {
      if (!(cause instanceof PeerError)) throw cause;
      return false;
    }
  }
}
