import { SimKv } from "../../cluster-sim/sim-kv.ts";
import type { KvWrite } from "../../nodes/ports/kv.ts";

/** A store that can be told to fail after it has written. */
export class LateFailingKv extends SimKv {
  isFailing = false;

  override readonly commit = async (writes: readonly KvWrite[]): Promise<void> => {
    this.apply(writes);
    if (this.isFailing) await Promise.reject(new Error("EIO"));
  };
}
