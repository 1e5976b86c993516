/**
 * The ordered store behind a journal. It is like `Kv`, but faster, because its writes are not synced.
 *
 * Order law: a batch is whole and readable when `write` resolves. But a power cut may lose any of the batches that were
 * written since the last `flush` began, even one without the next.
 */
import type { Kv, KvWrite } from "./kv.ts";

export type RowStore = Pick<Kv, "get" | "getMany" | "entries" | "close"> & {
  /**
   * Performs all of `writes` or none, in order. After a rejection it is unknown which, and the caller must not go on
   * writing.
   */
  readonly write: (writes: readonly KvWrite[]) => Promise<void>;
  /**
   * Makes everything durable that was written before the call. Writes may go on meanwhile, but not after a rejection.
   */
  readonly flush: () => Promise<void>;
};

/** The place of a row store on the disk, with what to do when the store is damaged. */
export type RowStorePlace = {
  /** Opens the store, which is empty when there was none. Returns `undefined` when it is too damaged to be opened. */
  readonly open: () => Promise<RowStore | undefined>;
  /**
   * Closes the store, puts it aside as a whole for a person to look at, and returns an empty one. A store that has
   * itself replaced another since the last `forget` is removed instead.
   */
  readonly replace: () => Promise<RowStore>;
  /**
   * Opens what can still be read of the first store that was put aside since the last `forget`, perhaps by an earlier
   * process; the caller closes it. Returns `undefined` when there is none. Rows may be missing, damaged, or older than
   * what stood there last.
   */
  readonly remains: () => Promise<Remains | undefined>;
  /** Ends the use of the store that was put aside, which stays where it is: `remains` does not return it any more. */
  readonly forget: () => Promise<void>;
};

export type Remains = Pick<Kv, "get" | "entries" | "close"> & {
  /** Names of the files of which some rows could not be read. */
  readonly damagedFiles?: readonly string[];
};
