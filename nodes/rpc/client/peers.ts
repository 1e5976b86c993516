/**
 * The peers port over gRPC: the calls that a node can make to another.
 *
 * There are three connections to each peer, because the HTTP/2 streams of one connection share its bandwidth: behind a
 * layer of a gigabyte a probe would wait for seconds, and the peer would look dead. A fourth is opened when a manifest
 * is too large for its op, because a tag waits for it, and further ones for blobs as `cluster/transfer/pool/` asks.
 * grpc-js joins channels of equal address and options into one connection unless each has its own subchannel pool.
 *
 * The connections for bulk data announce a flow-control window as large as what is in transit on a long line. The
 * window belongs to the connection as well as to each stream, so a stream that nobody reads takes it from the others: a
 * caller that pulls must keep reading, or cancel.
 */

import { type ClientOptions, Metadata } from "@grpc/grpc-js";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { mapped } from "../../../shared/collections/mapped.ts";
import { decodeVersionVector } from "../../../shared/crdt/version-vector.ts";
import { RPC_MESSAGE_BYTES_MAX, RPC_WINDOW_BYTES } from "../../../shared/limits.ts";
import type { NodeInfo, PeerAddress, PeerLink, Peers, ReadOptions } from "../../ports/peers.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { CHUNK_MESSAGE_BYTES_MAX, chunkData } from "../blob-stream/chunk-message.ts";
import {
  auditAnswerFromMessage,
  auditLaneRequestToMessage,
  auditRequestToMessage,
  laneFrameFromMessage,
} from "../codec/audit.ts";
import { batchRequestToMessage } from "../codec/batch.ts";
import {
  blobFoundFromMessage,
  fetcherFromMessage,
  haveRequestToMessage,
  readRequestToMessage,
} from "../codec/blobs.ts";
import { CALLEE_HEADER, NODE_INFO_HEADER } from "../codec/caller.ts";
import { nodeInfoFromMessage, nodeInfoToMessage, reportFromMessage } from "../codec/control.ts";
import { refusalFromMessage } from "../codec/departure.ts";
import { edgePageFromMessage } from "../codec/edges.ts";
import { bytes, milliseconds } from "../codec/fields.ts";
import { collectAnswerFromMessage } from "../codec/gc.ts";
import { historiesFromMessage, historiesQuestionToMessage, historyCoverageFromMessage } from "../codec/histories.ts";
import { holdRequestToMessage } from "../codec/hold.ts";
import { imageRequestToMessage, imageStateFromMessage, leaseToMessage } from "../codec/images.ts";
import { lastValuesFromMessage, lastValuesQuestionToMessage } from "../codec/last-values.ts";
import type { Proto } from "../codec/load-proto.ts";
import {
  compareAnswerFromMessage,
  comparedToMessage,
  membersToldToMessage,
  probeAnswerFromMessage,
  probeToMessage,
} from "../codec/members.ts";
import { offersToMessage } from "../codec/offers.ts";
import { pullTimesFromMessage, repositoryPullsFromMessage } from "../codec/pulls.ts";
import { purgeAnswerFromMessage, purgeStepToMessage } from "../codec/purge.ts";
import {
  publisherFrameFromMessage,
  pullFrameFromMessage,
  pullRequestToMessage,
  subscriberFrameToMessage,
} from "../codec/replication.ts";
import { storeCheckPageFromMessage } from "../codec/store-check.ts";
import { upstreamAnswerFromMessage, upstreamQuestionToMessage } from "../codec/upstream-questions.ts";
import { LinkTls, type StartTls } from "../tls/link-tls.ts";
import type { PeerTls } from "../tls/peer-tls.ts";
import { BlobConnections } from "./blob-connections.ts";
import { Calls, type Method } from "./calls.ts";
import { Connection } from "./connection.ts";
import { openGrpcTransport, SocketOwners } from "./grpc-transport.ts";
import { HostResolver } from "./host-resolver.ts";
import { Http2Calls } from "./http2-calls.ts";
import { openHttp2Transport } from "./http2-transport.ts";
import { tcpProbe } from "./tcp-probe.ts";

const OPTIONS: ClientOptions = {
  "grpc.use_local_subchannel_pool": 1,
  "grpc.max_receive_message_length": RPC_MESSAGE_BYTES_MAX,
  "grpc.max_send_message_length": RPC_MESSAGE_BYTES_MAX,
  // The caller decides whether and when to try again.
  "grpc.enable_retries": 0,
  // Ignores HTTP proxies from the environment and options from DNS.
  "grpc.enable_http_proxy": 0,
  "grpc.service_config_disable_resolution": 1,
  "grpc.enable_channelz": 0,
};

/**
 * Options of the connection for metadata. The control connection needs no keepalive pings, because regular greetings do
 * the same.
 */
const BULK_OPTIONS: ClientOptions = {
  ...OPTIONS,
  "grpc-node.flow_control_window": RPC_WINDOW_BYTES,
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5_000,
  "grpc.keepalive_permit_without_calls": 1,
};

export type GrpcPeersDeps = {
  readonly proto: Proto;
  readonly telemetry: Telemetry;
  readonly tls?: PeerTls | undefined;
};

/** Returns a function that creates the port. To be called once for the process, because of `SocketOwners`. */
export function createGrpcPeers(deps: GrpcPeersDeps): (ownInfo: () => NodeInfo) => Peers {
  const owners = new SocketOwners();
  const resolver = new HostResolver();
  return (ownInfo) => {
    const headers = new Map<string, Metadata>();
    const metadata = (): Metadata => {
      const info = ownInfo();
      return headers.getOrInsertComputed([info.origin, info.protocol.min, info.accounts, info.domain].join(), () =>
        headersOf(deps.proto, info),
      );
    };
    return {
      dial: (address) => dial({ ...deps, owners, resolver, metadata }, address),
      resolve: async (address) => await resolver.all(address),
    };
  };
}

type DialDeps = GrpcPeersDeps & {
  readonly owners: SocketOwners;
  readonly resolver: HostResolver;
  readonly metadata: () => Metadata;
};

function dial({ proto, telemetry, tls, owners, resolver, metadata }: DialDeps, address: PeerAddress): PeerLink {
  const secure = tls === undefined ? undefined : new LinkTls(tls, address);
  // The control connection finds out who is there; calls on the others are only for that node.
  let callee: NodeId | undefined;
  const onGreeted = (node: NodeId): void => {
    secure?.expectNode(node);
    callee = node;
  };
  const withCallee = (): Metadata => {
    const headers = metadata().clone();
    if (callee !== undefined) headers.set(CALLEE_HEADER, callee);
    return headers;
  };

  const resolve = async (): Promise<PeerAddress> => await resolver.one(address);
  const overGrpc = (common: ClientOptions, headers: () => Metadata, startTls?: StartTls): Calls => {
    const options = { ...common, "grpc.default_authority": address };
    const open = (resolved: PeerAddress) => openGrpcTransport({ address: resolved, owners, options, startTls });
    return new Calls({ connection: new Connection({ address, resolve, open }), metadata: headers, telemetry });
  };
  const overHttp2 = (): Http2Calls => {
    const open = (resolved: PeerAddress) => openHttp2Transport(address, resolved, secure?.data);
    return new Http2Calls({ connection: new Connection({ address, resolve, open }), metadata: withCallee, telemetry });
  };
  return {
    ...linkOver(proto, onGreeted, {
      control: overGrpc(OPTIONS, metadata, secure?.control),
      metadata: overGrpc(BULK_OPTIONS, withCallee, secure?.data),
      blobs: new BlobConnections(overHttp2),
      urgent: overHttp2(),
    }),
    tcpProbe: async (signal) =>
      await resolve().then(
        async (resolved) => await tcpProbe(resolved, signal),
        () => false,
      ),
  };
}

function headersOf(proto: Proto, self: NodeInfo): Metadata {
  const metadata = new Metadata();
  metadata.set(NODE_INFO_HEADER, proto.control.Greet.requestType.serialize(nodeInfoToMessage(self)));
  return metadata;
}

type Lines = {
  readonly control: Calls;
  readonly metadata: Calls;
  readonly blobs: BlobConnections;
  readonly urgent: Http2Calls;
};

/** Builds a call with one request and one answer, from the functions that write the one and read the other. */
function unary<Asked, Request, Response, Answer>(
  line: Pick<Calls, "ask">,
  method: Method<Request, Response>,
  write: (asked: Asked) => NoInfer<Request>,
  read: (response: Response) => Answer,
): (asked: Asked, signal: AbortSignal) => Promise<Answer> {
  return async (asked, signal) => await line.ask(method, write(asked), read, signal);
}

function linkOver(proto: Proto, onGreeted: (node: NodeId) => void, lines: Lines): Omit<PeerLink, "tcpProbe"> {
  const { control, metadata, blobs } = lines;
  return {
    greet: async (nodeInfo, signal) => {
      const theirs = await control.ask(proto.control.Greet, nodeInfoToMessage(nodeInfo), nodeInfoFromMessage, signal);
      onGreeted(theirs.node);
      // Saves two round trips for a client that pulls something that only this peer has.
      blobs.first.warm();
      return theirs;
    },
    probe: unary(control, proto.control.Probe, probeToMessage, probeAnswerFromMessage),
    probeFor: async (request, signal) =>
      await control.ask(proto.control.ProbeFor, request, ({ isReached }) => isReached, signal),
    tellMembers: unary(control, proto.control.TellMembers, membersToldToMessage, () => undefined),
    compareMembers: unary(control, proto.control.CompareMembers, comparedToMessage, compareAnswerFromMessage),
    // It has no deadline, so it takes the connection whose pings notice a peer that is gone.
    depart: async (request, signal) => await metadata.ask(proto.control.Depart, request, refusalFromMessage, signal),
    report: async (signal, detail) =>
      await control.ask(proto.control.Report, { brief: detail === "brief" }, reportFromMessage, signal),
    replicate: (acks, signal) =>
      metadata.exchange(
        proto.metadata.Replicate,
        mapped(acks, subscriberFrameToMessage),
        publisherFrameFromMessage,
        signal,
      ),
    pull: (have, signal) =>
      metadata.stream(proto.metadata.Pull, pullRequestToMessage(have), pullFrameFromMessage, signal),
    lookup: async (repo, reference, signal) =>
      await metadata.ask(
        proto.metadata.Lookup,
        imageRequestToMessage(repo, reference),
        ({ changes }) => changes.map((change) => bytes(change)),
        signal,
      ),
    lastValues: unary(metadata, proto.metadata.LastValues, lastValuesQuestionToMessage, lastValuesFromMessage),
    historyCoverage: async (signal) =>
      await metadata.ask(proto.metadata.HistoryCoverage, {}, historyCoverageFromMessage, signal),
    histories: unary(metadata, proto.metadata.Histories, historiesQuestionToMessage, historiesFromMessage),
    describeImage: async (repo, reference, signal, lease) =>
      await metadata.ask(
        proto.metadata.DescribeImage,
        { ...imageRequestToMessage(repo, reference), ...leaseToMessage(lease) },
        imageStateFromMessage,
        signal,
      ),
    lastPulls: async (repository, names, signal) =>
      await metadata.ask(
        proto.metadata.LastPulls,
        { repository, references: [...names] },
        (answer) => pullTimesFromMessage(answer, names.length),
        signal,
      ),
    edgeRecords: async (request, signal) =>
      await metadata.ask(proto.metadata.EdgeRecords, { json: JSON.stringify(request) }, edgePageFromMessage, signal),
    repositoryPulls: async (after, signal) =>
      await metadata.ask(proto.metadata.RepositoryPulls, { after: after ?? "" }, repositoryPullsFromMessage, signal),
    audit: unary(metadata, proto.metadata.Audit, auditRequestToMessage, auditAnswerFromMessage),
    auditLane: (lane, known, signal) =>
      metadata.stream(proto.metadata.AuditLane, auditLaneRequestToMessage(lane, known), laneFrameFromMessage, signal),
    ...blobCallsOver(proto, lines),
    close: () => {
      for (const line of Object.values(lines)) line.close();
    },
  };
}

function blobCallsOver(proto: Proto, { control, metadata, blobs, urgent }: Lines) {
  const chunksOf = <Request>(
    method: Method<Request, unknown>,
    request: Request,
    signal: AbortSignal,
    { connection = 0, onProgress, isUrgent }: ReadOptions = {},
  ): AsyncIterable<Uint8Array> => {
    const open = (calls: Http2Calls) =>
      calls.stream({ ...method, bytesMax: CHUNK_MESSAGE_BYTES_MAX, onProgress }, request, chunkData, signal);
    return isUrgent === true ? open(urgent) : blobs.stream(connection, open);
  };
  return {
    have: async (repo, digests, signal, pinMs) =>
      // Not over the connection for blobs: a client waits for this answer, which would have to wait behind a layer that
      // is being sent.
      await metadata.ask(
        proto.blobs.Have,
        haveRequestToMessage(repo, digests, pinMs),
        ({ found }) => found.map((blob) => blobFoundFromMessage(blob)),
        signal,
      ),
    keep: async (digests, signal, pinMs) =>
      await blobs.first.ask(
        proto.blobs.Keep,
        haveRequestToMessage(undefined, digests, pinMs),
        ({ found }) => found.map((blob) => blobFoundFromMessage(blob)),
        signal,
      ),
    checkStore: async ({ after = "", isDeep }, signal) =>
      await metadata.ask(proto.blobs.CheckStore, { after, isDeep }, storeCheckPageFromMessage, signal),
    hold: unary(metadata, proto.blobs.Hold, holdRequestToMessage, ({ isHeld }) => isHeld),
    settle: async (members, signal) =>
      await metadata.ask(
        proto.blobs.Settle,
        { members: [...members] },
        ({ held }) => decodeVersionVector(held),
        signal,
      ),
    purge: unary(metadata, proto.blobs.Purge, purgeStepToMessage, purgeAnswerFromMessage),
    offer: unary(metadata, proto.blobs.OfferUploads, offersToMessage, () => undefined),
    collect: async (action, signal) =>
      await metadata.ask(proto.blobs.Collect, { action }, collectAnswerFromMessage, signal),
    chooseFetcher: async (digest, node, signal) =>
      await control.ask(proto.blobs.ChooseFetcher, { digest, node }, fetcherFromMessage, signal),
    askUpstream: unary(metadata, proto.blobs.AskUpstream, upstreamQuestionToMessage, upstreamAnswerFromMessage),
    reserveBandwidth: async (targetRegion, signal) =>
      await control.ask(proto.blobs.ReserveBandwidth, { targetRegion }, ({ waitMs }) => milliseconds(waitMs), signal),
    readUpload: (upload, signal, via) => chunksOf(proto.blobs.ReadUpload, { upload }, signal, via),
    readBatch: (request, signal, via) => chunksOf(proto.blobs.ReadBatch, batchRequestToMessage(request), signal, via),
    readBlob: (digest, offset, signal, options = {}) =>
      chunksOf(proto.blobs.Read, readRequestToMessage(digest, offset, options), signal, options),
  } satisfies Partial<PeerLink>;
}
