/** Wires the parts that put blobs where the policy wants them, and that tell where they are. See docs/replication.md. */

import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import type { PlacementReport } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { blobChangesIn } from "../../storage/images/image-changes.ts";
import { Images } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { StoredView } from "../../storage/metadata/view.ts";
import { Census, type CensusDeps } from "../census/census.ts";
import { CheckStores } from "../census/check-stores.ts";
import { findLastCopies, type LastCopies } from "../census/last-copies.ts";
import { type PlacementPlan, type PlanDeps, planPlacement } from "../census/plan.ts";
import { ResidentEvents } from "../census/resident-events.ts";
import { findStranded, type StrandedImages } from "../census/stranded-images.ts";
import { Lineage } from "../membership/lineage.ts";
import type { Membership } from "../membership/membership.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { FetchBlob } from "../transfer/fetch-blob.ts";
import { CopyQueue } from "./copy-queue.ts";
import { DiskBudget } from "./disk-budget.ts";
import { HoldImage } from "./hold-image.ts";
import { KeepPromises } from "./keep-promises.ts";
import { PlacementMap } from "./placement-map.ts";
import { Reconciler } from "./reconciler.ts";
import { fillRegion } from "./region-fill.ts";
import { queueRepairs } from "./repair-jobs.ts";
import { awaitWriteConcern, type CommittedPush, type WriteConcernDeps } from "./write-concern.ts";

export type PlacementDeps = Pick<Ports, "kv" | "disk" | "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly blobs: Blobs;
  readonly policy: PolicyView;
  readonly directory: PeerDirectory;
  readonly membership: Membership;
  readonly fetchBlob: Pick<FetchBlob, "bring" | "discard">;
  readonly reports: CensusDeps["reports"];
};

export class Placement {
  readonly images: Images;
  readonly lineage: Lineage;
  readonly map: PlacementMap;
  readonly census: Census;
  readonly checkStores: CheckStores;
  readonly holdImage: HoldImage;
  readonly keepPromises: KeepPromises;
  readonly #deps: PlacementDeps & PlanDeps & WriteConcernDeps;
  readonly #queue: CopyQueue;
  readonly #budget: DiskBudget;
  readonly #background: readonly Pick<Reconciler, "start" | "stop">[];
  readonly #counters = { blobChanges: 0, blobLosses: 0 };

  constructor(deps: PlacementDeps) {
    const { self } = deps.metadata;
    this.images = new Images(new StoredView(deps.kv));
    this.lineage = new Lineage(deps);
    this.map = new PlacementMap({ ...deps, self, images: this.images, lineage: this.lineage });
    this.#queue = new CopyQueue(deps);
    this.#budget = new DiskBudget({ reserve: deps.disk.reserve, telemetry: deps.telemetry });

    const shared = { ...deps, self, images: this.images, map: this.map, queue: this.#queue };
    const residentEvents = new ResidentEvents(shared);
    this.holdImage = new HoldImage({ ...deps, residentEvents });
    this.census = new Census(shared);
    this.checkStores = new CheckStores(shared);
    this.keepPromises = new KeepPromises(shared);
    this.#background = [this.lineage, new Reconciler({ ...shared, budget: this.#budget }), this.census, residentEvents];
    this.#deps = { ...shared, holdImage: this.holdImage };
  }

  start(): void {
    const { metadata, blobs } = this.#deps;
    metadata.rowSource().onWritten((rows) => {
      this.#counters.blobChanges += blobChangesIn(rows).length;
    });
    const repair = queueRepairs({ ...this.#deps, queue: this.#queue });
    blobs.onProblem((digest) => {
      if (blobs.lost.has(digest)) this.#counters.blobLosses += 1;
      repair(digest);
    });
    for (const part of this.#background) part.start();
  }

  async stop(): Promise<void> {
    this.keepPromises.stop();
    await Promise.all([...this.#background, this.#queue].map(async (part) => await part.stop()));
  }

  report(): PlacementReport {
    const { blobChanges, blobLosses } = this.#counters;
    // An unreadable blob can recover without a write. Every loss that is over counts as a change.
    const recovered = Math.max(0, blobLosses - this.#deps.blobs.lost.size);
    return { blobChanges: blobChanges + recovered, blobLosses, pauseReason: this.#budget.pauseReason };
  }

  async awaitWriteConcern(push: CommittedPush, signal: AbortSignal): Promise<string | undefined> {
    return await awaitWriteConcern(this.#deps, push, signal);
  }

  /** Makes a region fetch an image, within the bandwidth limits. Resolves with whether it holds it. */
  async fill(region: Region, { repo, digest: manifest }: ManifestName, signal: AbortSignal): Promise<boolean> {
    const blobs = (await this.images.graphOf(repo).contentsOf(manifest)).blobs.map(({ digest }) => digest);
    return await fillRegion(this.#deps, region, { repo, manifest, token: undefined, blobs, isUrgent: false }, signal);
  }

  async plan(policy: Policy, signal: AbortSignal): Promise<PlacementPlan> {
    return await planPlacement(this.#deps, policy, signal);
  }

  async lastCopiesOn(nodes: readonly NodeId[], signal: AbortSignal): Promise<LastCopies> {
    return await findLastCopies(this.#deps, nodes, signal);
  }

  async stranded(isVisible: (repo: RepositoryName) => boolean, signal: AbortSignal): Promise<StrandedImages> {
    return await findStranded(this.#deps, isVisible, signal);
  }
}
