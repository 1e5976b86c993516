/**
 * Counts the images that have too few copies, or none. Which node holds a blob is not replicated, so the census asks.
 *
 * It is incremental. An image that was in order stays so until it changes, the policy or the ring does, or some node
 * restarts, loses a blob or becomes unreachable. Otherwise only changed images and those that were not in order are
 * counted again, and not even those unless some node has stored or removed a blob.
 */
import { NO_LABELS } from "../../../shared/api/metrics.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { OneAtATime } from "../../../shared/collections/one-at-a-time.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Clock } from "../../ports/clock.ts";
import type { NodeReport } from "../../ports/peers.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { DirtyManifests, deletesBlob } from "../../storage/images/image-changes.ts";
import type { Image } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { Inventory, type InventoryDeps } from "../placement/inventory.ts";
import type { PlacementMap } from "../placement/placement-map.ts";
import { unlessAborted, within } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";
import { Tasks } from "../runtime/tasks.ts";
import { Survey } from "./survey.ts";
import { Tally } from "./tally.ts";

/** How often the metrics are refreshed while all is in order and nothing changes. */
const IDLE_PERIOD_MS = 60_000;
/** Each count calls every member, so the pause between two grows with their number, and with the time that one took. */
const REST_MS_PER_MEMBER = 1_000;
const REST_FACTOR = 10;

type Reports = readonly { readonly node: NodeId; readonly report: NodeReport | undefined }[];

export type CensusDeps = InventoryDeps & {
  readonly metadata: Pick<Metadata, "rowSource" | "counts">;
  readonly directory: Pick<PeerDirectory, "onChanged">;
  readonly policy: PolicyView;
  readonly map: PlacementMap;
  readonly reports: (signal: AbortSignal) => Promise<Reports>;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
};

export type CensusResult = {
  readonly tally: Tally;
  /** Members whose copies were not counted. */
  readonly unreachable: readonly NodeId[];
  readonly paused: readonly { readonly node: NodeId; readonly reason: string }[];
  /** Wall-clock time at which the count began. */
  readonly countedAtMs: number;
};

export class Census {
  readonly #deps: CensusDeps;
  readonly #dirty = new DirtyManifests();
  readonly #changed = new Notifier();
  readonly #counting = new OneAtATime();
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();
  /** Images that were not in order at the last count. */
  #unsettled: readonly ManifestName[] | "all" = [];
  /** What the last count rested on: if `epoch` changes all images are counted, if `progress` does the unsettled ones. */
  #basis = { epoch: "", progress: "" };
  #last: CensusResult | undefined;
  /** The count that has not begun yet, which callers share. */
  #next: Promise<CensusResult | undefined> | undefined;

  constructor(deps: CensusDeps) {
    this.#deps = deps;
    deps.metadata.rowSource().onWritten((rows) => {
      this.#dirty.addWritten(rows);
      // Rare, and no index lists all the images that it breaks.
      if (deletesBlob(rows)) this.#dirty.addAll();
      if (!this.#dirty.isEmpty) this.#changed.notify();
    });
    deps.directory.onChanged(() => this.#changed.notify());
    deps.policy.onChange(() => this.#changed.notify());
  }

  start(): void {
    this.#tasks.begin(async () => await this.#refreshMetrics());
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error("the node is shutting down"));
    await Promise.all([this.#tasks.ended(), this.#counting.run(async () => {})]);
  }

  /** Makes the next count read every image. */
  invalidate(): void {
    this.#dirty.addAll();
  }

  /** Counts now. If that fails or takes longer than `waitMs`, returns the last result, if any, as stale. */
  async current(
    waitMs: number,
    signal: AbortSignal,
  ): Promise<(CensusResult & { readonly isStale: boolean }) | undefined> {
    const wait = async (limit: AbortSignal): Promise<CensusResult | undefined> =>
      await unlessAborted(this.#refresh(), limit);
    const fresh = await within(this.#deps.timers, waitMs, wait, signal).catch((cause: unknown) => {
      if (cause instanceof InvariantError) throw cause;
    });
    const result = fresh ?? this.#last;
    return result === undefined ? undefined : { ...result, isStale: fresh === undefined };
  }

  async #refreshMetrics(): Promise<void> {
    const { clock, timers, membership } = this.#deps;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      const startedMs = clock.monotonicMs();
      await this.#refresh();
      const restMs = Math.max(
        REST_MS_PER_MEMBER * membership.members().length,
        REST_FACTOR * (clock.monotonicMs() - startedMs),
      );
      await new Notifier().nextWithin(timers, restMs, signal);
      if (this.#unsettled !== "all" && this.#unsettled.length === 0) {
        await this.#changed.nextWithin(timers, IDLE_PERIOD_MS, signal);
      }
    }
  }

  async #refresh(): Promise<CensusResult | undefined> {
    this.#next ??= this.#counting.run(async () => {
      // Yields first, so that `#next` is assigned before it is cleared.
      await Promise.resolve();
      this.#next = undefined;
      try {
        this.#last = await this.#count();
        this.#publish(this.#last.tally);
        return this.#last;
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
        this.#dirty.addAll();
        if (!this.#stopping.signal.aborted) {
          this.#deps.telemetry.log("warn", "could not count the copies of images", { error: cause });
        }
        return undefined;
      }
    });
    return await this.#next;
  }

  async #count(): Promise<CensusResult> {
    const { metadata, map, clock } = this.#deps;
    const countedAtMs = clock.wallMs();
    if (metadata.counts().repositories === 0) {
      this.#dirty.addAll();
      this.#unsettled = [];
      return { tally: new Tally(), unreachable: [], paused: [], countedAtMs };
    }

    const reports = await this.#deps.reports(this.#stopping.signal);
    const silent = reports.filter(({ report }) => report === undefined).map(({ node }) => node);
    const basis = {
      epoch: JSON.stringify([
        map.version,
        reports.map(({ report }) => [report?.nodeInfo.nonce, report?.placement?.blobLosses]),
      ]),
      // An older node counts no changes. Its uptime stands in, so that it is asked every time.
      progress: reports.map(({ report }) => report?.placement?.blobChanges ?? report?.uptimeMs).join(),
    };
    if (basis.epoch !== this.#basis.epoch) this.#dirty.addAll();
    const unchanged = this.#dirty.isEmpty && basis.progress === this.#basis.progress ? this.#last : undefined;
    this.#basis = basis;

    const inventory = new Inventory(this.#deps, silent);
    const tally = unchanged?.tally ?? (await this.#recount(inventory));
    // Images that a failed call made look short are unsettled now, and must not wait for the next change.
    if (inventory.unreachable.length > silent.length) this.#basis = { ...basis, progress: "" };
    const paused = reports.flatMap(({ node, report }) => {
      const reason = report?.placement?.pauseReason;
      return reason === undefined ? [] : [{ node, reason }];
    });
    return { tally, unreachable: inventory.unreachable, paused, countedAtMs };
  }

  async #recount(inventory: Inventory): Promise<Tally> {
    const { images, policy, map } = this.#deps;
    const { ring, isEnforced } = map;
    const changed = this.#dirty.take();
    const pages =
      changed === "all" || this.#unsettled === "all"
        ? images.all()
        : images.affectedBy([...changed, ...this.#unsettled]);
    const survey = new Survey({ policy: policy.current(), ring, inventory, images });

    const tally = new Tally();
    const unsettled = new DirtyManifests();
    for await (const finding of survey.run(this.#withLostManifests(pages, inventory), this.#stopping.signal)) {
      const missing = isEnforced ? finding.missing : [];
      tally.add({ ...finding, missing });
      if (finding.state !== "replicated" || missing.length > 0 || finding.hasBarredHolder) unsettled.add(finding.image);
    }
    this.#unsettled = unsettled.take();
    return tally;
  }

  /** Adds the images that are not served because the bytes of a manifest are on no reachable node. */
  async *#withLostManifests(
    pages: AsyncIterable<readonly Image[]>,
    inventory: Inventory,
  ): AsyncIterable<readonly Image[]> {
    yield* pages;
    const awaited = await this.#deps.images.awaited();
    const digests = awaited.flatMap(({ unserved }) => unserved.map(({ digest }) => digest));
    const holders = await inventory.holdersOf(digests, this.#stopping.signal);
    yield awaited.filter(({ unserved }) => unserved.some(({ digest }) => holders(digest).length === 0));
  }

  #publish(tally: Tally): void {
    const { telemetry, self } = this.#deps;
    telemetry.set("meridian_images_under_replicated", NO_LABELS, tally.counts["under-replicated"]);
    telemetry.set("meridian_images_unavailable", NO_LABELS, tally.counts.unavailable);
    telemetry.set("meridian_blobs_awaiting_removal", NO_LABELS, tally.awaitingRemoval.blobs);
    telemetry.set("meridian_placement_pending_bytes", NO_LABELS, tally.pendingBytes(self.node));
  }
}
