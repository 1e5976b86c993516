/** Wording that `meridian traffic` and the console share. */
import type { TrafficCountsJson, TrafficJson } from "../api/traffic.ts";
import { spacedSize } from "../format.ts";

/** The share of served bytes that was already in the region. Rounded down, so that 100% means all of them. */
export function localShare({ servedBytes, localBytes }: TrafficCountsJson): string {
  return servedBytes === 0 ? "-" : `${Math.floor((100 * localBytes) / servedBytes)}%`;
}

export function trafficHeadline(total: TrafficJson["total"], size = spacedSize): string {
  const { servedBytes, savedBytes } = total;
  const served =
    servedBytes === 0
      ? "No layers were served."
      : `${localShare(total)} of the ${size(servedBytes)} served was already in the region.`;
  if (savedBytes === 0) return served;
  return savedBytes > 0
    ? `${served} Replication saved ${size(savedBytes)} between regions.`
    : `${served} Replication copied ${size(-savedBytes)} more between regions than it saved.`;
}
