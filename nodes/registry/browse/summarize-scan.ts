import type { ScanSummaryJson } from "../../../shared/api/images.ts";
import type { ScanJson } from "../../../shared/api/scans.ts";
import type { Bound } from "../../../shared/bind.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { unlessAborted, within } from "../../cluster/runtime/deadline.ts";
import type { Timers } from "../../ports/timers.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { describeScan } from "../security/describe-scan.ts";

/** A list does not wait for a signature or a config that is out of reach. */
const WAIT_MS_MAX = 2_000;

type SummarizeScanDeps = { readonly describeScan: Bound<typeof describeScan>; readonly timers: Timers };

/**
 * The verdict on an image, for a row of a list.
 * Returns `undefined` if the node cannot tell now.
 */
export async function summarizeScan(
  { describeScan, timers }: SummarizeScanDeps,
  image: ManifestName,
  signal: AbortSignal,
): Promise<ScanSummaryJson | undefined> {
  const describe = async (limit: AbortSignal) => await unlessAborted(describeScan(image, false, limit), limit);
  try {
    return summaryOf(await within(timers, WAIT_MS_MAX, describe, signal));
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    return undefined;
  }
}

export function summaryOf({ status, counts, gate, platforms }: Omit<ScanJson, "image">): ScanSummaryJson {
  // The result of an older release does not say whether it has gaps.
  const isComplete = status === "scanned" && platforms.every(({ gaps }) => gaps?.length === 0);
  return { status, isComplete, ...(counts && { counts }), ...(gate && { gate }) };
}
