/**
 * A link between two simulated nodes. Each kind of traffic has its own connection, over which its methods are called.
 */
import type { PeerLink } from "../../nodes/ports/peers.ts";
import { mapped } from "../../shared/collections/mapped.ts";
import type { Ask, Question } from "./sim-call.ts";
import type { Wire } from "./sim-message.ts";

/**
 * Each kind of traffic has a connection of its own, and may be the only one that gets through. Large manifests count as
 * blobs here, so that one cut holds back all bytes.
 */
export const PLANES = ["control", "metadata", "blobs"] as const;
export type Plane = (typeof PLANES)[number];

export type Connections = {
  readonly ask: <Answer>(plane: Plane, question: Question<Answer>, signal: AbortSignal) => Promise<Answer>;
  /** `sent` are the messages that follow the request. */
  readonly stream: <Sent, Answer>(
    plane: Plane,
    ask: Ask<Sent, Answer>,
    signal: AbortSignal,
    sent: AsyncIterable<Sent>,
  ) => AsyncGenerator<Answer, void>;
  readonly tcpProbe: (signal: AbortSignal) => Promise<boolean>;
  readonly close: () => void;
};

export function linkOver(connections: Connections, wire: Wire): PeerLink {
  const { tcpProbe, close } = connections;
  return { ...controlOver(connections, wire), ...dataOver(connections, wire), tcpProbe, close };
}

type ControlLink = Pick<
  PeerLink,
  | "greet"
  | "probe"
  | "probeFor"
  | "tellMembers"
  | "compareMembers"
  | "chooseFetcher"
  | "reserveBandwidth"
  | "settle"
  | "collect"
  | "purge"
  | "depart"
  | "offer"
  | "readUpload"
>;

function controlOver({ ask, stream }: Connections, wire: Wire): ControlLink {
  return {
    greet: async (nodeInfo, signal) =>
      await ask(
        "control",
        async (calls, remote) => wire.nodeInfo(await calls.greet(wire.nodeInfo(nodeInfo), remote)),
        signal,
      ),
    probe: async (probe, signal) =>
      await ask(
        "control",
        async (calls, remote) => wire.probeAnswer(await calls.probe(wire.probe(probe), remote)),
        signal,
      ),
    probeFor: async (request, signal) =>
      await ask("control", async (calls, remote) => await calls.probeFor(wire.probeFor(request), remote), signal),
    settle: async (members, signal) =>
      await ask("metadata", async (calls, remote) => wire.held(await calls.settle([...members], remote)), signal),
    depart: async (request, signal) =>
      await ask("metadata", async (calls, remote) => await calls.depart(request, remote), signal),
    purge: async (step, signal) =>
      await ask("metadata", async (calls, remote) => structuredClone(await calls.purge(step, remote)), signal),
    offer: async (offers, signal) =>
      await ask("metadata", async (calls, remote) => await calls.offer(structuredClone(offers), remote), signal),
    readUpload: (upload, signal) =>
      stream("blobs", (calls, _, remote) => mapped(calls.readUpload(upload, remote), wire.bytes), signal, nothing()),
    collect: async (action, signal) =>
      await ask("metadata", async (calls, remote) => structuredClone(await calls.collect(action, remote)), signal),
    chooseFetcher: async (digest, proposed, signal) =>
      await ask("control", async (calls, remote) => await calls.chooseFetcher(digest, proposed, remote), signal),
    reserveBandwidth: async (target, signal) =>
      await ask("control", async (calls, remote) => await calls.reserveBandwidth(target, remote), signal),
    tellMembers: async (news, signal) =>
      await ask("control", async (calls, remote) => await calls.tellMembers(wire.news(news), remote), signal),
    compareMembers: async (compared, signal) =>
      await ask(
        "control",
        async (calls, remote) => {
          const news = await calls.compareMembers(wire.compared(compared), remote);
          return news === undefined ? undefined : wire.news(news);
        },
        signal,
      ),
  };
}

function historiesOver(ask: Connections["ask"]): Pick<PeerLink, "lastValues" | "historyCoverage" | "histories"> {
  return {
    lastValues: async (question, signal) =>
      await ask("metadata", async (calls, remote) => await calls.lastValues(question, remote), signal),
    historyCoverage: async (signal) =>
      await ask("metadata", async (calls, remote) => await calls.historyCoverage(remote), signal),
    histories: async (question, signal) =>
      await ask("metadata", async (calls, remote) => await calls.histories(question, remote), signal),
  };
}

function dataOver({ ask, stream }: Connections, wire: Wire): Omit<PeerLink, keyof ControlLink | "tcpProbe" | "close"> {
  return {
    replicate: (acks, signal) =>
      stream(
        "metadata",
        (calls, sent, remote) => mapped(calls.replicate(sent, remote), wire.published),
        signal,
        mapped(acks, wire.subscribed),
      ),
    pull: (have, signal) =>
      stream(
        "metadata",
        (calls, _, remote) => mapped(calls.pull(wire.held(have), remote), wire.pulled),
        signal,
        nothing(),
      ),
    lookup: async (repo, reference, signal) =>
      await ask(
        "metadata",
        async (calls, remote) => (await calls.lookup(repo, reference, remote)).map(wire.bytes),
        signal,
      ),
    ...historiesOver(ask),
    describeImage: async (repo, reference, signal) =>
      await ask(
        "metadata",
        async (calls, remote) => wire.imageState(await calls.describeImage(repo, reference, remote)),
        signal,
      ),
    lastPulls: async (repo, names, signal) =>
      await ask(
        "metadata",
        async (calls, remote) => structuredClone(await calls.lastPulls(repo, names, remote)),
        signal,
      ),
    report: async (signal) =>
      await ask("control", async (calls, remote) => wire.report(await calls.report(remote)), signal),
    audit: async (question, signal) =>
      await ask("metadata", async (calls, remote) => wire.audit(await calls.audit(question, remote)), signal),
    auditLane: (lane, known, signal) =>
      stream(
        "metadata",
        (calls, _, remote) => mapped(calls.auditLane(lane, [...known], remote), wire.lane),
        signal,
        nothing(),
      ),
    have: async (repo, digests, signal, pinMs) =>
      await ask(
        "metadata",
        async (calls, remote) => wire.found(await calls.have(repo, [...digests], remote, pinMs)),
        signal,
      ),
    keep: async (digests, signal, pinMs) =>
      await ask("blobs", async (calls, remote) => wire.found(await calls.keep([...digests], remote, pinMs)), signal),
    checkStore: async (request, signal) =>
      await ask("metadata", async (calls, remote) => await calls.checkStore(request, remote), signal),
    hold: async (request, signal) =>
      await ask("metadata", async (calls, remote) => await calls.hold(request, remote), signal),
    readBatch: (request, signal) =>
      stream("blobs", (calls, _, remote) => mapped(calls.readBatch(request, remote), wire.bytes), signal, nothing()),
    readBlob: (digest, offset, signal, options) =>
      stream(
        "blobs",
        (calls, _, remote) => mapped(calls.readBlob(digest, offset, remote, options), wire.bytes),
        signal,
        nothing(),
      ),
  };
}

async function* nothing(): AsyncGenerator<never, void> {}
