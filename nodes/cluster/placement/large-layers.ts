/**
 * What a write concern's wait does for an image with large layers. They may have been copied during their upload to
 * other regions or nodes than those that the wait asks, and copying them again would outlast the timeout. So it looks for
 * them everywhere. If they are still on their way at the timeout, the client learns how far they are.
 */

import type { Region } from "../../../shared/cluster/identity.ts";
import { formatSize } from "../../../shared/format.ts";
import { PACED_BYTES_MIN } from "../../../shared/limits.ts";
import { describeRate } from "../../../shared/status/progress-text.ts";
import type { HoldRequest } from "../../ports/peers.ts";
import type { Part } from "../../storage/images/direct-parts.ts";
import { askReport } from "../membership/ask-report.ts";
import { pause } from "../runtime/deadline.ts";
import { digestsOf } from "./attachments.ts";
import { type CopyProgress, copyStateOf } from "./copy-progress.ts";
import { fillRegion, holdersIn, type RegionFillDeps } from "./region-fill.ts";

const POLL_PERIOD_MS = 250;
/** Progress is queried this long before the timeout, because the response cannot wait for it afterwards. */
const REPORT_TIMEOUT_MS = 2_000;

export type RunningCopy = { readonly region: Region; readonly progress: CopyProgress; readonly why: string };

type ConcernWait = {
  /** The regions that may count, the preferred first. */
  readonly regions: readonly Region[];
  readonly parts: readonly Part[];
  readonly requests: readonly HoldRequest[];
  readonly required: number;
  readonly timeoutMs: number;
  /** The regions that have confirmed so far. */
  readonly held: ReadonlySet<Region>;
  readonly addHeld: (region: Region) => void;
};

/** Runs until the wait ends by `signal`, and returns the unfinished copies. Without large layers it returns at once. */
export async function watchLargeLayers(
  deps: RegionFillDeps,
  { regions, parts, requests, required, timeoutMs, held, addHeld }: ConcernWait,
  signal: AbortSignal,
): Promise<readonly RunningCopy[]> {
  const large = digestsOf(
    "blob",
    parts.filter(({ size }) => size > PACED_BYTES_MIN),
  );
  if (large.length === 0) return [];

  // The first regions that have all large layers are asked for the rest, but no more regions than are needed.
  const asked = new Set<Region>();
  const watch = async (region: Region): Promise<void> => {
    while (true) {
      await pause(deps.timers, POLL_PERIOD_MS, signal);
      if (signal.aborted || held.has(region)) return;
      const holders = await holdersIn(deps, region, large, signal);
      if (holders.size < large.length || asked.union(held).size >= required) continue;
      asked.add(region);
      if (await fillRegion({ ...deps, holders }, region, requests, signal)) return addHeld(region);
      asked.delete(region);
    }
  };
  const queryProgress = async (region: Region): Promise<RunningCopy | undefined> => {
    await pause(deps.timers, Math.max(timeoutMs / 2, timeoutMs - REPORT_TIMEOUT_MS), signal);
    return signal.aborted || held.has(region) ? undefined : await runningCopyIn(deps, region, parts, signal);
  };
  const [copies] = await Promise.all([Promise.all(regions.map(queryProgress)), Promise.all(regions.map(watch))]);
  return copies.filter((copy) => copy !== undefined).filter(({ region }) => !held.has(region));
}

/** Returns `undefined` unless a node of the region reports a transfer of one of the image's blobs. */
async function runningCopyIn(
  deps: RegionFillDeps,
  region: Region,
  parts: readonly Part[],
  signal: AbortSignal,
): Promise<RunningCopy | undefined> {
  const sizes = new Map(parts.filter(({ kind }) => kind === "blob").map(({ digest, size }) => [digest, size]));
  const options = { timeoutMs: REPORT_TIMEOUT_MS, signal };
  const peers = deps.directory.reachable().filter(({ nodeInfo }) => nodeInfo.region === region);
  const reports = peers.map(async (peer) => ({
    node: peer.nodeInfo.node,
    report: await askReport(deps, peer, options, "brief"),
  }));
  const [holders, ...nodes] = await Promise.all([holdersIn(deps, region, [...sizes.keys()], signal), ...reports]);
  const listed = [...sizes.keys()].filter((digest) => !holders.has(digest));
  const bytes = listed.reduce((sum, digest) => sum + (sizes.get(digest) ?? 0), 0);
  const state = copyStateOf(nodes, { bytes, listed });
  return state && { region, ...state };
}

export function describeCopy({ region, progress, why }: RunningCopy): string {
  const rate = describeRate(progress);
  return `${region} still lacks ${formatSize(progress.bytesLeft)}${rate === undefined ? `: ${why}` : `, at ${rate}`}`;
}

/** Returns the fields for the error's `detail`. */
export function detailOf(copies: readonly RunningCopy[] = []): object {
  return copies.length === 0 ? {} : { copies: copies.map(({ region, progress }) => ({ region, ...progress })) };
}
