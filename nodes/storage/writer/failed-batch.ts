import { decodeRegister } from "../../../shared/crdt/change.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { Overlay } from "../rows/view.ts";

/**
 * A batch whose commit has fenced the node. Nothing of it was acknowledged or is in the version vector. Yet the store
 * may show it, now or after the next start.
 */
export type FailedBatch = {
  /** For each origin that the batch changed, all ops up to the batch's last. */
  readonly ops: VersionVector;
  readonly hasDeletes: boolean;
};

/** `news` are the dots that the batch would have added. */
export function failedBatchOf(batch: Overlay, news: VersionVector): FailedBatch {
  return {
    ops: VersionVector.upto(news.entries().map(({ origin }) => [origin, news.highest(origin)])),
    hasDeletes: batch.replacements().some(({ after }) => winnerOf(decodeRegister(after))?.value.kind === "removed"),
  };
}
