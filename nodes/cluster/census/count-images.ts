/**
 * Runs one count of the census, a page per step. Only the feed's *pending set* is counted: the images that changed or
 * were unhealthy. A *sweep* of all images rebuilds it when the placement or the *baseline* (the members and their blob
 * losses) changes. A member's brief absence triggers no sweep, but a count during that absence reads all images.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { Fingerprint } from "../../../shared/policy/fingerprint.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Clock } from "../../ports/clock.ts";
import type { PlacementReport } from "../../ports/peers.ts";
import { defectOf, formatManifestName, type Image } from "../../storage/images/images.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { ImageFeed } from "../images/image-feed.ts";
import type { FeedPage } from "../images/subscriber.ts";
import type { Subscription } from "../images/subscription.ts";
import { Inventory, type InventoryDeps } from "../placement/inventory.ts";
import type { PlacementMap } from "../placement/placement-map.ts";
import type { RepairDelay } from "../placement/repair-delay.ts";
import type { NewNode } from "../replication/new-node.ts";
import type { Workers } from "../runtime/worker.ts";
import { type FindReadersDeps, findReaders } from "../transfer/find-readers.ts";
import { ABSENCE_MS_MAX, CensusBaseline, type Reports } from "./baseline.ts";
import { Survey } from "./survey.ts";
import { CensusTally } from "./tally.ts";

/** Background counts are postponed for this long after a member goes down. Most restarts are shorter. */
const RESTART_GRACE_MS = 10_000;
/** For this long after a manifest is cached, a layer that no node holds is assumed to be downloading. */
const DOWNLOAD_GRACE_MS = 15 * 60_000;

export type CountDeps = InventoryDeps &
  FindReadersDeps & {
    readonly metadata: Pick<Metadata, "changeLog" | "counts">;
    readonly policy: PolicyView;
    readonly map: PlacementMap;
    readonly repairDelay: RepairDelay;
    readonly reports: (signal: AbortSignal) => Promise<Reports>;
    readonly newNode: Pick<NewNode, "isJoining">;
    readonly feed: ImageFeed;
    readonly workers: Workers;
    readonly clock: Clock;
  };

export type CensusResult = {
  readonly tally: CensusTally;
  /** Members whose copies were not counted. */
  readonly unreachable: readonly NodeId[];
  readonly paused: readonly { readonly node: NodeId; readonly reason: string }[];
  /** Wall-clock time at which the count began. */
  readonly countedAtMs: number;
};

/** Adds images to a tally, and returns those that have missing or forbidden copies. */
type Evaluator = (images: readonly Image[]) => Promise<readonly Image[]>;

export class CountImages {
  readonly subscription: Subscription;
  readonly #deps: CountDeps;
  readonly #baseline: CensusBaseline;
  /** A hash of the placement rules and the hash ring. It stays fixed during a count. */
  #fingerprint: Fingerprint | "off" = "off";
  /** The members' reports at the start of the count. */
  #reports: Reports = [];
  #evaluators: { readonly sweep?: Evaluator; readonly pending?: Evaluator } = {};
  /** The last tally, keyed by all its inputs. */
  #cached: { readonly inputs: string; readonly tally: CensusTally } | undefined;
  #isInvalidated = false;

  constructor(deps: CountDeps) {
    this.#deps = deps;
    this.#baseline = new CensusBaseline(deps.feed, deps.clock);
    this.subscription = deps.feed.subscribe({
      name: "census",
      fingerprint: () => this.#fingerprint,
      handle: async (page) => await this.#handle(page),
      sweepsDaily: true,
      needsEveryImage: true,
      keepsRootsPending: true,
      batchMs: 0,
    });
  }

  invalidate(): void {
    this.#isInvalidated = true;
  }

  /**
   * Yields between pages, and may be abandoned there. Returns `undefined` while a member restarts or lists its files, or
   * this node joins.
   */
  async *run(isRequested: boolean): AsyncGenerator<void, CensusResult | undefined> {
    const { metadata, membership, map, newNode, clock, workers } = this.#deps;
    const countedAtMs = clock.wallMs();
    const isEmpty = metadata.counts().repositories === 0;
    if (isEmpty || (newNode.isJoining && !isRequested)) {
      this.#fingerprint = "off";
      yield* this.#drain();
      return isEmpty ? { tally: new CensusTally(), unreachable: [], paused: [], countedAtMs } : undefined;
    }

    const polledMs = clock.monotonicMs();
    const reports = await this.#deps.reports(workers.signal);
    workers.signal.throwIfAborted();
    const absenceMs = this.#baseline.absenceMs(reports, membership.members(), polledMs) ?? Number.POSITIVE_INFINITY;
    if (absenceMs < RESTART_GRACE_MS && !isRequested) return undefined;
    // A member that is still comparing its files with its metadata may report blobs that it has lost.
    if (reports.some(({ report }) => report?.placement?.isComparing === true)) return undefined;
    const isBriefAbsence = absenceMs < ABSENCE_MS_MAX;
    if (!(isBriefAbsence || this.#baseline.adopt(reports)) || this.#isInvalidated) {
      this.subscription.requestSweep("all");
      [this.#cached, this.#isInvalidated] = [undefined, false];
    }

    this.#reports = reports;
    const unresponsive = reports.filter(({ report }) => report === undefined).map(({ node }) => node);
    const inventory = new Inventory(this.#deps, unresponsive);
    const stores = reports.map(({ report }) => [report?.nodeInfo.nonce, inputsIn(report?.placement)]);
    const inputs = JSON.stringify([
      metadata.changeLog.head,
      map.version,
      this.#deps.repairDelay.version,
      isBriefAbsence,
      this.subscription.isDailySweepDue,
      stores,
    ]);
    const tally = this.#cached?.inputs === inputs ? this.#cached.tally : yield* this.#tally(inventory, isBriefAbsence);
    // Do not cache a tally in which a failed call or an unfinished download made images look under-replicated.
    this.#cached =
      inventory.unreachable.length > unresponsive.length || tally.awaitingUpstream > 0 ? undefined : { inputs, tally };
    const paused = reports.flatMap(({ node, report }) => {
      const reason = report?.placement?.pauseReason;
      return reason === undefined ? [] : [{ node, reason }];
    });
    return { tally, unreachable: inventory.unreachable, paused, countedAtMs };
  }

  async *#tally(inventory: Inventory, isBriefAbsence: boolean): AsyncGenerator<void, CensusTally> {
    const { images, map, workers } = this.#deps;
    const tally = new CensusTally(this.#reports);
    const count = this.#createEvaluator(inventory, tally);
    if (isBriefAbsence) {
      for await (const page of images.all()) {
        await count(page);
        yield;
      }
    } else {
      this.#fingerprint = map.fingerprint;
      this.#evaluators = { sweep: this.#createEvaluator(inventory, new CensusTally()) };
      yield* this.#drain();
      this.#evaluators = { ...this.#evaluators, pending: count };
      this.subscription.revisit();
      yield* this.#drain();
      this.#evaluators = {};
    }

    // Also count the images that are not served because no reachable node has the bytes of a manifest.
    const awaited = await images.awaitedImages();
    const digests = awaited.flatMap(({ unserved }) => unserved.map(({ digest }) => digest));
    const holders = await inventory.holdersOf(digests, workers.signal);
    await count(awaited.filter(({ unserved }) => unserved.some(({ digest }) => holders(digest).length === 0)));
    return tally;
  }

  async *#drain(): AsyncGenerator<void, void> {
    while ((await this.subscription.work(this.#deps.workers.signal)) === "busy") yield;
  }

  async #handle({ source, changes, names, images }: FeedPage): Promise<void> {
    const { pending } = this.subscription;
    if (source === "changes") {
      // There is no index from a blob to all its images, so sweep the repository.
      for (const { kind, repo } of changes) if (kind === "blob-deleted") this.subscription.requestSweep([repo]);
      for (const image of await images()) pending.add(image);
      return;
    }
    const evaluate = this.#evaluators[source];
    if (evaluate === undefined) return;
    // A manifest that has become a child of another image is counted with that image.
    const roots = new Set(names.map(formatManifestName));
    const unhealthy = await evaluate((await images()).filter((image) => roots.has(formatManifestName(image))));
    if (source === "pending") for (const name of names) pending.delete(name);
    for (const image of unhealthy) pending.add(image);
  }

  #createEvaluator(inventory: Inventory, tally: CensusTally): Evaluator {
    const { images, policy, map, repairDelay, workers, clock } = this.#deps;
    const { ring, isEnforced } = map;
    const readersDeps = { ...this.#deps, onUndecided: inventory.markUndecided };
    const survey = new Survey({
      policy: policy.current(),
      ring,
      inventory,
      images,
      findInBucket: async (blobs) => await findReaders(readersDeps, this.#reports, blobs, workers.signal),
    });
    return async (page) => {
      const unhealthy: Image[] = [];
      for await (const finding of survey.run([page], workers.signal)) {
        const missing = isEnforced ? finding.missing : [];
        for (const copy of missing) {
          if (!copy.isRepeat && (await repairDelay.isPostponed(finding.image, copy, copy.node))) tally.postpone(copy);
        }
        const isDownloading =
          finding.state === "unavailable" &&
          inventory.unreachable.length === 0 &&
          isBeingFetched(finding.image, clock.wallMs());
        if (isDownloading) tally.awaitingUpstream += 1;
        tally.add({ ...finding, missing, state: isDownloading ? "under-replicated" : finding.state });
        if (finding.state !== "replicated" || missing.length > 0 || finding.isInNeverRegion) {
          unhealthy.push(finding.image);
        }
      }
      return unhealthy;
    };
  }
}

/** In an outage, a node keeps trying other blobs without getting a byte. Only the reasons matter to the tally. */
function inputsIn(placement: PlacementReport | undefined): unknown {
  const { transfers = [], outages: _, awaitedRegions: __, ...store } = placement ?? {};
  const begun = transfers.filter(({ receivedBytes }) => receivedBytes > 0);
  const reasons = new Set(transfers.flatMap(({ standstill }) => standstill ?? []));
  return [store, begun, [...reasons].toSorted()];
}

function isBeingFetched(image: Image, nowMs: number): boolean {
  return (
    image.cachedAtMs !== undefined &&
    Math.abs(nowMs - image.cachedAtMs) < DOWNLOAD_GRACE_MS &&
    defectOf(image) === undefined
  );
}
