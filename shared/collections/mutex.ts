/** Runs tasks one after the other, in the order of the calls. A task that fails rejects only its own call. */
export class Mutex {
  #last: Promise<unknown> = Promise.resolve();
  #pending = 0;

  /** Number of tasks that run or wait. */
  get pending(): number {
    return this.#pending;
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    this.#pending += 1;
    const result = this.#last.then(task);
    this.#last = result.then(ignore, ignore);
    try {
      return await result;
    } finally {
      this.#pending -= 1;
    }
  }
}

function ignore(): void {}
