/**
 * The state of one address: its next handshake and the timeout for it, when to reconnect, and the last reported
 * problem. `reachability.ts` decides whether the node that answers there belongs to the cluster.
 */

import { backoffMs } from "../../../shared/backoff.ts";
import type {
  Address,
  AddressView,
  HandshakeInfo,
  LinkState,
  ReachabilityEffect,
  ReachabilityProblem,
} from "./reachability-io.ts";

export const HANDSHAKE_PERIOD_MS = 1_000;
export const RETRY_MS_MIN = 250;
export const RETRY_MS_MAX = 500;
/** A handshake includes opening a connection: three round trips with TLS. */
export const HANDSHAKE_TIMEOUT_MS_MIN = 500;
export const HANDSHAKE_TIMEOUT_MS_MAX = 2_000;
/**
 * Interval between reconnects to an unreachable peer. TCP retransmits a SYN after 1, 3 and 7 s, so redialing every 2 s
 * detects a healed link within 1 s. A shorter interval would not let a slow link finish connecting.
 */
const REDIAL_PERIOD_MS = HANDSHAKE_TIMEOUT_MS_MAX;
const UNREACHABLE_UNTIL_REDIAL_MS = 1_000;
/** On a congested link, timeouts are this many times the latest round trip, up to a maximum. */
const TIMEOUT_ROUND_TRIPS = 2.5;
const CONGESTED_TIMEOUT_MS_MAX = 10_000;

export type AddressState<Info extends HandshakeInfo> = {
  readonly address: Address;
  /** Whether the operator's configuration names the address. */
  readonly isSeed: boolean;
  reachability: LinkState;
  sinceMs: number;
  /** The last handshake response. Only `AddressBook` changes it. */
  info: Info | undefined;
  roundTrips: number[];
  shortestMs: number | undefined;
  smoothedMs: number | undefined;
  /** The latest round trip; 0 while unreachable. */
  latestMs: number;
  handshakeNumber: number;
  /** Highest number of a handshake that was answered. */
  answeredNumber: number;
  /** Failures of handshakes up to this number are ignored. */
  outdatedNumber: number;
  inFlight: number;
  failures: number;
  lastHandshakeMs: number;
  nextHandshakeMs: number;
  redialedAtMs: number;
  jitter: number;
  /** The last reported problem, so that a configuration error is logged once and not every second. */
  reported: string;
};

export function newAddressState<Info extends HandshakeInfo>(
  address: Address,
  isSeed: boolean,
  nowMs: number,
): AddressState<Info> {
  return {
    address,
    isSeed,
    reachability: "connecting",
    sinceMs: nowMs,
    info: undefined,
    roundTrips: [],
    shortestMs: undefined,
    smoothedMs: undefined,
    latestMs: 0,
    handshakeNumber: 0,
    answeredNumber: 0,
    outdatedNumber: 0,
    inFlight: 0,
    failures: 0,
    lastHandshakeMs: Number.NEGATIVE_INFINITY,
    nextHandshakeMs: nowMs,
    redialedAtMs: Number.NEGATIVE_INFINITY,
    jitter: 0,
    reported: "",
  };
}

export function startHandshake<Info extends HandshakeInfo>(
  member: AddressState<Info>,
  { nowMs, jitter }: { readonly nowMs: number; readonly jitter: number },
  periodFactor: number,
): readonly ReachabilityEffect[] {
  member.jitter = jitter;
  member.lastHandshakeMs = nowMs;
  member.nextHandshakeMs = nowMs + periodFactor * (RETRY_MS_MIN + jitter * (RETRY_MS_MAX - RETRY_MS_MIN));
  // A reachable peer has at most one handshake in flight.
  const isPending = member.reachability === "reachable" && member.inFlight > 0;
  if (isPending) return [];
  member.handshakeNumber += 1;
  member.inFlight += 1;
  const { address, handshakeNumber } = member;
  return [
    { kind: "handshake", address, handshakeNumber, timeoutMs: Math.max(timeoutOf(member), timeoutMsMinOf(member)) },
  ];
}

function timeoutMsMinOf<Info extends HandshakeInfo>({ latestMs }: AddressState<Info>): number {
  return Math.min(CONGESTED_TIMEOUT_MS_MAX, Math.ceil(TIMEOUT_ROUND_TRIPS * latestMs));
}

/**
 * Returns the timeout of a handshake. It doubles with each failure, so that a link that has become slow stays usable.
 */
function timeoutOf<Info extends HandshakeInfo>({ smoothedMs, failures }: AddressState<Info>): number {
  if (smoothedMs === undefined) return HANDSHAKE_TIMEOUT_MS_MAX;
  const firstMs = Math.max(HANDSHAKE_TIMEOUT_MS_MIN, 4 * smoothedMs);
  return backoffMs({ firstMs, maxMs: HANDSHAKE_TIMEOUT_MS_MAX }, failures + 1);
}

export function redialWhenDue<Info extends HandshakeInfo>(
  member: AddressState<Info>,
  nowMs: number,
): readonly ReachabilityEffect[] {
  const isDue =
    nowMs - member.sinceMs >= UNREACHABLE_UNTIL_REDIAL_MS && nowMs - member.redialedAtMs >= REDIAL_PERIOD_MS;
  if (!isDue) return [];
  member.redialedAtMs = nowMs;
  member.nextHandshakeMs = nowMs;
  return [{ kind: "redial", address: member.address }];
}

export function markUnreachable<Info extends HandshakeInfo>(
  member: AddressState<Info>,
  nowMs: number,
): readonly ReachabilityEffect[] {
  const { address, reachability } = member;
  if (reachability === "unreachable") return [];
  member.reachability = "unreachable";
  member.latestMs = 0;
  member.sinceMs = nowMs;
  return [{ kind: "changed", address }];
}

export function reportOnce<Info extends HandshakeInfo>(
  member: AddressState<Info>,
  trouble: ReachabilityProblem,
  info: Info,
): readonly ReachabilityEffect[] {
  const key = `${trouble} ${info.node} ${info.origin} ${info.boot}`;
  if (member.reported === key) return [];
  member.reported = key;
  return [{ kind: "report", trouble, address: member.address, info }];
}

export function viewOf<Info extends HandshakeInfo>(member: AddressState<Info>): AddressView<Info> {
  return {
    address: member.address,
    reachability: member.reachability,
    sinceMs: member.sinceMs,
    info: member.info,
    roundTripMs: member.shortestMs,
    smoothedRoundTripMs: member.smoothedMs,
    timeoutMsMin: timeoutMsMinOf(member),
  };
}
