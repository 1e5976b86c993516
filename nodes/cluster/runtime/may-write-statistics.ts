import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Workers } from "./worker.ts";

type Deps = {
  readonly metadata: Pick<Metadata, "writeGate" | "fenceReason">;
  readonly workers: Pick<Workers, "signal">;
};

/** On a full disk, the remaining space is left to writes that free some, except during shutdown. */
export function mayWriteStatistics({ metadata, workers }: Deps): boolean {
  const isFull = !workers.signal.aborted && metadata.writeGate.reason("disk") !== undefined;
  return !isFull && metadata.fenceReason() === undefined;
}
