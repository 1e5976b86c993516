/**
 * Checks the part of I19 that concerns writes: once all is healed and each node has had time to ask the others, a node
 * refuses writes exactly when its clock is wrong. The checker knows which clocks are wrong, because it knows the true
 * time. Once all clocks are corrected, no node's timestamps stay ahead.
 */

import type { Node } from "../../nodes/node.ts";
import { wallMsOf } from "../../shared/crdt/hlc.ts";
import { CLOCK_EARLIEST_MS, CLOCK_OFFSET_REFUSED_MS, HLC_AHEAD_MS_MAX } from "../../shared/limits.ts";
import type { NodeHost } from "../host/node-host.ts";

/** Accuracy with which nodes can compare their clocks: the latencies of the two directions may differ this much. */
const UNSURE_MS = 250;

type NodeHealth = { readonly health: () => Pick<ReturnType<Node["health"]>, "checks"> };
export type ClockHost = Pick<NodeHost, "name" | "clock" | "isGone"> & { readonly node: NodeHealth | undefined };

/** Describes each node that wrongly takes or refuses writes. Leaves out clocks near the limit. */
export function clocksMisjudged(hosts: readonly ClockHost[]): readonly string[] {
  return hosts.flatMap((host) => {
    const isHeld = host.node !== undefined && isHeldByClock(host.node);
    const isWrong = isClockWrong(host, hosts);
    if (host.node === undefined || isWrong === undefined || isWrong === isHeld) return [];
    const what = isWrong ? "is wrong, and it takes writes" : "is right, and it takes none";
    return [`the clock of ${host.name} ${what}`];
  });
}

/** Describes each node whose next write would be dated ahead of its clock. A minority cannot know the right time. */
export function timestampsAhead(hosts: readonly NodeHost[]): readonly string[] {
  if (2 * hosts.filter(({ node }) => node !== undefined).length <= hosts.length) return [];
  return hosts.flatMap(({ name, node, clock }) => {
    const aheadMs = node === undefined ? 0 : wallMsOf(node.writes.lastHlc) - clock.wallMs();
    return aheadMs > HLC_AHEAD_MS_MAX
      ? `the timestamps of ${name} stay ${aheadMs} ms ahead of its corrected clock`
      : [];
  });
}

export function isHeldByClock(node: NodeHealth): boolean {
  return node.health().checks.some(({ name, isPassing }) => name === "clock" && !isPassing);
}

/**
 * Healing leaves clocks wrong. Such a node cannot restore a deleted image that a tag needs, and collection rightly waits
 * for it. Returns whether there was one.
 */
export function correctClocks(hosts: readonly ClockHost[]): boolean {
  if (!hosts.some(({ node }) => node !== undefined && isHeldByClock(node))) return false;
  const latestMs = Math.max(...hosts.map(({ clock }) => clock.wallMs()));
  for (const { clock } of hosts) clock.shift(latestMs - clock.wallMs());
  return true;
}

/** `undefined` when either answer is acceptable: near the limit, or when it depends on which lost nodes count. */
function isClockWrong(host: ClockHost, hosts: readonly ClockHost[]): boolean | undefined {
  if (host.clock.wallMs() < CLOCK_EARLIEST_MS) return true;
  const verdicts = clocksCounted(hosts).map((counted) => {
    const aheadMs = Math.abs(medianOf(counted.map((otherMs) => host.clock.aheadMs() - otherMs)));
    if (counted.length < 3) return false;
    return Math.abs(aheadMs - CLOCK_OFFSET_REFUSED_MS) < UNSURE_MS ? undefined : aheadMs > CLOCK_OFFSET_REFUSED_MS;
  });
  return new Set(verdicts).size === 1 ? verdicts[0] : undefined;
}

/**
 * Lists the sets of clocks that a node may go by. It may never have compared its own with that of a node that is gone,
 * or done so before that was set.
 */
function clocksCounted(hosts: readonly ClockHost[]): readonly (readonly number[])[] {
  let sets: readonly (readonly number[])[] = [[]];
  for (const { clock, isGone } of hosts) {
    const former = isGone ? [[], ...clock.formerAheadMs.values().map((aheadMs) => [aheadMs])] : [];
    const choices = [...former, [clock.aheadMs()]];
    const all = sets.flatMap((set) =>
      choices.map((choice) => [...set, ...choice].toSorted((left, right) => left - right)),
    );
    sets = [...new Map(all.map((set) => [set.join(), set])).values()];
  }
  return sets;
}

/** The median; of an even number of values, the one of the middle two that is nearer to 0, as nodes compute it. */
function medianOf(values: readonly number[]): number {
  const sorted = values.toSorted((left, right) => left - right);
  const upper = sorted[sorted.length >> 1] ?? 0;
  const lower = sorted[(sorted.length - 1) >> 1] ?? 0;
  return Math.abs(lower) < Math.abs(upper) ? lower : upper;
}
