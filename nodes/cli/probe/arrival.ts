/** Waits until an image has replicated as far as the policy requires. It only polls, so it triggers no copy. */
import { setTimeout as sleep } from "node:timers/promises";
import { REPLICATION_API, type ReplicationJson } from "../../../shared/api/replication.ts";
import { formatDuration } from "../../../shared/format.ts";
import type { ManagementClient } from "../remote/management-client.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";

const POLL_PERIOD_MS = 200;

type RegionState = ReplicationJson["regions"][number];

/** Returns a summary per region. @throws {CliError} that names the regions without the image after `waitMs`. */
export async function awaitArrival(
  client: ManagementClient,
  { image, waitMs }: { readonly image: string; readonly waitMs: number },
  signal: AbortSignal,
): Promise<string> {
  const endMs = performance.now() + waitMs;
  while (true) {
    const { regions, unheard } = await client.request(REPLICATION_API.status, { query: { image } }, signal);
    const pendingRegions = [
      ...regions.filter((one) => !hasArrived(one)).map(({ region, level, why }) => `${region} (${why ?? level})`),
      ...unheard.map((address) => `the region of ${address} (it has never answered)`),
    ];
    if (pendingRegions.length === 0) return regions.map(summaryOf).toSorted().join(", ");
    if (performance.now() >= endMs) {
      throw new CliError({
        exitCode: EXIT.partial,
        what: `after ${formatDuration(waitMs)} the image has not arrived in ${pendingRegions.join(", ")}`,
        hint: "meridian status and meridian lag show the nodes and their links; --wait gives it longer",
      });
    }
    await sleep(POLL_PERIOD_MS, undefined, { signal });
  }
}

function hasArrived({ mode, target, level }: RegionState): boolean {
  return mode === "never" || level === "resident" || (level === "pullable" && target !== true);
}

function summaryOf({ region, mode, level }: RegionState): string {
  if (mode === "never") return `${region} never (by the policy)`;
  return level === "resident" ? `${region} resident` : `${region} pullable (copies at the first pull)`;
}
