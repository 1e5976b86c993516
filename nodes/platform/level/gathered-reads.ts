/**
 * Batches the point reads of one event loop iteration into one `getMany`. A thread pool call costs far more than a row
 * lookup, and a busy node reads dozens of rows per iteration.
 */

/** One thread reads a batch sequentially, so a larger one would add too much latency on a slow disk. */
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

  /** Issues the queued reads. Call it before a write, so that they do not see that write, and before closing. */
  flush(): void {
    const reads = this.#waiting.splice(0);
    if (reads.length === 0) return;
    this.#read(reads).catch(() => {
      // One unreadable row fails the whole batch, so retry each read separately.
      for (const { key, resolve } of reads) resolve(this.#source.get(key));
    });
  }

  async #read(reads: readonly Read[]): Promise<void> {
    const values = await this.#source.getMany(reads.map(({ key }) => key));
    for (const [index, { resolve }] of reads.entries()) resolve(values[index]);
  }
}
