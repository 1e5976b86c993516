/**
 * Runs the scans that are due on this node, a few at a time. It holds a window of the outstanding ones: the most urgent
 * of those that are due, and the next to become due. When a scan outside the window is next, it refills from the
 * subscription's pending set, the stored list of all manifests that need a scan.
 */

import { NO_LABELS } from "../../../shared/api/metrics.ts";
import type { ClusterMember } from "../../../shared/cluster/member.ts";
import { isFutureDated } from "../../../shared/future-dated.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { isLimited, limitingRules } from "../../../shared/policy/evaluate.ts";
import { fingerprintOf } from "../../../shared/policy/fingerprint.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Subscription } from "../images/subscription.ts";
import type { Membership } from "../membership/membership.ts";
import { canKeepData } from "../placement/keep-promises.ts";
import { Notifier } from "../runtime/notifier.ts";
import { Tasks } from "../runtime/tasks.ts";
import type { Progress, Worker } from "../runtime/worker.ts";
import { type Database, type ScanImageDeps, scanImage } from "./scan-image.ts";
import { jobFor, type ScanJob } from "./scan-job.ts";
import { hasScanner, scannersFor, scanOrder, takesScans } from "./scan-owner.ts";
import { Shortlist } from "./shortlist.ts";

/** The owner may be alive yet stuck. The next node takes over after this many scan timeouts. */
const TAKEOVER_TIMEOUTS = 3;
/** The same for a scan that a pull waits for. The owner may only be slow, but a second scan costs less than a 503. */
const AWAITED_TAKEOVER_MS = 10_000;
const RETRY_MS = 30_000;
export const POLL_PERIOD_MS = 1_000;
/** The window's size. One pass over the pending set is amortized over this many scans. */
const WINDOW_SCANS = 4_096;

export type ScanQueueDeps = ScanImageDeps & {
  readonly membership: Pick<Membership, "members">;
  readonly policy: PolicyView;
  readonly concurrency: number;
  readonly windowScans: number | undefined;
};

/** `rank` is this node's place among the scanners, `sinceMs` when the job entered the window. Times are monotonic. */
type PlannedScan = { readonly job: ScanJob; readonly rank: number; readonly sinceMs: number; readonly dueMs: number };

export class ScanQueue implements Worker {
  readonly name = "scanner";
  /** Time to receive the verdicts that other nodes wrote while this one was down. */
  readonly startDelayMs = 1_000;
  readonly #deps: ScanQueueDeps;
  readonly #source: Subscription;
  readonly #due: Shortlist<PlannedScan>;
  readonly #waiting: Shortlist<PlannedScan>;
  /** Manifest names by digest. The same image in another repository waits, and then reuses the result. */
  readonly #running = new Map<string, string>();
  readonly #tasks = new Tasks();
  readonly #changed = new Notifier();
  readonly #banRuleHashes = new WeakMap<Policy, string>();
  #database: Database = { builtMs: 0 };
  #isPaused = true;
  #planInputs = "";

  constructor(deps: ScanQueueDeps, source: Subscription) {
    this.#deps = deps;
    this.#source = source;
    this.#due = new Shortlist(deps.windowScans ?? WINDOW_SCANS);
    this.#waiting = new Shortlist(deps.windowScans ?? WINDOW_SCANS);
  }

  get database(): Database {
    return this.#database;
  }

  /** Replaces what was planned for the manifest. */
  offer(name: ManifestName, job: ScanJob | undefined): void {
    const key = formatManifestName(name);
    const planned = job && this.#plan(job, this.#find(key)?.sinceMs ?? this.#deps.clock.monotonicMs());
    this.#due.delete(key);
    this.#waiting.delete(key);
    if (planned !== undefined) this.#enqueue(planned);
  }

  wake(): void {
    this.#changed.notify();
  }

  /** No scan starts before the first call. */
  useDatabase(database: Database): void {
    this.#database = database;
    this.#isPaused = false;
    this.wake();
  }

  /** Returns the number of due scans. If the window has overflowed, it includes scans assigned to other nodes. */
  backlog(): number {
    const due = this.#due.size - [...this.#running.values()].filter((key) => this.#due.get(key) !== undefined).length;
    const stored = this.#source.pending.storedSize - this.#waiting.size - this.#running.size;
    return this.#due.hasDropped() ? Math.max(due, stored) : due;
  }

  async work(signal: AbortSignal): Promise<Progress> {
    const { metadata, clock, telemetry, concurrency } = this.#deps;
    this.#refreshScanners();
    for (const planned of this.#waiting.upTo(clock.monotonicMs())) this.#enqueue(planned);
    while (this.#running.size < concurrency && !this.#isPaused && canKeepData(metadata)) {
      const next = this.#due.first(({ job }) => !this.#running.has(job.digest));
      if (next === undefined) break;
      this.#tasks.begin(async () => await this.#run(next.item, signal));
    }
    telemetry.set("meridian_scans_queued", NO_LABELS, this.backlog());
    if (this.#due.hasDropped(this.#due.first()?.order) || this.#waiting.hasDropped(clock.monotonicMs())) this.#refill();
    return "idle";
  }

  async waitForWork(signal: AbortSignal): Promise<void> {
    await this.#changed.nextWithin(this.#deps.timers, POLL_PERIOD_MS, signal);
  }

  async close(): Promise<void> {
    await this.#tasks.ended();
  }

  /** Runs one scan. Its new verdict makes the feed deliver the manifest again, which plans any retry. */
  async #run(taken: PlannedScan, signal: AbortSignal): Promise<void> {
    const { metadata, verdicts, clock, telemetry } = this.#deps;
    const key = formatManifestName(taken.job);
    this.#due.delete(key);
    this.#running.set(taken.job.digest, key);
    let postponed: PlannedScan | undefined;
    try {
      // Another node may have run the scan while it was queued.
      const job = await jobFor(metadata.reader, taken.job, this.#database.builtMs);
      const planned = job && this.#plan(job, taken.sinceMs);
      if (planned === undefined || planned.dueMs > clock.monotonicMs()) postponed = planned;
      else if (planned.job.kind === "forget") await verdicts.forget(planned.job);
      else await scanImage(this.#deps, planned.job, this.#database, signal);
    } catch (error) {
      if (error instanceof InvariantError) throw error;
      if (!signal.aborted) telemetry.log("warn", "a scan is put off", { image: key, error });
      postponed = { ...taken, dueMs: clock.monotonicMs() + RETRY_MS };
    }
    if (postponed !== undefined && this.#find(key) === undefined) this.#enqueue(postponed);
    this.#running.delete(taken.job.digest);
    this.wake();
  }

  #plan(job: ScanJob, sinceMs: number): PlannedScan | undefined {
    const { metadata, policy, clock, timeoutMs } = this.#deps;
    const scanners = scannersFor(this.#refreshScanners(), policy.current(), job.repo);
    const order = scanOrder(scanners, job, (region) => isLimited(policy.current(), job.repo, region));
    const rank = order.indexOf(metadata.self.node);
    const turnMs = job.isAwaited === true ? AWAITED_TAKEOVER_MS : TAKEOVER_TIMEOUTS * timeoutMs;
    const [nowMs, triedMs] = [clock.wallMs(), job.lastTriedMs ?? 0];
    // The backoff after a future-dated failure counts from when this node learned of it.
    const notBeforeMs =
      job.notBeforeMs + (isFutureDated(triedMs, nowMs) ? sinceMs - triedMs : clock.monotonicMs() - nowMs);
    const takeoverMs = Math.max(sinceMs, notBeforeMs) + rank * turnMs;
    return rank < 0 ? undefined : { job, rank, sinceMs, dueMs: rank === 0 ? notBeforeMs : takeoverMs };
  }

  /** Returns the eligible scanners. Replans all scans if they, the database or the regions' bans and platforms have changed. */
  #refreshScanners(): readonly ClusterMember[] {
    const { membership, policy } = this.#deps;
    const scanners = membership.members().filter((one) => hasScanner(one) && takesScans(one));
    const banRuleHash = this.#banRuleHashes.getOrInsertComputed(
      policy.current(),
      (one) => fingerprintOf(one.neverRules, limitingRules(one)).hash,
    );
    const inputs = [this.#database.builtMs, banRuleHash, ...scanners.map(({ node }) => node)].join();
    if (inputs !== this.#planInputs) this.#refill();
    this.#planInputs = inputs;
    return scanners;
  }

  #refill(): void {
    this.#due.forgetDropped();
    this.#waiting.forgetDropped();
    this.#source.revisit();
  }

  #find(key: string): PlannedScan | undefined {
    return this.#due.get(key) ?? this.#waiting.get(key);
  }

  #enqueue(planned: PlannedScan): void {
    const key = formatManifestName(planned.job);
    this.#waiting.delete(key);
    if (planned.dueMs > this.#deps.clock.monotonicMs()) this.#waiting.set(key, planned, planned.dueMs);
    else this.#due.set(key, planned, orderOf(planned));
  }
}

/**
 * First scans have priority, the latest push first: a user is waiting for it. Then come this node's own repeated scans,
 * and then those that it takes over. The least recently tried goes first, so that database updates starve no image.
 */
function orderOf({ job: { pushedMs, lastTriedMs }, rank }: PlannedScan): number {
  return lastTriedMs === undefined ? -pushedMs : lastTriedMs * (rank + 1);
}
