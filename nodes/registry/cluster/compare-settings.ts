import type { SettingsDifferenceJson } from "../../../shared/api/cluster.ts";
import type { NeighbourJson } from "../../../shared/api/invitations.ts";
import { isInCluster } from "../../../shared/cluster/member.ts";
import { settingsDifferences } from "../../../shared/config/region-settings.ts";
import type { MemberDescription } from "./describe-members.ts";

/** Returns the differences within each region. Every node that reaches all members gives the same result. */
export function compareSettings(
  members: readonly MemberDescription[],
  isIgnored: (key: string) => boolean,
): SettingsDifferenceJson[] {
  const regions = new Set(members.flatMap(({ region }) => region ?? []));
  return [...regions].toSorted().flatMap((region) => settingsDifferences(settingsIn(region, members, isIgnored)));
}

/** Returns each member of `region` once, by name. The result holds fingerprints, so only a member may see it. */
export function settingsIn(
  region: string,
  members: readonly MemberDescription[],
  isIgnored: (key: string) => boolean,
): readonly NeighbourJson[] {
  const byName = new Map<string, NeighbourJson>();
  for (const { node, region: own, status, report } of members) {
    if (node === undefined || own !== region || (status !== undefined && !isInCluster(status))) continue;
    const settings = Object.entries(report?.settings ?? {}).filter(([key]) => !isIgnored(key));
    byName.set(node, report === undefined ? { node } : { node, settings: Object.fromEntries(settings) });
  }
  return [...byName.values()].toSorted((left, right) => (left.node < right.node ? -1 : 1));
}
