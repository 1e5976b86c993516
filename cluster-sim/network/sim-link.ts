/**
 * A link between two simulated nodes. Each kind of traffic has its own connection, over which its methods are called.
 */
import type { PeerCalls, PeerLink } from "../../nodes/ports/peers.ts";
import { mapped } from "../../shared/collections/mapped.ts";
import { invariant } from "../../shared/invariant.ts";
import type { Ask, Question } from "./sim-call.ts";
import type { Wire } from "./sim-message.ts";

/**
 * Each kind of traffic has a connection of its own, and may be the only one that gets through. Large manifests count as
 * blobs here, so that one cut holds back all bytes.
 */
export const PLANES = ["control", "metadata", "blobs"] as const;
export type Plane = (typeof PLANES)[number];

/** `connection` is the number of a connection for blobs. */
export type Route = { readonly plane: Plane; readonly connection?: number };

export type Connections = {
  readonly ask: <Answer>(plane: Plane, question: Question<Answer>, signal: AbortSignal) => Promise<Answer>;
  /** `sent` are the messages that follow the request. */
  readonly stream: <Sent, Answer>(
    route: Route,
    ask: Ask<Sent, Answer>,
    signal: AbortSignal,
    sent: AsyncIterable<Sent>,
  ) => AsyncGenerator<Answer, void>;
  readonly tcpProbe: (signal: AbortSignal) => Promise<boolean>;
  readonly close: () => void;
};

export function linkOver(connections: Connections, wire: Wire): PeerLink {
  const { tcpProbe, close } = connections;
  const { unary, stream } = callsOver(connections);
  return {
    greet: unary("control", (calls) => calls.greet, { request: wire.nodeInfo, answer: wire.nodeInfo }),
    probe: unary("control", (calls) => calls.probe, { request: wire.probe, answer: wire.probeAnswer }),
    probeFor: unary("control", (calls) => calls.probeFor, { request: wire.probeFor }),
    tellMembers: unary("control", (calls) => calls.tellMembers, { request: wire.news }),
    compareMembers: unary("control", (calls) => calls.compareMembers, {
      request: wire.compared,
      answer: (news) => (news === undefined ? undefined : wire.news(news)),
    }),
    report: unary("control", (calls) => calls.report, { answer: wire.report }),
    chooseFetcher: unary("control", (calls) => calls.chooseFetcher),
    reserveBandwidth: unary("control", (calls) => calls.reserveBandwidth),

    replicate: (acks, signal) =>
      connections.stream(
        { plane: "metadata" },
        (calls, sent, remote) => mapped(calls.replicate(sent, remote), wire.published),
        signal,
        mapped(acks, wire.subscribed),
      ),
    pull: stream("metadata", (calls) => calls.pull, { request: wire.held, answer: wire.pulled }),
    lookup: unary("metadata", (calls) => calls.lookup, { answer: (changes) => changes.map(wire.bytes) }),
    lastValues: unary("metadata", (calls) => calls.lastValues),
    historyCoverage: unary("metadata", (calls) => calls.historyCoverage),
    histories: unary("metadata", (calls) => calls.histories),
    describeImage: unary("metadata", (calls) => calls.describeImage, { answer: wire.imageState }),
    lastPulls: unary("metadata", (calls) => calls.lastPulls, { answer: structuredClone }),
    edgeRecords: unary("metadata", (calls) => calls.edgeRecords, { answer: structuredClone }),
    repositoryPulls: unary("metadata", (calls) => calls.repositoryPulls, { answer: structuredClone }),
    audit: unary("metadata", (calls) => calls.audit, { answer: wire.audit }),
    auditLane: stream("metadata", (calls) => calls.auditLane, { answer: wire.lane }),
    have: unary("metadata", (calls) => calls.have, { answer: wire.found }),
    hold: unary("metadata", (calls) => calls.hold),
    settle: unary("metadata", (calls) => calls.settle, { answer: wire.held }),
    depart: unary("metadata", (calls) => calls.depart),
    collect: unary("metadata", (calls) => calls.collect, { answer: structuredClone }),
    purge: unary("metadata", (calls) => calls.purge, { answer: structuredClone }),
    offer: unary("metadata", (calls) => calls.offer, { request: structuredClone }),
    askUpstream: unary("metadata", (calls) => calls.askUpstream),
    checkStore: unary("metadata", (calls) => calls.checkStore),

    keep: unary("blobs", (calls) => calls.keep, { answer: wire.found }),
    readBlob: stream("blobs", (calls) => calls.readBlob, { answer: wire.bytes }),
    readBatch: stream("blobs", (calls) => calls.readBatch, { answer: wire.bytes }),
    readUpload: stream("blobs", (calls) => calls.readUpload, { answer: wire.bytes }),
    tcpProbe,
    close,
  };
}

type Method<Args extends unknown[], Result> = (calls: PeerCalls) => (...args: Args) => Result;

/** What the wire does to the first argument of a call, and to each answer. */
type Copies<Args extends unknown[], Answer> = NoInfer<{
  readonly request?: (first: Args[0]) => Args[0];
  readonly answer?: (answer: Answer) => Answer;
}>;

function callsOver({ ask, stream }: Connections) {
  return {
    unary:
      <Args extends unknown[], Answer>(
        plane: Plane,
        method: Method<Args, Promise<Answer>>,
        { request = same, answer = same }: Copies<Args, Answer> = {},
      ) =>
      async (...args: Args): Promise<Answer> =>
        await ask(
          plane,
          async (calls, remote) => answer(await method(calls)(...received(args, request, remote))),
          signalIn(args),
        ),
    stream:
      <Args extends unknown[], Answer>(
        plane: Plane,
        method: Method<Args, AsyncIterable<Answer>>,
        { request = same, answer = same }: Copies<Args, Answer>,
      ) =>
      (...args: Args): AsyncIterable<Answer> =>
        stream(
          plane === "blobs" ? { plane, connection: connectionIn(args) } : { plane },
          (calls, _, remote) => mapped(method(calls)(...received(args, request, remote)), answer),
          signalIn(args),
          nothing(),
        ),
  };
}

/** Returns the arguments as the callee gets them: with its own signal, and with copies of lists. */
function received<Args extends unknown[]>(args: Args, request: (first: Args[0]) => Args[0], remote: AbortSignal): Args {
  const copies = args.with(0, request(args[0])).map((arg) => {
    if (arg instanceof AbortSignal) return remote;
    return Array.isArray(arg) ? Array.from<unknown>(arg) : arg;
  });
  return Object.assign([], args, copies);
}

function signalIn(args: readonly unknown[]): AbortSignal {
  const signal = args.find((arg) => arg instanceof AbortSignal);
  invariant(signal !== undefined, "every call has a signal");
  return signal;
}

function connectionIn(args: readonly unknown[]): number {
  const options = args.at(-1);
  return typeof options === "object" && options !== null && "connection" in options ? Number(options.connection) : 0;
}

function same<Value>(value: Value): Value {
  return value;
}

async function* nothing(): AsyncGenerator<never, void> {}
