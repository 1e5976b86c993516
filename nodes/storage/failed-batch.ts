import { decodeRegister } from "../../shared/change.ts";
import { winnerOf } from "../../shared/register.ts";
import { VersionVector } from "../../shared/version-vector.ts";
import { originsWrittenIn } from "./origins.ts";
import type { Overlay } from "./view.ts";

/**
 * A batch whose commit has fenced the node. Nothing of it was acknowledged or counts as held. Yet the store may show
 * it, now or after the next start.
 */
export type FailedBatch = {
  /** For each origin that it has changed, the ops up to its last. */
  readonly ops: VersionVector;
  readonly hasDeletes: boolean;
};

export function failedBatchOf(batch: Overlay): FailedBatch {
  const { rows, pages } = originsWrittenIn(batch);
  const dots = VersionVector.from([...rows, ...pages.map((page) => ({ ...page, upto: 0 }))]);
  return {
    ops: VersionVector.from(dots.entries().map(({ origin }) => ({ origin, upto: dots.highest(origin), beyond: [] }))),
    hasDeletes: batch.replacements().some(({ after }) => winnerOf(decodeRegister(after))?.value.kind === "removed"),
  };
}
