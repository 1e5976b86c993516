import type { KvWrite } from "../../ports/kv.ts";
import { type Key, keyOf } from "../schema/keys.ts";
import { sizeOfWrite } from "./journal-record.ts";

/** Keeps the last of the writes to each row. */
export class LastWrites {
  /** The encoded size of those that are kept. */
  bytes = 0;
  readonly #writes = new Map<Key, KvWrite>();

  add(write: KvWrite): void {
    const key = keyOf(write.key);
    const earlier = this.#writes.get(key);
    this.bytes += sizeOfWrite(write) - (earlier === undefined ? 0 : sizeOfWrite(earlier));
    this.#writes.set(key, write);
  }

  inKeyOrder(): readonly KvWrite[] {
    return [...this.#writes.keys()].toSorted().flatMap((key) => this.#writes.get(key) ?? []);
  }
}
