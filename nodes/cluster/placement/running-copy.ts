/** Tells a client whose write concern was not met how far the copies are, so that it knows when to try again. */
import type { Region } from "../../../shared/cluster/identity.ts";
import { formatSize } from "../../../shared/format.ts";
import { describeRate } from "../../../shared/status/progress-text.ts";
import type { Part } from "../../storage/images/direct-parts.ts";
import { askReport } from "../membership/ask-report.ts";
import { type CopyProgress, copyStateOf } from "../status/copy-progress.ts";
import { holdersIn, type RegionFillDeps } from "./region-fill.ts";

const REPORT_TIMEOUT_MS = 2_000;

export type RunningCopy = { readonly region: Region; readonly progress: CopyProgress; readonly why: string };

/** Returns `undefined` unless a node of the region reports a transfer of one of the image's blobs. */
export async function runningCopyIn(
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
