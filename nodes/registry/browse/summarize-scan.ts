import type { ScanSummaryJson } from "../../../shared/api/images.ts";
import type { ScanJson } from "../../../shared/api/scans.ts";
import type { Bound } from "../../../shared/bind.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { unlessAborted, withTimeout } from "../../cluster/runtime/deadline.ts";
import type { Timers } from "../../ports/timers.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { describeScan } from "../security/describe-scan.ts";

/** Timeout, so that an unreachable signature or config does not stall a list. */
const TIMEOUT_MS = 2_000;

type SummarizeScanDeps = { readonly describeScan: Bound<typeof describeScan>; readonly timers: Timers };

/** Summarizes an image's scan result and gate decision for a list. Returns `undefined` on a timeout or failure. */
export async function summarizeScan(
  { describeScan, timers }: SummarizeScanDeps,
  image: ManifestName,
  signal: AbortSignal,
): Promise<ScanSummaryJson | undefined> {
  const describe = async (deadline: AbortSignal) => await unlessAborted(describeScan(image, false, deadline), deadline);
  try {
    return summaryOf(await withTimeout(timers, TIMEOUT_MS, describe, signal));
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    return undefined;
  }
}

/** For an upstream's image, the summary covers only the cached platforms. */
export function summaryOf({ status, counts, gate, platforms }: Omit<ScanJson, "image">): ScanSummaryJson {
  // `gaps` (the parts that the scanner could not analyze) is undefined in the results of older releases.
  const isComplete = status === "scanned" && platforms.every(({ gaps }) => gaps?.length === 0);
  return { status, isComplete, ...(counts && { counts }), ...(gate && { gate }) };
}
