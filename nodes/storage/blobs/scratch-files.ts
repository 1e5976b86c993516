/** Tracks the temporary files of scans and deltas, and aborts such a job when an upload needs its space. */
import { OutOfSpaceError } from "../writer/disk-full.ts";
import type { Reclaimer } from "./disk-account.ts";

type Job = { readonly bytes: () => number; readonly stopping: AbortController; readonly ended: Promise<unknown> };

export class ScratchFiles implements Reclaimer {
  readonly #jobs = new Set<Job>();

  /** `signal` aborts when the job must delete its `bytes`. Dispose of the result once they are deleted. */
  add(bytes: () => number): Disposable & { readonly signal: AbortSignal } {
    const { promise: ended, resolve } = Promise.withResolvers<undefined>();
    const job = { bytes, stopping: new AbortController(), ended };
    this.#jobs.add(job);
    const dispose = (): void => {
      this.#jobs.delete(job);
      resolve(undefined);
    };
    return { signal: job.stopping.signal, [Symbol.dispose]: dispose };
  }

  readonly reclaimableBytes: Reclaimer["reclaimableBytes"] = async (_, priority) =>
    priority === "upload" ? this.#jobs.values().reduce((sum, job) => sum + job.bytes(), 0) : 0;

  readonly reclaim: Reclaimer["reclaim"] = async (_, priority) => {
    const job = this.#jobs.values().find(({ bytes }) => bytes() > 0);
    if (priority !== "upload" || job === undefined) return false;
    job.stopping.abort(
      new OutOfSpaceError("UNAVAILABLE", undefined, { message: "disk full: a push needed the space" }),
    );
    await job.ended;
    return true;
  };
}
