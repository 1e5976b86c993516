/** Holds each outstanding scan until it is due on this node, and runs a few at a time. */
import PQueue from "p-queue";
import { NO_LABELS } from "../../../shared/api/metrics.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Timer } from "../../ports/timers.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import { outdatedMembers } from "../membership/outdated-members.ts";
import { isStaying } from "../placement/keep-promises.ts";
import { Tasks } from "../runtime/tasks.ts";
import { type Database, PROTOCOL_WITH_GAPS, type ScanImageDeps, scanImage } from "./scan-image.ts";
import { jobFor, type ScanJob } from "./scan-job.ts";
import { scannersFor, scanOrder } from "./scan-owner.ts";

/** An owner may be alive and yet not scan, as with a full disk. The next in order waits for this many timeouts. */
const TAKEOVER_TIMEOUTS = 3;
const RETRY_MS = 30_000;
const COPY_WAIT_MS = 250;
const TIMER_MS_MAX = 24 * 60 * 60_000;

export type ScanQueueDeps = ScanImageDeps & { readonly policy: PolicyView; readonly concurrency: number };

type Waiting = { readonly sinceMs: number; readonly timer: Timer };
type DueScan = { readonly job: ScanJob; readonly delayMs: number };

export class ScanQueue {
  database: Database = { builtMs: 0 };
  readonly #deps: ScanQueueDeps;
  readonly #signal: AbortSignal;
  readonly #queue: PQueue;
  readonly #tasks = new Tasks();
  readonly #waiting = new Map<string, Waiting>();
  /** Includes those that run. */
  readonly #queued = new Set<string>();
  /** Digests. A copy in another repository waits, and then takes over the result. */
  readonly #scanning = new Set<string>();

  constructor(deps: ScanQueueDeps, signal: AbortSignal) {
    this.#deps = deps;
    this.#signal = signal;
    this.#queue = new PQueue({ concurrency: deps.concurrency });
  }

  /** Schedules the manifest if it needs work, and drops it if it no longer does. */
  async consider(name: ManifestName): Promise<void> {
    const key = formatManifestName(name);
    const sinceMs = this.#waiting.get(key)?.sinceMs ?? this.#deps.clock.wallMs();
    const due = await this.#dueScanOf(name, sinceMs);
    if (!this.#queued.has(key)) this.#schedule(key, due, sinceMs);
  }

  /** Runs `work` while no scan does. */
  async exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#queue.pause();
    try {
      await this.#queue.onPendingZero();
      return await work();
    } finally {
      this.#queue.start();
    }
  }

  /** The signal must have aborted. */
  async stop(): Promise<void> {
    for (const { timer } of this.#waiting.values()) timer.cancel();
    await this.#tasks.ended();
  }

  async #dueScanOf(name: ManifestName, sinceMs: number): Promise<DueScan | undefined> {
    const { metadata, membership, policy, clock, timeoutMs } = this.#deps;
    const job = await jobFor(metadata.reader, name, this.database.builtMs);
    if (job === undefined || outdatedMembers(this.#deps).length > 0) return undefined;
    // What an older release scans has to be scanned again, so its turn is not waited for.
    const older = outdatedMembers(this.#deps, PROTOCOL_WITH_GAPS).map((member) => member.name);
    const scanners = scannersFor(membership.members(), policy.current(), name.repo);
    const rank = scanOrder(
      scanners.filter(({ node }) => !older.includes(node)),
      job,
    ).indexOf(metadata.self.node);
    if (rank < 0) return undefined;
    const dueMs = Math.max(sinceMs, job.notBeforeMs) + rank * TAKEOVER_TIMEOUTS * timeoutMs;
    return { job, delayMs: Math.max(isStaying(metadata) ? 0 : RETRY_MS, Math.ceil(dueMs - clock.wallMs())) };
  }

  #schedule(key: string, due: DueScan | undefined, sinceMs: number): void {
    this.#waiting.get(key)?.timer.cancel();
    this.#waiting.delete(key);
    if (due === undefined || this.#signal.aborted) return;
    const timer = this.#deps.timers.after(Math.min(TIMER_MS_MAX, due.delayMs), () => {
      this.#queued.add(key);
      const run = async (): Promise<void> => await this.#run(key, due.job, sinceMs);
      this.#tasks.begin(async () => await this.#queue.add(run, { priority: due.job.priority }));
      this.#reportSize();
    });
    this.#waiting.set(key, { sinceMs, timer });
  }

  async #run(key: string, job: ScanJob, sinceMs: number): Promise<void> {
    this.#reportSize();
    let due: DueScan | undefined;
    try {
      this.#signal.throwIfAborted();
      // Another node may have done it while it was queued.
      due = await this.#dueScanOf(job, sinceMs);
      if (due?.delayMs === 0 && this.#scanning.has(job.digest)) due = { job, delayMs: COPY_WAIT_MS };
      if (due?.delayMs === 0) {
        if (due.job.kind === "forget") await this.#deps.verdicts.forget(job);
        else await this.#scan(job);
        due = await this.#dueScanOf(job, sinceMs);
      }
    } catch (error) {
      if (error instanceof InvariantError) throw error;
      if (!this.#signal.aborted) this.#deps.telemetry.log("warn", "a scan is put off", { image: key, error });
      due = { job, delayMs: RETRY_MS };
    }
    this.#queued.delete(key);
    this.#schedule(key, due, sinceMs);
  }

  async #scan(job: ScanJob): Promise<void> {
    this.#scanning.add(job.digest);
    try {
      await scanImage(this.#deps, job, this.database, this.#signal);
    } finally {
      this.#scanning.delete(job.digest);
    }
  }

  #reportSize(): void {
    this.#deps.telemetry.set("meridian_scans_queued", NO_LABELS, this.#queue.size);
  }
}
