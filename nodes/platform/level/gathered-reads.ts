/**
 * Makes one read of the single rows that are asked for in one turn of the event loop. A trip through the thread pool
 * costs far more than finding a row, and a busy node asks for dozens in each turn.
 */

/** One thread reads them in turn, so more would wait too long for a slow disk. */
const GATHERED_MAX = 32;

type Value = Uint8Array | undefined;
type Source = {
  readonly get: (key: Uint8Array) => Promise<Value>;
  readonly getMany: (keys: Uint8Array[]) => Promise<readonly Value[]>;
};
type Read = Pick<PromiseWithResolvers<Value>, "resolve"> & { readonly key: Uint8Array };

export class GatheredReads {
  readonly #source: Source;
  readonly #waiting: Read[] = [];

  constructor(source: Source) {
    this.#source = source;
  }

  async get(key: Uint8Array): Promise<Value> {
    const { promise, resolve } = Promise.withResolvers<Value>();
    if (this.#waiting.push({ key, resolve }) === 1) setImmediate(() => this.flush());
    else if (this.#waiting.length === GATHERED_MAX) this.flush();
    return await promise;
  }

  /** Hands the waiting reads to the store. Call it before a write, so that they do not show it, and before closing. */
  flush(): void {
    const reads = this.#waiting.splice(0);
    if (reads.length === 0) return;
    this.#read(reads).catch(() => {
      // One row that can't be read fails them all, so each is read alone.
      for (const { key, resolve } of reads) resolve(this.#source.get(key));
    });
  }

  async #read(reads: readonly Read[]): Promise<void> {
    const values = await this.#source.getMany(reads.map(({ key }) => key));
    for (const [index, { resolve }] of reads.entries()) resolve(values[index]);
  }
}
