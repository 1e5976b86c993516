/**
 * The key-value port in memory: one sorted array. An iteration copies its range, which is its snapshot. An image shares
 * the array, so the next commit works on a copy.
 *
 * A crash ends every call that is under way with an error. A commit among them may have happened or not; its caller
 * can't know.
 */
import type { Kv, KvEntries, KvEntry, KvRange, KvWrite } from "../../nodes/ports/kv.ts";
import { DiskFullError } from "../../shared/disk-errors.ts";
import { bufferOf } from "../../shared/encoding/bytes.ts";

/** Awaited twice in every call: on its way to the store and on its way back. */
export type Pause = () => Promise<void>;

/** Hears of a batch at the moment from which reads show it. */
export type Watcher = (writes: readonly KvWrite[]) => void;

/** Everything that a store holds; never changed. */
export type KvImage = readonly Entry[];

type Entry = KvEntry & {
  /** The key's bytes as Latin-1 text, which sorts as they do. */
  readonly name: string;
};

export class SimKv implements Kv {
  readonly #pause: Pause | undefined;
  #entries: Entry[] = [];
  /** Whether an image refers to `#entries`. */
  #isShared = false;
  readonly #values = new Map<string, Uint8Array>();
  #isOpen = true;
  /** Number of the process that uses the store. Calls of earlier ones fail. */
  #life = 1;
  #commits = 0;
  #hasSpace: () => boolean = () => true;
  #watcher: Watcher | undefined;

  /** Without `pause` every call takes effect at once. */
  constructor(pause?: Pause) {
    this.#pause = pause;
  }

  static from(image: KvImage, pause?: Pause): SimKv {
    const kv = new SimKv(pause);
    kv.restore(image);
    return kv;
  }

  /** Does nothing: this store does nothing on its own. */
  readonly onFailed: Kv["onFailed"] = () => undefined;

  /** Does nothing: this store keeps no outdated values. */
  readonly erase: Kv["erase"] = async () => await Promise.resolve();

  /** Returns the durable value of a key, for checks from outside the process. */
  peek(key: Uint8Array): Uint8Array | undefined {
    return this.#find(key);
  }

  /** Batches that were made durable. */
  get commits(): number {
    return this.#commits;
  }

  /** What a backup made now would hold. */
  image(): KvImage {
    this.#isShared = true;
    return this.#entries;
  }

  /** Restores a backup. Only allowed while no process runs. */
  restore(image: KvImage): void {
    this.#entries = [...image];
    this.#values.clear();
    for (const { name, value } of image) this.#values.set(name, value);
  }

  readonly get = async (key: Uint8Array): Promise<Uint8Array | undefined> => {
    if (this.#pause !== undefined) return await this.#call(() => this.#find(key));
    this.#expectOpen();
    return this.#find(key);
  };

  readonly getMany = async (keys: readonly Uint8Array[]): Promise<readonly (Uint8Array | undefined)[]> =>
    await this.#call(() => keys.map((key) => this.#find(key)));

  readonly entries = (range: KvRange): KvEntries => {
    this.#expectOpen();
    return this.#iterate(select(this.#entries, range));
  };

  readonly commit = async (writes: readonly KvWrite[]): Promise<void> => {
    await this.#call(() => {
      if (!this.#hasSpace()) throw new DiskFullError("no space left for the metadata");
      this.apply(writes);
      this.#watcher?.(writes);
    });
  };

  /** Makes a batch durable at once, from outside the process. */
  apply(writes: readonly KvWrite[]): void {
    if (this.#isShared) this.#entries = [...this.#entries];
    this.#isShared = false;
    for (const write of writes) {
      const name = nameOf(write.key);
      const value = write.kind === "put" ? Buffer.from(write.value) : undefined;
      if (value === undefined) this.#values.delete(name);
      else this.#values.set(name, value);
      replace(this.#entries, name, value);
    }
    this.#commits += 1;
  }

  readonly close = async (): Promise<void> => {
    await this.#pause?.();
    this.#isOpen = false;
  };

  /** From now on batches are taken only while `hasSpace` says so. */
  needSpace(hasSpace: () => boolean): void {
    this.#hasSpace = hasSpace;
  }

  /** Calls `watcher` with every batch that the present process commits from now on. */
  watch(watcher: Watcher): void {
    this.#watcher = watcher;
  }

  /** The process dies, and another one opens the store. */
  crash(): void {
    this.#life += 1;
    this.#watcher = undefined;
    this.#isOpen = true;
  }

  /** Another store with the same entries. */
  copy(pause: Pause): SimKv {
    return SimKv.from(this.#entries, pause);
  }

  /** Opens the store again after `close`. */
  reopen(): void {
    this.#isOpen = true;
  }

  async #call<T>(task: () => T): Promise<T> {
    const life = this.#life;
    await this.#pause?.();
    this.#expectAlive(life);
    const result = task();
    await this.#pause?.();
    this.#expectAlive(life);
    return result;
  }

  /** Yields entries one by one, so that anything can happen between two of them. */
  async *#iterate(entries: readonly Entry[]): KvEntries {
    const life = this.#life;
    for (const { key, value } of entries) {
      if (this.#pause !== undefined) await this.#pause();
      this.#expectAlive(life);
      yield [{ key: Buffer.from(key), value: Buffer.from(value) }];
    }
  }

  #find(key: Uint8Array): Uint8Array | undefined {
    const value = this.#values.get(nameOf(key));
    return value === undefined ? undefined : Buffer.from(value);
  }

  #expectAlive(life: number): void {
    if (life !== this.#life) throw new Error("the process that made this call has died");
    this.#expectOpen();
  }

  #expectOpen(): void {
    if (!this.#isOpen) throw new Error("the store is closed");
  }
}

function nameOf(key: Uint8Array): string {
  return bufferOf(key).toString("latin1");
}

/** Index of the first entry that is called `name` or comes after it. */
function placeOf(entries: readonly Entry[], name: string): number {
  let low = 0;
  let high = entries.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const entry = entries[middle];
    if (entry !== undefined && entry.name < name) low = middle + 1;
    else high = middle;
  }
  return low;
}

function replace(entries: Entry[], name: string, value: Uint8Array | undefined): void {
  const place = placeOf(entries, name);
  const replaced = entries[place]?.name === name ? 1 : 0;
  if (value === undefined) entries.splice(place, replaced);
  else entries.splice(place, replaced, { name, key: Buffer.from(name, "latin1"), value });
}

function select(entries: readonly Entry[], range: KvRange): readonly Entry[] {
  const [start, end] = [placeOf(entries, nameOf(range.from)), placeOf(entries, nameOf(range.to))];
  const count = Math.min(end - start, range.limit ?? end - start);
  return range.reverse === true ? entries.slice(end - count, end).toReversed() : entries.slice(start, start + count);
}
