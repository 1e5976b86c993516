/**
 * Decides which addresses can be reached, which nodes answer there, and how far away they are.
 *
 * The problem is to notice a broken link soon, a healed one sooner, and neither too often. Two kinds of evidence come
 * in. A stream that breaks proves that the link was broken: the peer counts as unreachable from that moment, and gets a
 * handshake at once to learn whether the link still is. A handshake that is not answered in time may merely be late, so
 * only the second in a row counts. An unreachable peer is retried at least every `RETRY_MS_MAX`, without waiting for
 * the earlier handshake to time out, because one that was sent before the link healed may never be answered. That one
 * rule makes a healed link usable within a second.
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
 * own origin and start, the address is left to `seed-discovery.ts`. If it shows another start of the own origin, the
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
  GREET_PERIOD_MS,
  GREET_TIMEOUT_MS_MAX,
  greet,
  lose,
  type Member,
  newMember,
  redialWhenDue,
  reportOnce,
  viewOf,
} from "./address-state.ts";
import type {
  Address,
  AddressView,
  Introduction,
  ReachabilityEffect,
  ReachabilityInput,
  ReachabilityProblem,
} from "./reachability-io.ts";

/** Minimum time between handshakes, or a one-way partition would cause them without end. */
const HEARD_PAUSE_MS = 100;
const FAILURES_UNTIL_UNREACHABLE = 2;
/** Retry delay for a node that was refused: its cluster and version rarely change. */
const REFUSED_PERIOD_MS = 5_000;
/** Number of addresses above which the handshake period grows. */
const GREETED_OFTEN = 12;
const ROUND_TRIPS_KEPT = 20;
/** Weight of a new sample. Source: RFC 6298, alpha. */
const SMOOTHING = 1 / 8;
/** How long a name is kept for a node that is out of reach when a second node comes with the same name. */
export const NAME_KEPT_MS = 5 * 60_000;
/** Maximum time for which a message from this node's previous start can be in flight. */
const ECHO_MS_MAX = 5_000;

/** The claim of a second node, at another address, to the name of one that was reachable. */
type Contest<Said> = {
  readonly holder: Said;
  /** The address of the name's current holder. */
  readonly address: Address;
  /** Number of the last handshake that was sent there when the second node appeared. */
  readonly handshakeNumber: number;
  /**
   * Whether the holder has answered a later handshake. Then it has not moved, and the second is another node or a copy.
   */
  readonly areTwo: boolean;
  /** When the second node last appeared while the holder was reachable. */
  readonly seenMs: number;
};

export class Reachability<Said extends Introduction> implements Machine<ReachabilityInput<Said>, ReachabilityEffect> {
  #self: Introduction;
  readonly #members = new AddressBook<Said>();
  /** Addresses at which this node has found itself. */
  readonly #own: Set<Address>;
  /** Keyed by the second node's name and address: if it is a copy, a third claimant may still be a move. */
  readonly #contested = new Map<string, Contest<Said>>();
  /** Addresses of the cluster's members. */
  #known: ReadonlySet<Address> = new Set();
  /** When a twin last answered at this node's address, unless this node has answered there since. */
  #twinSeenMs = Number.NEGATIVE_INFINITY;
  #wakeAtMs: number | undefined;
  #echoFirstMs: number | undefined;
  #soughtAtMs = Number.NEGATIVE_INFINITY;

  constructor(self: Introduction, join: readonly Address[], nowMs: number) {
    this.#self = self;
    for (const address of join) this.#members.add(newMember(address, true, nowMs));
    this.#own = new Set([self.advertise.peer]);
  }

  /**
   * Returns the addresses in the order of the list, without this node's own and those that a node has moved away from.
   */
  members(): readonly AddressView<Said>[] {
    const listed = this.#members.all().filter((member) => !this.#isFormer(member) && !this.#isSuperseded(member));
    const viaSeed = new Set(
      listed.flatMap(({ isSeed, reachability, said }) =>
        isSeed && reachability === "reachable" ? [said?.advertise.peer] : [],
      ),
    );
    return listed
      .filter(({ isSeed, said, address }) => isSeed || said !== undefined || !viaSeed.has(address))
      .map((member) => viewOf(member));
  }

  /** Returns every address at which the node called `node` has answered. */
  membersCalled(node: string): readonly AddressView<Said>[] {
    return this.#members
      .called(node)
      .filter((member) => !this.#isSuperseded(member))
      .map((member) => viewOf(member));
  }

  memberAt(address: Address): AddressView<Said> | undefined {
    const member = this.#members.at(address);
    return member === undefined ? undefined : viewOf(member);
  }

  /**
   * Returns the other node that owns the name in `info`; `undefined` when the name is free for it. `where` is the
   * address at which it has just answered: no other node lives there, because a stable name or a proxy leads to one
   * that has moved.
   */
  holderOfName(said: Said, nowMs: number, where?: Address): Said | undefined {
    const { node } = said;
    const claim = `${node} ${said.advertise.peer}`;
    for (const [key, { seenMs }] of this.#contested) if (nowMs - seenMs >= NAME_KEPT_MS) this.#contested.delete(key);
    const contest = this.#contested.get(claim);
    const present = this.#members
      .called(node)
      .filter((one) => one.reachability === "reachable")
      .find((one) => one.address !== where || (one.said !== undefined && isSameAddress(one.said, said)));
    const holder = present?.said ?? (contest?.areTwo === true ? contest.holder : undefined);
    if (holder === undefined) this.#contested.delete(claim);
    if (holder === undefined || isSameAddress(holder, said)) return undefined;

    if (present !== undefined) {
      const { address, answeredNumber } = present;
      const { handshakeNumber } = contest?.address === address ? contest : present;
      const areTwo = contest?.areTwo === true || answeredNumber > handshakeNumber;
      this.#contested.set(claim, { holder, address, handshakeNumber, areTwo, seenMs: nowMs });
    }
    return holder;
  }

  /** Reports whether this node's address leads to a twin, so that pushes to this node would not replicate. */
  hasTwin(nowMs: number): boolean {
    return nowMs - this.#twinSeenMs < NAME_KEPT_MS;
  }

  step(input: ReachabilityInput<Said>): readonly ReachabilityEffect[] {
    const effects = this.#judge(input);
    let wakeAtMs = Number.POSITIVE_INFINITY;
    for (const { nextHandshakeMs } of this.#members.all()) wakeAtMs = Math.min(wakeAtMs, nextHandshakeMs);
    if (wakeAtMs === this.#wakeAtMs || !Number.isFinite(wakeAtMs)) return effects;
    this.#wakeAtMs = wakeAtMs;
    return [...effects, { kind: "wake", atMs: wakeAtMs }];
  }

  #judge(input: ReachabilityInput<Said>): readonly ReachabilityEffect[] {
    switch (input.kind) {
      case "woke":
        this.#wakeAtMs = undefined;
        return [
          ...this.#members
            .all()
            .filter(({ nextHandshakeMs }) => nextHandshakeMs <= input.nowMs)
            .flatMap((member) => greet(member, input, this.#rarity())),
          ...(this.hasTwin(input.nowMs) ? this.#seekTwin(input.nowMs) : []),
        ];
      case "answered":
        return this.#answered(input);
      case "failed":
        return this.#failed(input);
      case "broken":
        return this.#broken(input);
      case "known":
        this.#known = new Set(input.addresses);
        return this.#dialKnown(input.nowMs);
      case "heard":
        return this.#heard(input);
      case "warned":
        return this.#seekCopy(input.address, input.nowMs);
      case "rivalled":
        return this.#seekTwin(input.nowMs);
      case "found":
        this.#noteTwin(input);
        return this.#found(input.said);
      case "renamed":
        this.#self = input.self;
        return [];
      default:
        return unreachable(input);
    }
  }

  #answered(input: ReachabilityInput<Said> & { readonly kind: "answered" }): readonly ReachabilityEffect[] {
    const { address, said, nowMs } = input;
    const member = this.#members.at(address);
    if (member === undefined) return [];
    member.inFlight -= 1;
    if (input.handshakeNumber < member.answeredNumber) return [];
    member.answeredNumber = input.handshakeNumber;

    if (isSameLife(said, this.#self)) {
      this.#own.add(address);
      this.#members.remove(member);
      const told = member.isSeed ? [] : reportOnce(member, "own-address", said);
      return [...told, { kind: "drop", address }];
    }
    this.#noteTwin(input);
    const trouble =
      this.#troubleWith(said) ?? (this.holderOfName(said, nowMs, address) === undefined ? undefined : "name-taken");
    if (trouble !== undefined) {
      const isFatal = trouble === "own-origin-elsewhere";
      const told = isFatal ? [{ kind: "fence" as const, trouble, said }] : reportOnce(member, trouble, said);
      member.nextHandshakeMs = nowMs + REFUSED_PERIOD_MS;
      return [...told, ...lose(member, nowMs)];
    }
    return this.#welcome(member, input);
  }

  #welcome(
    member: Member<Said>,
    { said, roundTripMs, nowMs }: ReachabilityInput<Said> & { readonly kind: "answered" },
  ): readonly ReachabilityEffect[] {
    const { address, said: before, reachability } = member;
    const isSameNode = before !== undefined && before.node === said.node && before.origin === said.origin;
    const hasMoved = before !== undefined && before.node !== said.node && !this.#isSuperseded(member);
    const told = hasMoved ? reportOnce(member, "moved", said) : [];
    if (told.length === 0) member.reported = "";

    if (!isSameNode) member.roundTrips = [];
    member.roundTrips = [...member.roundTrips, roundTripMs].slice(-ROUND_TRIPS_KEPT);
    member.shortestMs = Math.min(...member.roundTrips);
    member.smoothedMs =
      isSameNode && member.smoothedMs !== undefined
        ? member.smoothedMs + SMOOTHING * (roundTripMs - member.smoothedMs)
        : roundTripMs;
    this.#members.identify(member, said);
    member.failures = 0;
    member.nextHandshakeMs = nowMs + GREET_PERIOD_MS * this.#rarity() * (1 - member.jitter / 4);

    if (reachability === "reachable" && isSameNode && before.boot === said.boot) return told;
    if (reachability !== "reachable") {
      member.reachability = "reachable";
      member.sinceMs = nowMs;
    }
    return [...told, { kind: "changed", address }];
  }

  #failed({
    address,
    handshakeNumber,
    nowMs,
  }: ReachabilityInput<Said> & { readonly kind: "failed" }): readonly ReachabilityEffect[] {
    const member = this.#members.at(address);
    if (member === undefined) return [];
    member.inFlight -= 1;
    if (handshakeNumber <= member.answeredNumber) return [];

    member.failures += 1;
    if (member.reachability === "reachable" && member.failures < FAILURES_UNTIL_UNREACHABLE) {
      member.nextHandshakeMs = nowMs;
      return [];
    }
    return [...lose(member, nowMs), ...redialWhenDue(member, nowMs)];
  }

  #broken({ address, nowMs }: ReachabilityInput<Said> & { readonly kind: "broken" }): readonly ReachabilityEffect[] {
    const member = this.#members.at(address);
    if (member?.reachability !== "reachable") return [];
    member.nextHandshakeMs = Math.max(nowMs, member.greetedAtMs + HEARD_PAUSE_MS);
    return lose(member, nowMs);
  }

  #dialKnown(nowMs: number): readonly ReachabilityEffect[] {
    const wanted = this.#known.difference(this.#own);
    const dropped = this.#members.all().filter(({ address, isSeed }) => !isSeed && !wanted.has(address));
    for (const member of dropped) this.#members.remove(member);
    const added = [...wanted].filter((address) => this.#members.at(address) === undefined);
    for (const address of added) this.#members.add(newMember(address, false, nowMs));
    return [
      ...dropped.map(({ address }) => ({ kind: "drop" as const, address })),
      ...added.map((address) => ({ kind: "dial" as const, address })),
    ];
  }

  /** Reports whether this is a seed whose node has also answered at its own address. */
  #isSuperseded({ address, said }: Member<Said>): boolean {
    if (said === undefined || this.#known.has(address)) return false;
    return this.#members
      .called(said.node)
      .some((other) => this.#known.has(other.address) && other.said?.advertise.peer === said.advertise.peer);
  }

  /** Reports whether the node that answered at this address was reached later at another. */
  #isFormer(member: Member<Said>): boolean {
    if (member.said === undefined || member.reachability === "reachable") return false;
    return this.#members
      .called(member.said.node)
      .some((other) => reachedMs(other) > member.sinceMs && !this.#isSuperseded(other));
  }

  /** Returns the factor by which the handshake period is longer than in a small cluster. */
  #rarity(): number {
    return Math.max(1, this.#members.size / GREETED_OFTEN);
  }

  #heard({ said, nowMs }: ReachabilityInput<Said> & { readonly kind: "heard" }): readonly ReachabilityEffect[] {
    if (said.origin === this.#self.origin) return this.#heardOwnOrigin(said, nowMs);
    const member =
      this.#members.called(said.node).find((one) => one.said?.origin === said.origin && !this.#isSuperseded(one)) ??
      this.#members.at(said.advertise.peer);
    if (member === undefined || member.reachability === "reachable") return [];
    member.nextHandshakeMs = Math.min(member.nextHandshakeMs, Math.max(nowMs, member.greetedAtMs + HEARD_PAUSE_MS));
    return [];
  }

  /**
   * Handles a call under this node's own origin. It may come late from this node's previous start, but if such calls
   * continue, or the caller answers at its address, they come from a copy.
   */
  #heardOwnOrigin(said: Said, nowMs: number): readonly ReachabilityEffect[] {
    if (isSameLife(said, this.#self)) return [];
    this.#echoFirstMs ??= nowMs;
    const isEcho = said.boot < this.#self.boot && nowMs - this.#echoFirstMs < ECHO_MS_MAX;
    return isEcho ? this.#seekCopy(said.advertise.peer, nowMs) : this.#found(said);
  }

  #seekCopy(address: Address, nowMs: number): readonly ReachabilityEffect[] {
    return this.#own.has(address) ? [] : this.#seek(address, nowMs);
  }

  #seekTwin(nowMs: number): readonly ReachabilityEffect[] {
    return this.#seek(this.#self.advertise.peer, nowMs);
  }

  #seek(address: Address, nowMs: number): readonly ReachabilityEffect[] {
    if (nowMs - this.#soughtAtMs < GREET_PERIOD_MS) return [];
    this.#soughtAtMs = nowMs;
    return [{ kind: "seek", address, timeoutMs: GREET_TIMEOUT_MS_MAX }];
  }

  /** Records which node answered at this node's own address. A twin at another address must detect that itself. */
  #noteTwin({ address, said, nowMs }: ReachabilityInput<Said> & { readonly kind: "answered" | "found" }): void {
    if (address !== this.#self.advertise.peer || said.node !== this.#self.node) return;
    this.#twinSeenMs = said.nonce === this.#self.nonce ? Number.NEGATIVE_INFINITY : nowMs;
  }

  /** Fences this node if `info` comes from a running copy of its data directory. */
  #found(said: Said): readonly ReachabilityEffect[] {
    const isCopy = said.origin === this.#self.origin && !isSameLife(said, this.#self);
    return isCopy ? [{ kind: "fence", trouble: "own-origin-elsewhere", said }] : [];
  }

  #troubleWith(said: Said): ReachabilityProblem | undefined {
    if (said.cluster !== this.#self.cluster) return "other-cluster";
    const common = Math.min(said.protocol.max, this.#self.protocol.max);
    if (common < said.protocol.min || common < this.#self.protocol.min) return "other-protocol";
    if (said.origin === this.#self.origin) return "own-origin-elsewhere";
    return said.node === this.#self.node ? "same-name" : undefined;
  }
}

/** Returns until when the node that has answered at the address was reachable there; infinite while it still is. */
function reachedMs({ reachability, sinceMs }: Member<Introduction>): number {
  return reachability === "reachable" ? Number.POSITIVE_INFINITY : sinceMs;
}

/** Reports whether both are one node, which may have lost its disk (same address) or moved (same origin). */
export function isOneNode(left: Introduction, right: Introduction): boolean {
  return left.origin === right.origin || isSameAddress(left, right);
}

function isSameAddress(left: Introduction, right: Introduction): boolean {
  return left.advertise.peer === right.advertise.peer;
}

function isSameLife(left: Introduction, right: Introduction): boolean {
  return (
    left.origin === right.origin &&
    left.boot === right.boot &&
    left.nonce === right.nonce &&
    left.node === right.node &&
    left.advertise.peer === right.advertise.peer
  );
}
