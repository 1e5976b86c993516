/**
 * Where a node keeps the cluster's keys: apart from the metadata store, so that no backup has them. An ID is 64 hex
 * digits. The caller makes one change at a time.
 */
export type KeyFiles = {
  /** Returns the content of each file by its ID. A crash or a faulty disk may have damaged it. */
  readonly readAll: () => Promise<ReadonlyMap<string, Uint8Array>>;
  /** The key is durable when this resolves. */
  readonly write: (id: string, key: Uint8Array) => Promise<void>;
  /** Overwrites the file and removes it, durably. Does nothing if there is none. */
  readonly erase: (id: string) => Promise<void>;
};
