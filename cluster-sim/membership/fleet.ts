/**
 * Simulates many nodes that run only the failure detector: production's `Swim`, on a network that has the latencies
 * between eight regions of the world, loses messages and counts their bytes. How soon all nodes know of a death, and
 * how often a living node is declared dead, takes thousands of hours to measure. Complete nodes would show the same,
 * but take a thousand times as long.
 *
 * A lost message stays lost, which is harsher than production, where TCP sends it again. A *stressed* node does nothing
 * for a while. Afterwards its timers may fire before it has read what came meanwhile, as in a process that was
 * suspended.
 */

import { loadProto, type Proto } from "../../nodes/codec/load-proto.ts";
import {
  compareAnswerToMessage,
  compareRequestToMessage,
  gossipToMessage,
  probeAnswerToMessage,
  probeToMessage,
} from "../../nodes/codec/members.ts";
import { Swim } from "../../nodes/protocol/membership/swim.ts";
import type { SwimEffect, SwimInput } from "../../nodes/protocol/membership/swim-io.ts";
import type { NodeId } from "../../shared/cluster/identity.ts";
import { parseNodeId, parseOrigin, parseRegion } from "../../shared/cluster/identity.ts";
import type { MemberDescription, MemberStatus, MemberUpdate } from "../../shared/cluster/member.ts";
import { unreachable } from "../../shared/invariant.ts";
import { latencyMsBetween, REGION_NAMES } from "../network/regions.ts";
import { Prng } from "../prng.ts";
import { Events } from "./events.ts";

/** Bytes that gRPC and HTTP/2 add to a request and to its response: the mean over 400 probes on one connection. */
const FRAMING_BYTES = { request: 56, answer: 43 } as const;

export type FleetOptions = {
  readonly seed: string | number;
  readonly nodes: number;
  /** Share of messages that are lost. */
  readonly loss: number;
  /** Whether the bytes that are sent are counted, for which each message has to be encoded. */
  readonly isWeighed?: boolean;
};

/** The status that one node, the observer, has come to give another, the subject. Both are indexes. */
export type Belief = {
  readonly atMs: number;
  readonly observer: number;
  readonly subject: number;
  readonly status: MemberStatus;
};

type Resident = {
  readonly index: number;
  readonly name: NodeId;
  /** Index of its region in `REGION_NAMES`. */
  readonly region: number;
  readonly swim: Swim;
  isCrashed: boolean;
  stressedUntilMs: number;
  /** When `swim` wants to be woken. */
  wakeAtMs: number;
  /** When the next event is due that wakes `swim`, or finds that it is too early; infinite when there is none. */
  ringsAtMs: number;
  /** Sends the reply to the probe that `swim` is being asked, which it gives within the same step. */
  reply: (news: readonly MemberUpdate[]) => void;
};

const RESERVE_MS = 5;
/** How long a connection must stand to count as open. */
const STAYS_OPEN_MS = 500;
const JITTER = 0.1;

export class Fleet {
  readonly #options: FleetOptions;
  readonly #prng: Prng;
  readonly #events = new Events();
  readonly #residents: readonly Resident[];
  readonly #indexes: ReadonlyMap<NodeId, number>;
  /** Serialises messages to count their bytes. Unset unless `isWeighed`. */
  readonly #control: Proto["control"] | undefined;
  /** One-way latencies in ms, by the indexes of two regions in `REGION_NAMES`. */
  readonly #latenciesMs: readonly (readonly number[])[];
  readonly #onBelief: (belief: Belief) => void;
  /** Bytes that all nodes together have sent. */
  sentBytes = 0;
  calls = 0;

  constructor(options: FleetOptions, onBelief: (belief: Belief) => void = () => undefined) {
    this.#options = options;
    this.#onBelief = onBelief;
    this.#control = options.isWeighed === true ? loadProto().control : undefined;
    this.#latenciesMs = REGION_NAMES.map((left) => REGION_NAMES.map((right) => latencyMsBetween(left, right)));
    this.#prng = new Prng(options.seed);
    const places = Array.from({ length: options.nodes }, (_, index) => placeOf(index));
    const everybody = places.map(({ name, description }) => introduced(name, description));
    this.#residents = places.map(({ index, name, description }) => {
      const self = { node: name, description, incarnation: 1, reservedUpto: 64, evictions: 0 };
      const swim = new Swim(self, everybody, this.#prng.uint32(), 0);
      const idle = {
        isCrashed: false,
        stressedUntilMs: 0,
        wakeAtMs: 0,
        ringsAtMs: Number.POSITIVE_INFINITY,
        reply: () => undefined,
      };
      return { index, name, region: index % REGION_NAMES.length, swim, ...idle };
    });
    this.#indexes = new Map(places.map(({ name, index }) => [name, index]));
    for (const resident of this.#residents) this.#give(resident, { kind: "woke", nowMs: 0 });
  }

  get nowMs(): number {
    return this.#events.nowMs;
  }

  runUntil(endMs: number): void {
    this.#events.runUntil(endMs);
  }

  at(atMs: number, act: () => void): void {
    this.#events.at(atMs, act);
  }

  /** Ends a node without notice to the others. */
  crash(index: number): void {
    const resident = this.#residents[index];
    if (resident !== undefined) resident.isCrashed = true;
  }

  /** Makes a node do nothing before `untilMs`. */
  stress(index: number, untilMs: number): void {
    const resident = this.#residents[index];
    if (resident !== undefined) resident.stressedUntilMs = untilMs;
  }

  statusOf(observer: number, subject: number): MemberStatus | undefined {
    const name = this.#residents[subject]?.name;
    return name === undefined ? undefined : this.#residents[observer]?.swim.member(name)?.status;
  }

  /** Runs `act` now, or when the stress of the node is over; never when the node has crashed. */
  #turnOf(resident: Resident, act: () => void): void {
    if (resident.isCrashed) return;
    if (this.nowMs < resident.stressedUntilMs) {
      // Due at the same moment as a wake that was put off. Whichever was set first comes first.
      this.#events.at(resident.stressedUntilMs, () => this.#turnOf(resident, act));
      return;
    }
    act();
  }

  #give(resident: Resident, input: SwimInput): void {
    for (const effect of resident.swim.step(input)) this.#perform(resident, effect);
  }

  #perform(resident: Resident, effect: SwimEffect): void {
    switch (effect.kind) {
      case "wake":
        return this.#wake(resident, effect.atMs);
      case "reserve":
        return this.#events.at(this.nowMs + RESERVE_MS, () =>
          this.#give(resident, { kind: "reserved", upto: effect.upto, nowMs: this.nowMs }),
        );
      case "reply":
        return resident.reply(effect.news);
      case "probe":
        return this.#probe(resident, effect);
      case "help":
        return this.#help(resident, effect);
      case "tcpProbe":
        return this.#tcpProbe(resident, this.#named(effect.target));
      case "gossip":
        return this.#tell(resident, effect);
      case "compare":
        return this.#compare(resident, effect);
      case "changed": {
        const subject = this.#indexes.get(effect.node);
        const status = resident.swim.member(effect.node)?.status;
        if (subject === undefined || status === undefined || status === effect.from) return;
        return this.#onBelief({ atMs: this.nowMs, observer: resident.index, subject, status });
      }
      case "name-conflict":
      case "report":
        return;
      default:
        unreachable(effect);
    }
  }

  /** Most wakes are put off before they are due: then the event that was set for the earlier one is used again. */
  #wake(resident: Resident, atMs: number): void {
    resident.wakeAtMs = atMs;
    if (resident.ringsAtMs <= atMs) return;
    resident.ringsAtMs = atMs;
    this.#events.at(atMs, () => {
      if (resident.ringsAtMs === atMs) this.#notify(resident);
    });
  }

  #notify(resident: Resident): void {
    resident.ringsAtMs = Number.POSITIVE_INFINITY;
    if (resident.isCrashed) return;
    const dueMs = Math.max(resident.wakeAtMs, resident.stressedUntilMs);
    if (this.nowMs < dueMs) this.#wake(resident, dueMs);
    else this.#give(resident, { kind: "woke", nowMs: this.nowMs });
  }

  /** Probes `target`. Calls `answer` at most once: with the news, or with `undefined` when none came in time. */
  #callProbe(
    caller: Resident,
    target: Resident,
    { timeoutMs, news }: { readonly timeoutMs: number; readonly news: readonly MemberUpdate[] },
    answer: (news: readonly MemberUpdate[] | undefined) => void,
  ): void {
    let isOver = false;
    const end = (said: readonly MemberUpdate[] | undefined): void => {
      if (isOver) return;
      isOver = true;
      answer(said);
    };
    this.#events.at(this.nowMs + timeoutMs, () => this.#turnOf(caller, () => end(undefined)));
    const method = this.#control?.Probe;
    const request = method?.requestSerialize(probeToMessage({ target: target.name, sentWallMs: 1, news }));
    this.#send(caller, target, request, () => {
      target.reply = (said) => {
        const response = { receivedWallMs: 1, answeredWallMs: 1, news: said };
        this.#reply(target, caller, method?.responseSerialize(probeAnswerToMessage(response)), () => end(said));
      };
      this.#give(target, { kind: "probed", callNumber: this.calls, by: caller.name, news, nowMs: this.nowMs });
    });
  }

  #probe(resident: Resident, effect: SwimEffect & { readonly kind: "probe" }): void {
    const { probeNumber } = effect;
    const sentMs = this.nowMs;
    this.#callProbe(resident, this.#named(effect.target), effect, (news) => {
      const nowMs = this.nowMs;
      if (news === undefined) return this.#give(resident, { kind: "failed", probeNumber, nowMs });
      const roundTripMs = nowMs - sentMs;
      this.#give(resident, { kind: "answered", probeNumber, by: effect.target, news, roundTripMs, nowMs });
    });
  }

  #help(
    resident: Resident,
    { probeNumber, helper: name, target, withinMs }: SwimEffect & { readonly kind: "help" },
  ): void {
    const helper = this.#named(name);
    const address = `${target}:7000`;
    this.#send(resident, helper, this.#control?.ProbeFor.requestSerialize({ target, address, withinMs }), () => {
      this.#callProbe(helper, this.#named(target), { timeoutMs: withinMs, news: [] }, (news) => {
        const isReached = news !== undefined;
        this.#reply(helper, resident, this.#control?.ProbeFor.responseSerialize({ isReached }), () =>
          this.#give(resident, { kind: "helped", probeNumber, isReached, nowMs: this.nowMs }),
        );
      });
    });
  }

  /** Opens a connection, which the kernel accepts even while the node is stressed. */
  #tcpProbe(resident: Resident, target: Resident): void {
    this.sentBytes += FRAMING_BYTES.request;
    this.#travel(resident, target, () => {
      if (target.isCrashed) return;
      const open = (): void => this.#give(resident, { kind: "opened", node: target.name, nowMs: this.nowMs });
      this.#events.at(this.nowMs + STAYS_OPEN_MS, () => this.#reply(target, resident, undefined, open));
    });
  }

  #tell(resident: Resident, { target: name, news }: SwimEffect & { readonly kind: "gossip" }): void {
    const target = this.#named(name);
    this.#send(resident, target, this.#control?.TellMembers.requestSerialize(gossipToMessage(news)), () => {
      this.#give(target, { kind: "gossip-received", by: resident.name, news, nowMs: this.nowMs });
      // Nobody waits for the answer.
      this.sentBytes += FRAMING_BYTES.answer;
    });
  }

  #compare(resident: Resident, { target: name, digest, news }: SwimEffect & { readonly kind: "compare" }): void {
    const target = this.#named(name);
    const method = this.#control?.CompareMembers;
    this.#send(resident, target, method?.requestSerialize(compareRequestToMessage({ digest, news })), () => {
      this.#give(target, { kind: "gossip-received", by: resident.name, news, nowMs: this.nowMs });
      const isEqual = Buffer.from(target.swim.digest()).equals(digest);
      const theirs = isEqual ? undefined : target.swim.fullState();
      this.#reply(target, resident, method?.responseSerialize(compareAnswerToMessage(theirs)), () =>
        this.#give(resident, { kind: "compared", by: target.name, news: theirs, nowMs: this.nowMs }),
      );
    });
  }

  #send(source: Resident, target: Resident, message: Buffer | undefined, arrive: () => void): void {
    this.calls += 1;
    this.sentBytes += (message?.length ?? 0) + FRAMING_BYTES.request;
    this.#travel(source, target, () => this.#turnOf(target, arrive));
  }

  #reply(source: Resident, target: Resident, message: Buffer | undefined, arrive: () => void): void {
    this.sentBytes += (message?.length ?? 0) + FRAMING_BYTES.answer;
    this.#travel(source, target, () => this.#turnOf(target, arrive));
  }

  #travel(source: Resident, target: Resident, arrive: () => void): void {
    if (this.#prng.chance(this.#options.loss)) return;
    const latencyMs = (this.#latenciesMs[source.region]?.[target.region] ?? 0) * (1 + JITTER * this.#prng.fraction());
    this.#events.at(this.nowMs + latencyMs, arrive);
  }

  #named(name: NodeId): Resident {
    const resident = this.#residents[this.#indexes.get(name) ?? -1];
    if (resident === undefined) throw new Error(`no node is called ${name}`);
    return resident;
  }
}

function placeOf(index: number): {
  readonly index: number;
  readonly name: NodeId;
  readonly description: MemberDescription;
} {
  const region = REGION_NAMES[index % REGION_NAMES.length] ?? "us-east";
  const name = parseNodeId(`${region}-${index}`);
  const description: MemberDescription = {
    region: parseRegion(region),
    origin: parseOrigin(index.toString(16).padStart(16, "0")),
    boot: 1,
    nonce: index.toString(16).padStart(16, "0"),
    protocol: { min: 1, max: 1 },
    advertise: { registry: `https://${name}.example.com`, peer: `${name}.example.com:7000` },
    version: "0.1.0",
    labels: { zone: "", role: "full", capacityBytes: undefined, costClass: "" },
    features: [],
  };
  return { index, name, description };
}

function introduced(node: NodeId, description: MemberDescription): MemberUpdate {
  return { node, incarnation: 1, standing: "alive", accusers: [], evictions: 0, description };
}
