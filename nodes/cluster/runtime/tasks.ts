/** Tracks background tasks for a shutdown to await. A task must handle its failures: a rejection ends the process. */
export class Tasks {
  readonly #running = new Set<Promise<void>>();

  begin(work: () => Promise<void>): void {
    const running: Promise<void> = work().finally(() => this.#running.delete(running));
    this.#running.add(running);
  }

  /** Resolves when all tasks have finished, including those started meanwhile. */
  async ended(): Promise<void> {
    while (this.#running.size > 0) await Promise.all(this.#running);
  }
}
