import { SimKv } from "../../cluster-sim/sim-kv.ts";
import type { KvWrite } from "../../nodes/ports/kv.ts";

/** A store that can be told to stall, or to fail, after it has written. */
export class LateKv extends SimKv {
  /** Commits end only when this has settled. */
  stall: Promise<void> | undefined;
  isFailing = false;

  override readonly commit = async (writes: readonly KvWrite[]): Promise<void> => {
    this.apply(writes);
    await this.stall;
    if (this.isFailing) throw new Error("EIO");
  };
}
