/**
 * The state of one address: its next handshake and the timeout for it, when to reconnect, and the last reported
 * problem. `reachability.ts` decides whether the node that answers there belongs to the cluster.
 */

import { backoffMs } from "../../../shared/backoff.ts";
import type {
  Address,
  AddressView,
  Introduction,
  LinkState,
  ReachabilityEffect,
  ReachabilityProblem,
} from "./reachability-io.ts";

export const GREET_PERIOD_MS = 1_000;
export const RETRY_MS_MIN = 250;
export const RETRY_MS_MAX = 500;
/** A handshake includes opening a connection: three round trips with TLS. */
export const GREET_TIMEOUT_MS_MIN = 500;
export const GREET_TIMEOUT_MS_MAX = 2_000;
/**
 * Time between two new connections to an unreachable peer. One that was being opened when the link broke retries after
 * 1, 3 and 7 s; with a new one every two seconds, a healed link is used within one. A slow link needs the time to open
 * it.
 */
const REDIAL_PERIOD_MS = GREET_TIMEOUT_MS_MAX;
const UNREACHABLE_UNTIL_REDIAL_MS = 1_000;

export type Member<Said extends Introduction> = {
  readonly address: Address;
  /** Whether the operator's configuration names the address. */
  readonly isSeed: boolean;
  reachability: LinkState;
  sinceMs: number;
  /** The last handshake response. Only `AddressBook` changes it. */
  said: Said | undefined;
  roundTrips: number[];
  shortestMs: number | undefined;
  smoothedMs: number | undefined;
  handshakeNumber: number;
  /** Highest number of a handshake that was answered. Failures of handshakes up to this number are ignored. */
  answeredNumber: number;
  inFlight: number;
  failures: number;
  greetedAtMs: number;
  nextHandshakeMs: number;
  redialedAtMs: number;
  jitter: number;
  /** The last reported problem, so that a configuration error is logged once and not every second. */
  reported: string;
};

export function newMember<Said extends Introduction>(address: Address, isSeed: boolean, nowMs: number): Member<Said> {
  return {
    address,
    isSeed,
    reachability: "connecting",
    sinceMs: nowMs,
    said: undefined,
    roundTrips: [],
    shortestMs: undefined,
    smoothedMs: undefined,
    handshakeNumber: 0,
    answeredNumber: 0,
    inFlight: 0,
    failures: 0,
    greetedAtMs: Number.NEGATIVE_INFINITY,
    nextHandshakeMs: nowMs,
    redialedAtMs: Number.NEGATIVE_INFINITY,
    jitter: 0,
    reported: "",
  };
}

export function greet<Said extends Introduction>(
  member: Member<Said>,
  { nowMs, jitter }: { readonly nowMs: number; readonly jitter: number },
  rarity: number,
): readonly ReachabilityEffect[] {
  member.jitter = jitter;
  member.greetedAtMs = nowMs;
  member.nextHandshakeMs = nowMs + rarity * (RETRY_MS_MIN + jitter * (RETRY_MS_MAX - RETRY_MS_MIN));
  // A reachable peer has at most one handshake in flight.
  const isWaitedFor = member.reachability === "reachable" && member.inFlight > 0;
  if (isWaitedFor) return [];
  member.handshakeNumber += 1;
  member.inFlight += 1;
  const { address, handshakeNumber } = member;
  return [{ kind: "greet", address, handshakeNumber, timeoutMs: timeoutOf(member) }];
}

/**
 * Returns the timeout of a handshake. It doubles with each failure, so that a link that has become slow stays usable.
 */
function timeoutOf<Said extends Introduction>({ smoothedMs, failures }: Member<Said>): number {
  if (smoothedMs === undefined) return GREET_TIMEOUT_MS_MAX;
  const firstMs = Math.max(GREET_TIMEOUT_MS_MIN, 4 * smoothedMs);
  return backoffMs({ firstMs, maxMs: GREET_TIMEOUT_MS_MAX }, failures + 1);
}

export function redialWhenDue<Said extends Introduction>(
  member: Member<Said>,
  nowMs: number,
): readonly ReachabilityEffect[] {
  const isDue =
    nowMs - member.sinceMs >= UNREACHABLE_UNTIL_REDIAL_MS && nowMs - member.redialedAtMs >= REDIAL_PERIOD_MS;
  if (!isDue) return [];
  member.redialedAtMs = nowMs;
  member.nextHandshakeMs = nowMs;
  return [{ kind: "redial", address: member.address }];
}

export function lose<Said extends Introduction>(member: Member<Said>, nowMs: number): readonly ReachabilityEffect[] {
  const { address, reachability } = member;
  if (reachability === "unreachable") return [];
  member.reachability = "unreachable";
  member.sinceMs = nowMs;
  return [{ kind: "changed", address }];
}

export function reportOnce<Said extends Introduction>(
  member: Member<Said>,
  trouble: ReachabilityProblem,
  said: Said,
): readonly ReachabilityEffect[] {
  const news = `${trouble} ${said.node} ${said.origin} ${said.boot}`;
  if (member.reported === news) return [];
  member.reported = news;
  return [{ kind: "report", trouble, address: member.address, said }];
}

export function viewOf<Said extends Introduction>(member: Member<Said>): AddressView<Said> {
  return {
    address: member.address,
    reachability: member.reachability,
    sinceMs: member.sinceMs,
    said: member.said,
    roundTripMs: member.shortestMs,
    smoothedRoundTripMs: member.smoothedMs,
  };
}
