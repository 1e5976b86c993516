/**
 * Decides which addresses can be reached, which nodes answer there, and how far away they are.
 *
 * The problem is to notice a broken link soon, a healed one sooner, and neither too often. Two kinds of evidence come
 * in. A stream that breaks proves that the link was broken: the peer counts as unreachable from that moment, and gets a
 * handshake at once to learn whether the link still is. A handshake that is not answered in time may merely be late, so
 * only the second in a row counts. An unreachable peer is retried at least every `RETRY_MS_MAX`, without waiting for
 * the earlier handshake to time out, because one that was sent before the link healed may never be answered. That one
 * rule makes a healed link usable within a second. A late answer counts too, and the timeouts then follow its round
 * trip, so that a link with a long queue stays usable.
 *
 * The operator names some addresses, the seeds; the others are learned from the nodes that answer there. A learned
 * address is checked like a seed, and forgotten when its node is no longer a member or has moved. The more addresses
 * there are, the more rarely each is checked, so that a node's handshakes do not grow with the cluster.
 *
 * A seed may lead to several nodes, so it serves only to find them: once a node has answered at the address that it
 * advertises, no work goes through the seed. Until then it does, because a first node may advertise only loopback.
 *
 * The result is *reachability*: this node's own view of a link, which drives routing and the choice of sources. It says
 * nothing about who is alive; nobody is ever declared dead here.
 *
 * A node may find itself in its list, because operators give every node the same one. If an answer shows this node's
 * own origin and boot, the address is left to `seed-discovery.ts`. If it shows the same origin with another boot, the
 * data directory was copied. Both copies would give different ops the same numbers, which nothing later can repair, so
 * this node must stop writing. Two copies whose addresses are no seeds would never contact each other, so a peer that
 * refuses one reports the other's address. That may be the address from before a move, so only an answer from there
 * counts.
 *
 * If two nodes had one name, the others would follow only one of them, and pushes to the other would not replicate. A
 * name belongs to the node that answered to it first, also after its restarts. A second node gets it only when the
 * first has been away for long. A node that has moved looks like a second one until its old address falls silent. So
 * does a copy of its data directory, but then the old address goes on answering. A *twin* has the same name and
 * advertises the same address, as after a configuration was copied. To the others it looks like a node that has lost
 * its disk, so the twin that the address does not lead to must detect this itself.
 *
 * Source: SWIM (Das et al., 2002) for the second chance; consul's serf for the conflict of names.
 */
import { unreachable } from "../../../shared/invariant.ts";
import type { Machine } from "../machine.ts";
import { AddressBook } from "./address-book.ts";
import {
  type AddressState,
  HANDSHAKE_PERIOD_MS,
  HANDSHAKE_TIMEOUT_MS_MAX,
  markUnreachable,
  newAddressState,
  redialWhenDue,
  reportOnce,
  startHandshake,
  viewOf,
} from "./address-state.ts";
import type {
  Address,
  AddressView,
  HandshakeInfo,
  ReachabilityEffect,
  ReachabilityInput,
  ReachabilityProblem,
} from "./reachability-io.ts";

/** Minimum time between handshakes, or a one-way partition would cause them without end. */
const HANDSHAKE_GAP_MS_MIN = 100;
const FAILURES_UNTIL_UNREACHABLE = 2;
/** Retry delay for a node that was refused: its cluster and version rarely change. */
const REFUSED_PERIOD_MS = 5_000;
/** Number of addresses above which the handshake period grows. */
const FULL_RATE_ADDRESSES_MAX = 12;
const ROUND_TRIPS_KEPT = 20;
/** Weight of a new sample. Source: RFC 6298, alpha. */
const SMOOTHING = 1 / 8;
/** How long a name is kept for a node that is out of reach when a second node comes with the same name. */
export const NAME_LEASE_MS = 5 * 60_000;
/** Maximum time for which a message from this node's previous boot (an "echo") can be in flight. */
const ECHO_MS_MAX = 5_000;

/** The claim of a second node, at another address, to the name of one that was reachable. */
type NameConflict<Info> = {
  readonly holder: Info;
  /** The address of the name's current holder. */
  readonly address: Address;
  /** Number of the last handshake that was sent there when the second node appeared. */
  readonly handshakeNumber: number;
  /** Whether the name's holder has answered a later handshake, so the second node is a duplicate, not a move. */
  readonly isConfirmed: boolean;
  /** When the second node last appeared while the holder was reachable. */
  readonly seenMs: number;
};

export class Reachability<Info extends HandshakeInfo> implements Machine<ReachabilityInput<Info>, ReachabilityEffect> {
  #self: HandshakeInfo;
  readonly #members = new AddressBook<Info>();
  /** Addresses at which this node has found itself. */
  readonly #ownAddresses: Set<Address>;
  /** Keyed by the second node's name and address: if it is a copy, a third claimant may still be a move. */
  readonly #conflicts = new Map<string, NameConflict<Info>>();
  /** Addresses of the cluster's members. */
  #known: ReadonlySet<Address> = new Set();
  /** When a twin last answered at this node's address, unless this node has answered there since. */
  #twinSeenMs = Number.NEGATIVE_INFINITY;
  #wakeAtMs: number | undefined;
  #echoFirstMs: number | undefined;
  #lastSeekMs = Number.NEGATIVE_INFINITY;

  constructor(self: HandshakeInfo, join: readonly Address[], nowMs: number) {
    this.#self = self;
    for (const address of join) this.#members.add(newAddressState(address, true, nowMs));
    this.#ownAddresses = new Set([self.advertise.peer]);
  }

  /** Returns the addresses in insertion order, except this node's own and those that a node has moved away from. */
  members(): readonly AddressView<Info>[] {
    const listed = this.#members.all().filter((member) => !this.#isOldAddress(member) && !this.#isSuperseded(member));
    const viaSeed = new Set(
      listed.flatMap(({ isSeed, reachability, info }) =>
        isSeed && reachability === "reachable" ? [info?.advertise.peer] : [],
      ),
    );
    return listed
      .filter(({ isSeed, info, address }) => isSeed || info !== undefined || !viaSeed.has(address))
      .map((member) => viewOf(member));
  }

  /** Returns every address at which the node called `node` has answered. */
  membersNamed(node: string): readonly AddressView<Info>[] {
    return this.#members
      .withName(node)
      .filter((member) => !this.#isSuperseded(member))
      .map((member) => viewOf(member));
  }

  memberAt(address: Address): AddressView<Info> | undefined {
    const member = this.#members.at(address);
    return member === undefined ? undefined : viewOf(member);
  }

  /**
   * Returns the other node that owns the name in `info`, or `undefined` if there is no conflict. `where` is the address
   * at which `info` just answered. An older entry for it is ignored, because a DNS name or proxy follows a moved node.
   */
  holderOfName(info: Info, nowMs: number, where?: Address): Info | undefined {
    const { node } = info;
    const claim = `${node} ${info.advertise.peer}`;
    for (const [key, { seenMs }] of this.#conflicts) if (nowMs - seenMs >= NAME_LEASE_MS) this.#conflicts.delete(key);
    const conflict = this.#conflicts.get(claim);
    const present = this.#members
      .withName(node)
      .filter((one) => one.reachability === "reachable")
      .find((one) => one.address !== where || (one.info !== undefined && isSameAddress(one.info, info)));
    const holder = present?.info ?? (conflict?.isConfirmed === true ? conflict.holder : undefined);
    if (holder === undefined) this.#conflicts.delete(claim);
    if (holder === undefined || isSameAddress(holder, info)) return undefined;

    if (present !== undefined) {
      const { address, answeredNumber } = present;
      const { handshakeNumber } = conflict?.address === address ? conflict : present;
      const isConfirmed = conflict?.isConfirmed === true || answeredNumber > handshakeNumber;
      this.#conflicts.set(claim, { holder, address, handshakeNumber, isConfirmed, seenMs: nowMs });
    }
    return holder;
  }

  /** Reports whether this node's address leads to a twin, so that pushes to this node would not replicate. */
  hasTwin(nowMs: number): boolean {
    return nowMs - this.#twinSeenMs < NAME_LEASE_MS;
  }

  step(input: ReachabilityInput<Info>): readonly ReachabilityEffect[] {
    const effects = this.#handle(input);
    let wakeAtMs = Number.POSITIVE_INFINITY;
    for (const { nextHandshakeMs } of this.#members.all()) wakeAtMs = Math.min(wakeAtMs, nextHandshakeMs);
    if (wakeAtMs === this.#wakeAtMs || !Number.isFinite(wakeAtMs)) return effects;
    this.#wakeAtMs = wakeAtMs;
    return [...effects, { kind: "wake", atMs: wakeAtMs }];
  }

  #handle(input: ReachabilityInput<Info>): readonly ReachabilityEffect[] {
    switch (input.kind) {
      case "woke":
        this.#wakeAtMs = undefined;
        return [
          ...this.#members
            .all()
            .filter(({ nextHandshakeMs }) => nextHandshakeMs <= input.nowMs)
            .flatMap((member) => startHandshake(member, input, this.#periodFactor())),
          ...(this.hasTwin(input.nowMs) ? this.#seekTwin(input.nowMs) : []),
        ];
      case "answered":
        return this.#onAnswered(input);
      case "failed":
        return this.#onFailed(input);
      case "broken":
        return this.#onBroken(input);
      case "known":
        this.#known = new Set(input.addresses);
        return this.#dialKnown(input.nowMs);
      case "heard":
        return this.#onIncomingCall(input);
      case "warned":
        return this.#seekCopy(input.address, input.nowMs);
      case "name-conflict":
        return this.#seekTwin(input.nowMs);
      case "found":
        this.#noteTwin(input);
        return this.#fenceIfCopy(input.info);
      case "renamed":
        this.#self = input.self;
        return [];
      default:
        return unreachable(input);
    }
  }

  #onAnswered(input: ReachabilityInput<Info> & { readonly kind: "answered" }): readonly ReachabilityEffect[] {
    const { address, info, nowMs } = input;
    const member = this.#members.at(address);
    if (member === undefined) return [];
    const { isLate = false } = input;
    if (!isLate) member.inFlight -= 1;
    if (input.handshakeNumber < member.answeredNumber) return [];
    member.answeredNumber = input.handshakeNumber;
    // A late answer shows that the handshakes sent since have too short a timeout.
    member.outdatedNumber = Math.max(member.outdatedNumber, isLate ? member.handshakeNumber : input.handshakeNumber);

    if (isSameProcess(info, this.#self)) {
      this.#ownAddresses.add(address);
      this.#members.remove(member);
      const reports = member.isSeed ? [] : reportOnce(member, "own-address", info);
      return [...reports, { kind: "drop", address }];
    }
    this.#noteTwin(input);
    const trouble =
      this.#findProblem(info) ?? (this.holderOfName(info, nowMs, address) === undefined ? undefined : "name-taken");
    if (trouble !== undefined) {
      const isFatal = trouble === "own-origin-elsewhere";
      const reports = isFatal ? [{ kind: "fence" as const, trouble, info }] : reportOnce(member, trouble, info);
      member.nextHandshakeMs = nowMs + REFUSED_PERIOD_MS;
      return [...reports, ...markUnreachable(member, nowMs)];
    }
    return this.#markReachable(member, input);
  }

  #markReachable(
    member: AddressState<Info>,
    { info, roundTripMs, isLate = false, nowMs }: ReachabilityInput<Info> & { readonly kind: "answered" },
  ): readonly ReachabilityEffect[] {
    const { address, info: before, reachability } = member;
    const isSameNode = before !== undefined && before.node === info.node && before.origin === info.origin;
    const hasMoved = before !== undefined && before.node !== info.node && !this.#isSuperseded(member);
    const reports = hasMoved ? reportOnce(member, "moved", info) : [];
    if (reports.length === 0) member.reported = "";

    if (!isSameNode) member.roundTrips = [];
    member.latestMs = roundTripMs;
    // A late answer may have waited out a pause. So it stays out of the means, and the link is measured again at once.
    if (!isLate || !isSameNode) addRoundTrip(member, roundTripMs);
    this.#members.identify(member, info);
    member.failures = 0;
    const periodMs = isLate ? 0 : HANDSHAKE_PERIOD_MS * this.#periodFactor();
    member.nextHandshakeMs = nowMs + periodMs * (1 - member.jitter / 4);

    if (reachability === "reachable" && isSameNode && before.boot === info.boot) return reports;
    if (reachability !== "reachable") {
      member.reachability = "reachable";
      member.sinceMs = nowMs;
    }
    return [...reports, { kind: "changed", address }];
  }

  #onFailed({
    address,
    handshakeNumber,
    nowMs,
  }: ReachabilityInput<Info> & { readonly kind: "failed" }): readonly ReachabilityEffect[] {
    const member = this.#members.at(address);
    if (member === undefined) return [];
    member.inFlight -= 1;
    if (handshakeNumber <= member.outdatedNumber) return [];

    member.failures += 1;
    if (member.reachability === "reachable" && member.failures < FAILURES_UNTIL_UNREACHABLE) {
      member.nextHandshakeMs = nowMs;
      return [];
    }
    return [...markUnreachable(member, nowMs), ...redialWhenDue(member, nowMs)];
  }

  #onBroken({ address, nowMs }: ReachabilityInput<Info> & { readonly kind: "broken" }): readonly ReachabilityEffect[] {
    const member = this.#members.at(address);
    if (member?.reachability !== "reachable") return [];
    member.nextHandshakeMs = Math.max(nowMs, member.lastHandshakeMs + HANDSHAKE_GAP_MS_MIN);
    return markUnreachable(member, nowMs);
  }

  #dialKnown(nowMs: number): readonly ReachabilityEffect[] {
    const wanted = this.#known.difference(this.#ownAddresses);
    const dropped = this.#members.all().filter(({ address, isSeed }) => !isSeed && !wanted.has(address));
    for (const member of dropped) this.#members.remove(member);
    const added = [...wanted].filter((address) => this.#members.at(address) === undefined);
    for (const address of added) this.#members.add(newAddressState(address, false, nowMs));
    return [
      ...dropped.map(({ address }) => ({ kind: "drop" as const, address })),
      ...added.map((address) => ({ kind: "dial" as const, address })),
    ];
  }

  /** Reports whether this is a seed whose node has also answered at its own address. */
  #isSuperseded({ address, info }: AddressState<Info>): boolean {
    if (info === undefined || this.#known.has(address)) return false;
    return this.#members
      .withName(info.node)
      .some((other) => this.#known.has(other.address) && other.info?.advertise.peer === info.advertise.peer);
  }

  /** Reports whether the node that answered at this address was reached later at another. */
  #isOldAddress(member: AddressState<Info>): boolean {
    if (member.info === undefined || member.reachability === "reachable") return false;
    return this.#members
      .withName(member.info.node)
      .some((other) => lastReachableMs(other) > member.sinceMs && !this.#isSuperseded(other));
  }

  /** Returns the factor by which the handshake period is longer than in a small cluster. */
  #periodFactor(): number {
    return Math.max(1, this.#members.size / FULL_RATE_ADDRESSES_MAX);
  }

  #onIncomingCall({
    info,
    nowMs,
  }: ReachabilityInput<Info> & { readonly kind: "heard" }): readonly ReachabilityEffect[] {
    if (info.origin === this.#self.origin) return this.#onCallFromOwnOrigin(info, nowMs);
    const member =
      this.#members.withName(info.node).find((one) => one.info?.origin === info.origin && !this.#isSuperseded(one)) ??
      this.#members.at(info.advertise.peer);
    if (member === undefined || member.reachability === "reachable") return [];
    member.nextHandshakeMs = Math.min(
      member.nextHandshakeMs,
      Math.max(nowMs, member.lastHandshakeMs + HANDSHAKE_GAP_MS_MIN),
    );
    return [];
  }

  /**
   * Handles a call under this node's own origin. It may come late from this node's previous start, but if such calls
   * continue, or the caller answers at its address, they come from a copy.
   */
  #onCallFromOwnOrigin(info: Info, nowMs: number): readonly ReachabilityEffect[] {
    if (isSameProcess(info, this.#self)) return [];
    this.#echoFirstMs ??= nowMs;
    const isEcho = info.boot < this.#self.boot && nowMs - this.#echoFirstMs < ECHO_MS_MAX;
    return isEcho ? this.#seekCopy(info.advertise.peer, nowMs) : this.#fenceIfCopy(info);
  }

  #seekCopy(address: Address, nowMs: number): readonly ReachabilityEffect[] {
    return this.#ownAddresses.has(address) ? [] : this.#seek(address, nowMs);
  }

  #seekTwin(nowMs: number): readonly ReachabilityEffect[] {
    return this.#seek(this.#self.advertise.peer, nowMs);
  }

  #seek(address: Address, nowMs: number): readonly ReachabilityEffect[] {
    if (nowMs - this.#lastSeekMs < HANDSHAKE_PERIOD_MS) return [];
    this.#lastSeekMs = nowMs;
    return [{ kind: "seek", address, timeoutMs: HANDSHAKE_TIMEOUT_MS_MAX }];
  }

  /** Records which node answered at this node's own address. A twin at another address must detect that itself. */
  #noteTwin({ address, info, nowMs }: ReachabilityInput<Info> & { readonly kind: "answered" | "found" }): void {
    if (address !== this.#self.advertise.peer || info.node !== this.#self.node) return;
    this.#twinSeenMs = info.nonce === this.#self.nonce ? Number.NEGATIVE_INFINITY : nowMs;
  }

  /** Fences this node if `info` comes from a running copy of its data directory. */
  #fenceIfCopy(info: Info): readonly ReachabilityEffect[] {
    const isCopy = info.origin === this.#self.origin && !isSameProcess(info, this.#self);
    return isCopy ? [{ kind: "fence", trouble: "own-origin-elsewhere", info }] : [];
  }

  #findProblem(info: Info): ReachabilityProblem | undefined {
    if (info.cluster !== this.#self.cluster) return "other-cluster";
    const common = Math.min(info.protocol.max, this.#self.protocol.max);
    if (common < info.protocol.min || common < this.#self.protocol.min) return "other-protocol";
    if (info.origin === this.#self.origin) return "own-origin-elsewhere";
    return info.node === this.#self.node ? "same-name" : undefined;
  }
}

function addRoundTrip<Info extends HandshakeInfo>(member: AddressState<Info>, roundTripMs: number): void {
  const meanMs = member.roundTrips.length === 0 ? roundTripMs : (member.smoothedMs ?? roundTripMs);
  member.smoothedMs = meanMs + SMOOTHING * (roundTripMs - meanMs);
  member.roundTrips = [...member.roundTrips, roundTripMs].slice(-ROUND_TRIPS_KEPT);
  member.shortestMs = Math.min(...member.roundTrips);
}

/** Returns until when the node that has answered at the address was reachable there; infinite while it still is. */
function lastReachableMs({ reachability, sinceMs }: AddressState<HandshakeInfo>): number {
  return reachability === "reachable" ? Number.POSITIVE_INFINITY : sinceMs;
}

/** Reports whether both are one node, which may have lost its disk (same address) or moved (same origin). */
export function isOneNode(left: HandshakeInfo, right: HandshakeInfo): boolean {
  return left.origin === right.origin || isSameAddress(left, right);
}

function isSameAddress(left: HandshakeInfo, right: HandshakeInfo): boolean {
  return left.advertise.peer === right.advertise.peer;
}

function isSameProcess(left: HandshakeInfo, right: HandshakeInfo): boolean {
  return (
    left.origin === right.origin &&
    left.boot === right.boot &&
    left.nonce === right.nonce &&
    left.node === right.node &&
    left.advertise.peer === right.advertise.peer
  );
}
