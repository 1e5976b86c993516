/**
 * Parameters of the failure detector: how long a suspect may take to refute, how often an update is retransmitted, and
 * how much a slow node extends its own timeouts.
 *
 * A suspicion begins with a long timeout, and each further accuser shortens it: one accuser may have a bad link, but
 * not three. The shortest timeout is `4 · log10(n)` probe periods, in which a rumour reaches the suspect and its
 * refutation comes back with much to spare; the longest is six times that. A node that misses answers, has to refute,
 * or wakes late counts that against itself and waits longer before it accuses (Lifeguard's local health). Unlike
 * hashicorp's memberlist, which stretches the period alone, this stretches the timeout with it, as the paper does: a
 * slow node is slow to read answers.
 *
 * A timeout can tell a paused process from a dead one only when it is longer than any pause. The host can tell them
 * apart sooner: the kernel of a stopped, starved or garbage-collecting process still accepts connections, that of a
 * dead process refuses them, and a host without power does not respond. So a node opens a TCP connection to the host of
 * a suspect. If it accepts the connection, the suspect has `STALL_MS`, whatever the size of the cluster. A host that
 * is itself paused does not respond, and gets the normal timeout. A proxy that accepts every connection delays failure
 * detection, but never prevents it.
 *
 * The alternative, phi accrual, adapts to jitter, but it judges alone, without a second opinion, and has no history
 * after one long pause. Sources: Das, Gupta, Motivala, "SWIM" (DSN 2002); Dadgar, Phillips, Currey, "Lifeguard" (2017).
 */

export const PROBE_PERIOD_MS = 2_000;
export const INDIRECT_PROBES = 3;
export const GOSSIP_PERIOD_MS = 200;
export const GOSSIP_PEERS = 3;
export const GOSSIP_TO_THE_DEAD_MS = 60_000;
const COMPARE_PERIOD_MS = 30_000;
const PROBE_TIMEOUT_MS_MIN = 200;
const PROBE_TIMEOUT_MS_MAX = 1_200;
const SUSPICION_PERIODS = 4;
const SUSPICION_MAX_FACTOR = 6;
/** Timeout for a suspect whose host is up: it may pause for 16 s, and its refutation must then reach every node. */
export const STALL_MS = 24_000;
/** Interval of TCP probes. Most suspicions are refuted before the first, and one successful probe is enough. */
export const TCP_PROBE_PERIOD_MS = 1_000;
/** Number of accusers besides the first at which the timeout is shortest. */
export const CONFIRMATIONS = SUSPICION_PERIODS - 2;
const RETRANSMIT_FACTOR = 4;
/** Cluster size above which nodes compare their member lists less often. */
const COMPARE_SCALE_THRESHOLD = 32;
export const HEALTH_MAX = 8;

/** Returns the direct probe timeout for a smoothed RTT, or the maximum if the RTT is unknown. */
export function probeTimeoutMs(smoothedRoundTripMs: number | undefined): number {
  if (smoothedRoundTripMs === undefined) return PROBE_TIMEOUT_MS_MAX;
  return Math.min(PROBE_TIMEOUT_MS_MAX, Math.max(PROBE_TIMEOUT_MS_MIN, 3 * smoothedRoundTripMs + 20));
}

/**
 * Returns the suspicion timeout, counted from the first accusation, for the given numbers of members and accusers.
 */
export function suspicionMs(members: number, accusers: number): number {
  const shortest = SUSPICION_PERIODS * Math.max(1, Math.log10(members)) * PROBE_PERIOD_MS;
  // There are too few others to confirm the suspicion, so nobody waits for them.
  if (members - 2 < CONFIRMATIONS) return shortest;
  const longest = shortest * SUSPICION_MAX_FACTOR;
  const progress = Math.log(accusers) / Math.log(CONFIRMATIONS + 1);
  return Math.max(shortest, longest - (longest - shortest) * progress);
}

/** Returns how many times a membership update is retransmitted. */
export function transmissionsOf(members: number): number {
  return RETRANSMIT_FACTOR * Math.ceil(Math.log10(members + 1));
}

export function comparePeriodMs(members: number): number {
  if (members <= COMPARE_SCALE_THRESHOLD) return COMPARE_PERIOD_MS;
  return COMPARE_PERIOD_MS * (Math.ceil(Math.log2(members) - Math.log2(COMPARE_SCALE_THRESHOLD)) + 1);
}

/** Lifeguard's local health score, from 0 (healthy) to 8. At 8, this node's timeouts are nine times as long. */
export class LocalHealth {
  #score = 0;

  get score(): number {
    return this.#score;
  }

  adjust(change: number): void {
    this.#score = Math.min(HEALTH_MAX, Math.max(0, this.#score + change));
  }

  scale(durationMs: number): number {
    return durationMs * (this.#score + 1);
  }
}
