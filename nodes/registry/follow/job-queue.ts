/**
 * Priority queue for the copy jobs of one follow rule. Only the highest priority runs, so that a new release does not
 * share a slow link with a backlog. Where downloads can be resumed, running jobs of lower priority are preempted.
 */
import type { Workers } from "../../cluster/runtime/worker.ts";

/** Concurrency per priority. It is low for untagged images, whose jobs check free space only when they start. */
const SLOTS = { release: 16, backlog: 16, untagged: 2 };

const PRIORITIES = ["release", "backlog", "untagged"] as const;
export type Priority = (typeof PRIORITIES)[number];

/** The abort reason that also cancels a job's downloads. */
export class CancelledError extends Error {}

export type Job = {
  readonly priority: Priority;
  /** Whether the job blocks lower priorities. False for one that is brief, or likely to fail again. */
  readonly isExclusive: boolean;
  /** Rejects only on a bug. */
  readonly run: (signal: AbortSignal) => Promise<void>;
};

export class JobQueue {
  readonly #workers: Pick<Workers, "begin">;
  readonly #stopping: AbortSignal;
  readonly #mayPreempt: boolean;
  readonly #waiting = new Map<Priority, Set<Job>>(PRIORITIES.map((priority) => [priority, new Set()]));
  readonly #running = new Map<Job, AbortController>();

  constructor(workers: Pick<Workers, "begin">, stopping: AbortSignal, mayPreempt: boolean) {
    this.#workers = workers;
    this.#stopping = stopping;
    this.#mayPreempt = mayPreempt;
    stopping.addEventListener("abort", () => {
      for (const stop of this.#running.values()) stop.abort(stopping.reason);
    });
  }

  /** Queues a job, or moves an already queued job to its new priority. */
  add(job: Job): void {
    for (const [priority, jobs] of this.#waiting) {
      if (priority === job.priority) jobs.add(job);
      else jobs.delete(job);
    }
    this.#dispatch();
  }

  cancel(job: Job): void {
    for (const jobs of this.#waiting.values()) jobs.delete(job);
    this.#running.get(job)?.abort(new CancelledError("the image is no longer wanted"));
  }

  #dispatch(): void {
    for (const [priority, jobs] of this.#waiting) {
      for (const job of jobs) {
        if (this.#running.has(job)) continue;
        if (job.isExclusive && this.#mayPreempt) this.#preemptBelow(priority);
        // A download can be resumed only when the cancelled one has released its file.
        if (this.#stopping.aborted || this.#running.values().some(({ signal }) => signal.aborted)) return;
        if (this.#runningAt(priority).length >= SLOTS[priority]) return;
        jobs.delete(job);
        this.#start(job);
      }
      if (this.#runningAt(priority).some(({ isExclusive }) => isExclusive)) return;
    }
  }

  #runningAt(priority: Priority): readonly Job[] {
    return [...this.#running.keys()].filter((job) => job.priority === priority);
  }

  #preemptBelow(priority: Priority): void {
    for (const lower of PRIORITIES.slice(PRIORITIES.indexOf(priority) + 1)) {
      const jobs = this.#runningAt(lower).filter((job) => this.#running.get(job)?.signal.aborted === false);
      if (jobs.length > 0) this.#waiting.set(lower, new Set([...jobs, ...(this.#waiting.get(lower) ?? [])]));
      for (const job of jobs) this.#running.get(job)?.abort(new CancelledError("a newer image goes first"));
    }
  }

  #start(job: Job): void {
    const stop = new AbortController();
    this.#running.set(job, stop);
    this.#workers.begin(async () => {
      await job.run(stop.signal);
      this.#running.delete(job);
      this.#dispatch();
    });
  }
}
