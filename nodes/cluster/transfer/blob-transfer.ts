/**
 * Transfers one blob from other nodes or an upstream into one staging file, from the first question to the durable blob.
 * `protocol/blob-fetch` decides what to do, and this file does it. Clients read the `GrowingBlob`.
 *
 * Only one chunk is in memory at any time: the next is asked for when the last is in the file. Work on the file is done
 * in the order in which the machine asked for it.
 */

import type { NodeIdentity, Region } from "../../../shared/cluster/identity.ts";
import { OneAtATime } from "../../../shared/collections/one-at-a-time.ts";
import type { Author } from "../../../shared/crdt/register.ts";
import { InvariantError, invariant, unreachable } from "../../../shared/invariant.ts";
import { HOLDERS_ASKED_MAX } from "../../../shared/limits.ts";
import { algorithmOf, type Digest } from "../../../shared/oci/digest.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Ports } from "../../ports/ports.ts";
import { BlobFetch, type BlobFetchEffect, type BlobFetchInput } from "../../protocol/blob-fetch.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { IncomingBytes } from "../../storage/blobs/incoming-bytes.ts";
import type { PartialBlobs } from "../../storage/blobs/partial-blobs.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { Alarm } from "../runtime/alarm.ts";
import { Driver } from "../runtime/driver.ts";
import { Tasks } from "../runtime/tasks.ts";
import { countWanBytes } from "../runtime/wan-bytes.ts";
import type { BlobLocations } from "./blob-locations.ts";
import type { FetchedFrom } from "./fetched-blob.ts";
import { findHolders, findHoldersAmongNew, type HolderFound } from "./find-holders.ts";
import { type GatewayDeps, gatewayFor } from "./gateway.ts";
import { GrowingBlob } from "./growing-blob.ts";
import type { HolderSpeeds } from "./holder-speeds.ts";
import { SpeculativeRead } from "./speculative-read.ts";
import type { Priority, ScheduledTransfer, TransferScheduler } from "./transfer-scheduler.ts";
import { blobUnavailable, type GiveUpReason } from "./unavailable.ts";
import type { RouteAttempt } from "./upstream/route-attempt.ts";
import { UpstreamRoutes, type UpstreamRoutesDeps } from "./upstream/upstream-routes.ts";

export type BlobTransferDeps = UpstreamRoutesDeps &
  Pick<Ports, "clock" | "timers" | "telemetry"> & {
    readonly self: Pick<NodeIdentity, "node" | "region">;
    readonly blobs: Pick<Blobs, "open" | "commit" | "refusalOf">;
    readonly directory: Pick<PeerDirectory, "reachable" | "peer" | "peers" | "onChanged">;
    readonly reader: Pick<MetadataReader, "blobAuthors">;
    readonly ring: GatewayDeps["ring"];
    readonly locations: Pick<BlobLocations, "recall">;
    readonly partials: PartialBlobs;
    readonly scheduler: TransferScheduler;
    readonly speeds: HolderSpeeds;
  };

/** Each is called once. */
export type TransferListener = {
  /** Called when nobody may join any more. */
  readonly onOver: () => void;
  /** Called when nothing of the transfer runs any more. */
  readonly onCleared: () => void;
};

/** Values of the label `result` of `meridian_blob_fetches_total`. */
type Result = "fetched" | "unavailable" | "mismatched" | "failed" | "aborted";

type Read = BlobFetchEffect & { readonly kind: "read" };
type Reading = { readonly chunks: AsyncIterable<Uint8Array>; readonly graceMs: number; readonly signal: AbortSignal };

/** Extra patience with a gateway, whose own transfer may be queued or limited. Leaving it means a second WAN copy. */
const GATEWAY_GRACE_MS: Readonly<Record<Priority, number>> = { client: 10_000, background: 60_000 };
/** The same with a fetcher. Leaving it means a second download from the upstream. */
const FETCHER_GRACE_MS: Readonly<Record<Priority, number>> = { client: 10_000, background: 600_000 };
/** Readers that have had no byte for this long are told why, while the transfer tries further routes to the upstream. */
const FIRST_BYTE_MS = 30_000;
/** About what the buffers of a connection to an upstream hold. */
const IN_FLIGHT_BYTES = 4 * 1024 * 1024;

export class BlobTransfer implements ScheduledTransfer {
  readonly #deps: BlobTransferDeps;
  /** The repository whose reader asked first; none for a blob that is only to be kept. */
  readonly #repo: RepositoryName | undefined;
  readonly #digest: Digest;
  readonly #listener: TransferListener;
  readonly #startedMs: number;

  readonly #routes: UpstreamRoutes;
  readonly #driver: Driver<BlobFetchInput, BlobFetchEffect>;
  readonly #alarm: Alarm;
  readonly #tasks = new Tasks();
  readonly #disk = new OneAtATime();
  readonly #ending = new AbortController();
  #opened = Promise.withResolvers<GrowingBlob>();

  readonly #members = new Map<string, ReachablePeer>();
  #reading = new AbortController();
  #anticipated: SpeculativeRead | undefined;
  #arrived: Uint8Array = new Uint8Array();
  #staging: IncomingBytes | undefined;
  #blob: GrowingBlob | undefined;
  #source: FetchedFrom | undefined;
  #readers = 0;
  #hasHadClient = false;
  /** The node of this region that fetches the blob from abroad in place of this one. */
  #gateway: ReachablePeer | undefined;
  /** Whether another node reads through this one, which then must not wait for a gateway: they might wait for each other. */
  #isRelaying = false;
  #current: Read | undefined;
  /** Whether the holder is sending at the pace of a background copy. */
  #isPaced = false;
  /** Whether a background copy wants the blob, and will try again if this transfer fails. */
  #isResumable = false;
  #isOver = false;
  #cleared = Promise.resolve();

  constructor(
    deps: BlobTransferDeps,
    blob: { readonly repo: RepositoryName | undefined; readonly digest: Digest },
    listener: TransferListener,
  ) {
    this.#deps = deps;
    this.#repo = blob.repo;
    this.#digest = blob.digest;
    this.#listener = listener;
    this.#gateway = gatewayFor(deps, blob.digest);
    this.#startedMs = deps.clock.monotonicMs();
    this.#routes = new UpstreamRoutes(deps, {
      digest: blob.digest,
      ending: this.#ending.signal,
      isWaitedFor: () => this.isWaitedFor,
      gateway: () => (this.#isRelaying ? undefined : gatewayFor(deps, blob.digest)),
    });
    this.#driver = new Driver(new BlobFetch(), (effect) => this.#perform(effect));
    this.#alarm = new Alarm(deps, () => this.#give({ kind: "woke" }));
  }

  begin(): void {
    this.#reopen();
    this.#give({ kind: "begun" });
  }

  /**
   * Resolves with the blob as soon as one holder is known, or an upstream sends.
   * @throws {RegistryError} `UNAVAILABLE` when there is none.
   */
  get opened(): Promise<GrowingBlob> {
    return this.#opened.promise;
  }

  /** What is read from, or was last. */
  get source(): FetchedFrom {
    return this.#source ?? `peer:${this.#deps.self.region}`;
  }

  get isUnverified(): boolean {
    return this.#current !== undefined && !this.#members.has(this.#current.node);
  }

  get receivedBytes(): number {
    return this.#staging?.size() ?? 0;
  }

  get isNearlyDownloaded(): boolean {
    const read = this.#current;
    if (read === undefined || this.#routes.sourceNamed(read.node)?.route.kind !== "direct") return false;
    return read.size - this.receivedBytes <= IN_FLIGHT_BYTES;
  }

  get isWaitedFor(): boolean {
    return this.#readers > 0;
  }

  addReader(priority: Priority): void {
    this.#isResumable ||= priority === "background";
    if (priority === "background") return;
    this.#readers += 1;
    if (this.#readers === 1) this.#deps.scheduler.reconsider(this);
    if (this.#isPaced) this.#give({ kind: "interrupted" });
    if (this.#hasHadClient || this.#members.size > 0) return;
    this.#hasHadClient = true;
    this.#tasks.begin(async () => await this.#attempt(async () => await this.#anticipate()));
  }

  /** See `UpstreamRoutes.want`. */
  want(repo: RepositoryName | undefined, purpose: "pull" | "copy"): void {
    this.#routes.want(repo, purpose);
    if (repo === undefined || this.#deps.cachedBlobs.upstreamOf(repo) === undefined) return;
    this.#tasks.begin(async () => await this.#attempt(async () => void (await this.#routes.prepare())));
  }

  /** See `UpstreamRoutes.serve`. */
  serveAsFetcher(repo: RepositoryName | undefined): AbortSignal {
    const serving = this.#routes.serve(repo);
    if (!serving.aborted) this.relay();
    return serving;
  }

  /** Makes this node the gateway, whatever its own ring says. */
  relay(): void {
    this.#isRelaying = true;
    if (this.#current === undefined || !this.#mustLeave(this.#current)) return;
    this.#reading.abort(new Error("this node is the gateway now"));
    this.#give({ kind: "broke", read: this.#current.read });
  }

  /**
   * Without readers the transfer goes on as long as nobody else needs its place: a blob that was asked for once will be
   * asked for again.
   */
  removeReader(priority: Priority): void {
    if (priority === "background") return;
    this.#readers -= 1;
    if (this.#readers === 0) this.#deps.scheduler.reconsider(this);
  }

  /** Ends the current read, and keeps what has landed. */
  giveWay(): void {
    this.#abandon();
    this.#give({ kind: "interrupted" });
  }

  /** Ends the transfer and its readers. Resolves when nothing of it runs any more. */
  async stop(message = "the node is shutting down"): Promise<void> {
    this.#end("aborted", new RegistryError("UNAVAILABLE", undefined, { message }));
    await this.#cleared;
  }

  #give(event: WithoutTime<BlobFetchInput>): void {
    if (!this.#isOver) this.#driver.give({ ...event, nowMs: this.#deps.clock.monotonicMs() });
  }

  #perform(effect: BlobFetchEffect): void {
    switch (effect.kind) {
      case "search":
        return this.#tasks.begin(async () => await this.#search(effect.round));
      case "fall-back":
        return this.#tasks.begin(async () => await this.#attempt(async () => await this.#fallBack()));
      case "read":
        return this.#beginReading(effect);
      case "keep":
        return this.#keep(this.#arrived);
      case "leave":
        return this.#reading.abort(new Error("this holder is left"));
      case "restart":
        return this.#onDisk(async (blob) => await blob.restart());
      case "blame":
        return this.#blame(effect);
      case "hash":
        return this.#onDisk(async () => await this.#hash());
      case "commit":
        return this.#onDisk(async (blob) => await this.#commit(blob));
      case "give-up":
        return this.#tasks.begin(async () => await this.#giveUp(effect.reason));
      case "wake":
        return this.#alarm.setTo(effect.atMs);
      default:
        return unreachable(effect);
    }
  }

  /**
   * Looks for holders, and asks twice as many peers at once in each further round: those found before have not
   * delivered, and one that can may be farther away.
   */
  async #search(round: number): Promise<void> {
    const { directory, locations, holderPrefetch, timers } = this.#deps;
    const { signal } = this.#ending;
    const question = {
      repo: this.#repo,
      digest: this.#digest,
      peers: directory.reachable(),
      askedAtOnce: HOLDERS_ASKED_MAX * 2 ** (round - 1),
      onFound: (found: HolderFound) => {
        this.#found(found);
        return true;
      },
    };
    const report = round === 1 ? holderPrefetch.reportOn(this.#repo, this.#digest) : undefined;
    // The report may be outdated, so the peers count as not asked: if the upstream fails, a second round asks them.
    const peersLeft =
      report !== undefined && !(await report.isHeld)
        ? question.peers.length
        : await (locations.recall(question, signal) ?? findHolders(question, timers, signal));
    // If the anticipated read was not used by now, its node has not answered, and others wait for its place.
    this.#abandon();
    if (this.#members.size === 0) await findHoldersAmongNew(question, this.#deps, signal);
    this.#give({ kind: "searched", peersLeft, mayFallBack: this.#deps.cachedBlobs.hasUpstreams });
  }

  async #fallBack(): Promise<void> {
    const source = await this.#routes.next();
    if (source === undefined) return this.#give({ kind: "fallback", holder: undefined });
    const { error } = this.#routes;
    if (error !== undefined && this.#deps.clock.monotonicMs() - this.#startedMs > FIRST_BYTE_MS) {
      this.#opened.reject(error);
      this.#reopen();
    }
    // Placement fetches every cached image whole, and so will try again.
    this.#isResumable = true;
    const unmeasured = { isNear: false, roundTripMs: undefined, bytesPerMs: undefined };
    this.#give({ kind: "fallback", holder: { ...unmeasured, node: source.name, size: source.route.blob.size } });
  }

  /**
   * Begins to read from the nearest node that announced the blob, while that node is still being asked whether it holds
   * it. This takes a place like any read, but only when one is free at once, and gives it back at its end.
   */
  async #anticipate(): Promise<void> {
    const { directory, scheduler } = this.#deps;
    if (!scheduler.isOneFree || this.#gateway !== undefined) return;
    await scheduler.take(this, async () => {
      const authors = await this.#authors();
      const names = new Set(authors.map(({ node }) => node));
      const nearest = directory.reachable().find(({ nodeInfo }) => names.has(nodeInfo.node));
      if (nearest === undefined || this.#isOver || this.#members.size > 0 || !this.isWaitedFor) return;
      this.#anticipated = new SpeculativeRead(nearest, this.#digest, { repo: this.#repo });
      await this.#anticipated.over;
    });
  }

  /** Returns the anticipated read if it is the one that `read` asks for, and ends it otherwise. */
  #anticipatedFor({ node, offset }: Read): SpeculativeRead | undefined {
    const anticipated = this.#anticipated;
    if (anticipated?.node !== node || offset !== 0) return this.#abandon();
    this.#anticipated = undefined;
    return anticipated;
  }

  #abandon(): undefined {
    const anticipated = this.#anticipated;
    this.#anticipated = undefined;
    if (anticipated !== undefined) this.#tasks.begin(async () => await anticipated.abandon());
  }

  #found({ member, blob }: HolderFound): void {
    const gateway = this.#gateway;
    if (member.nodeInfo.node === gateway?.nodeInfo.node) this.#gateway = undefined;
    // The machine takes the gateway for a near holder: it prefers it, and goes abroad if it fails.
    const isAbroad = member.nodeInfo.region !== this.#deps.self.region;
    if (isAbroad && gateway !== undefined && !this.#members.has(gateway.nodeInfo.node)) {
      this.#addHolder(gateway, blob.size);
    }
    this.#addHolder(member, blob.size);
  }

  #isFromGateway({ node }: Read): boolean {
    return node === this.#gateway?.nodeInfo.node;
  }

  /** Reports whether the read goes through a node that may be waiting for this one. */
  #mustLeave(read: Read): boolean {
    if (this.#members.has(read.node)) return this.#isRelaying && this.#isFromGateway(read);
    const source = this.#routes.sourceNamed(read.node);
    // An unknown source was dropped as circular while its bytes were being hashed.
    return source === undefined || this.#routes.dropIfCircular(source);
  }

  #addHolder(member: ReachablePeer, size: number): void {
    const { node, region } = member.nodeInfo;
    this.#members.set(node, member);
    const holder = {
      node,
      isNear: region === this.#deps.self.region,
      size,
      roundTripMs: member.roundTripMs,
      bytesPerMs: this.#deps.speeds.bytesPerMs(node),
    };
    this.#give({ kind: "found", holder });
  }

  #beginReading(read: Read): void {
    if (this.#mustLeave(read)) return this.#give({ kind: "broke", read: read.read });
    this.#current = read;
    this.#isPaced = false;
    this.#blob?.expect(read.size);
    const source = this.#routes.sourceNamed(read.node);
    if (source === undefined) this.#readFromHolder(read);
    else this.#readFromUpstream(read, source);
  }

  #readFromUpstream(read: Read, source: RouteAttempt): void {
    const { peer, blob } = source.route;
    this.#source = peer === undefined ? `upstream:${blob.from.rule.prefix}` : `peer:${peer.nodeInfo.region}`;
    this.#reading = new AbortController();
    const { signal } = this.#reading;
    const run = async (): Promise<void> => {
      if (signal.aborted) return;
      this.#isPaced = peer !== undefined && !this.isWaitedFor;
      const graceMs = peer === undefined ? 0 : FETCHER_GRACE_MS[this.#isPaced ? "background" : "client"];
      await this.#read(read, peer, { chunks: source.read(read.offset, this.#isPaced, signal), graceMs, signal });
    };
    this.#tasks.begin(async () => {
      await this.#disk.run(async () => await this.#stage(read));
      if (!this.#isOver) await (peer === undefined ? this.#deps.scheduler.take(this, run) : run());
    });
  }

  #readFromHolder(read: Read): void {
    const member = this.#members.get(read.node);
    invariant(member !== undefined, "a machine reads from whom it was told of");
    const isRelayed = this.#isFromGateway(read);
    this.#source = `peer:${member.nodeInfo.region}`;
    const anticipated = this.#anticipatedFor(read);
    const reading = anticipated?.reading ?? new AbortController();
    this.#reading = reading;
    const run = async (): Promise<void> => {
      const { signal } = reading;
      if (signal.aborted) return;
      this.#isPaced = anticipated === undefined && !this.isWaitedFor;
      const options = { repo: this.#repo, isBackground: this.#isPaced, isRelayed };
      const chunks = anticipated?.chunks() ?? member.link.readBlob(this.#digest, read.offset, signal, options);
      const graceMs = isRelayed ? GATEWAY_GRACE_MS[this.#isPaced ? "background" : "client"] : 0;
      await this.#read(read, member, { chunks, graceMs, signal });
    };
    this.#tasks.begin(async () => {
      // Queued, because this read may be interrupted, and the next one begin, while the file is being opened.
      await this.#disk.run(async () => await this.#stage(read));
      // A relayed read takes its place at the gateway only, or two nodes could fill theirs waiting for each other.
      const hasPlace = anticipated !== undefined || isRelayed;
      if (!this.#isOver) await (hasPlace ? run() : this.#deps.scheduler.take(this, run));
      await anticipated?.abandon();
    });
  }

  /** Opens the staging file on the first call. */
  async #stage({ node, size }: Read): Promise<void> {
    // Whether an upstream has the blob shows only when it sends.
    const isHeld = this.#members.has(node);
    await this.#attempt(async () => {
      if (this.#isOver) return;
      if (this.#blob !== undefined) return isHeld ? this.#opened.resolve(this.#blob) : undefined;
      const { blobs, partials } = this.#deps;
      const staging = await partials.stage(this.#digest, size, this.#isResumable);
      this.#staging = staging;
      this.#blob = new GrowingBlob(staging, size, {
        openStored: async (span) => await blobs.open(this.#digest, { firstSpan: () => span }),
        refusalOf: (cause) => blobs.refusalOf(cause),
      });
      if (isHeld) this.#opened.resolve(this.#blob);
      this.#onDisk(async () => await staging.expect(size));
      if (staging.size() > 0) this.#give({ kind: "resumed", bytes: staging.size() });
    });
  }

  async #read(
    { read, node }: Read,
    peer: ReachablePeer | undefined,
    { chunks, graceMs, signal }: Reading,
  ): Promise<void> {
    const startedMs = this.#deps.clock.monotonicMs();
    let bytes = 0;
    try {
      this.#give({ kind: "asked", read, graceMs });
      for await (const chunk of chunks) {
        // An empty chunk does not count: the holder still owes bytes.
        if (chunk.length === 0) continue;
        bytes += chunk.length;
        if (peer !== undefined) this.#countBytes(peer.nodeInfo.region, chunk.length);
        await this.#receive(read, chunk);
        if (signal.aborted) return;
        this.#give({ kind: "asked", read, graceMs });
      }
      this.#give({ kind: "ended", read });
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      if (signal.aborted) return;
      if (this.#members.has(node)) {
        this.#deps.telemetry.log("warn", "a peer broke off the transfer of a blob", {
          digest: this.#digest,
          node,
          cause,
        });
      }
      this.#give({ kind: "broke", read });
    } finally {
      const holder = this.#members.get(node)?.nodeInfo.node;
      if (holder !== undefined) this.#deps.speeds.note(holder, bytes, this.#deps.clock.monotonicMs() - startedMs);
    }
  }

  #keep(chunk: Uint8Array): void {
    this.#onDisk(async (blob) => {
      await blob.append(chunk);
      this.#opened.resolve(blob);
    });
  }

  /** Resolves when the chunk's memory may be used again. */
  async #receive(read: number, chunk: Uint8Array): Promise<void> {
    this.#arrived = chunk;
    this.#give({ kind: "received", read, bytes: chunk.length });
    await this.#disk.run(async () => {});
  }

  async #hash(): Promise<void> {
    const actual = await this.#staging?.digest(algorithmOf(this.#digest));
    this.#give({ kind: "hashed", isRight: actual === this.#digest });
  }

  async #commit(blob: GrowingBlob): Promise<void> {
    const { blobs, clock, telemetry } = this.#deps;
    invariant(this.#staging !== undefined, "what is committed was staged");
    this.#opened.resolve(blob);
    blob.seal();
    // Commits without the repository, which links the blob through a manifest or on another node. A link written here
    // would bring back one that was deleted while the bytes were on their way.
    await blobs.commit(this.#staging, this.#digest);
    telemetry.observe("meridian_blob_fetch_duration_seconds", {}, (clock.monotonicMs() - this.#startedMs) / 1000);
    this.#end("fetched");
  }

  async #giveUp(reason: GiveUpReason): Promise<void> {
    await this.#attempt(async () => {
      const error = this.#routes.error ?? blobUnavailable(this.#deps, this.#digest, await this.#authors(), reason);
      this.#end(reason === "wrong" ? "mismatched" : "unavailable", error);
    });
  }

  async #authors(): Promise<readonly Author[]> {
    return this.#repo === undefined ? [] : await this.#deps.reader.blobAuthors(this.#repo, this.#digest);
  }

  /** Queues work on the file. It is done in the order of the calls. */
  #onDisk(work: (blob: GrowingBlob) => Promise<void>): void {
    const blob = this.#blob;
    invariant(blob !== undefined, "a file is opened before anything is read");
    this.#tasks.begin(
      async () =>
        await this.#disk.run(async () => {
          await this.#attempt(async () => {
            if (!this.#isOver) await work(blob);
          });
        }),
    );
  }

  /** Ends the transfer when this node's own disk refuses: no other holder could help. */
  async #attempt(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (cause) {
      this.#end("failed", this.#deps.blobs.refusalOf(cause));
    }
  }

  /** Ends the transfer. After this, only the cleaning up is left. */
  #end(result: Result, error?: unknown): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#listener.onOver();
    if (result === "fetched") this.#blob?.complete();
    else this.#blob?.fail(error);
    this.#opened.reject(error);
    this.#alarm.cancel();
    this.#ending.abort(new Error("the transfer is over"));
    this.#reading.abort(new Error("the transfer is over"));
    this.#abandon();

    const { telemetry } = this.#deps;
    telemetry.count("meridian_blob_fetches_total", { result });
    if (result !== "fetched") {
      // Only a failure of this node's own disk is worth a stack trace.
      const why = result === "failed" ? { error } : { problem: messageOf(error) };
      telemetry.log("warn", "could not fetch a blob", { digest: this.#digest, repo: this.#repo, result, ...why });
    }
    const isInterrupted = result === "unavailable" || result === "aborted";
    this.#cleared = this.#clear(isInterrupted && !this.#routes.mayHaveSentWrongBytes);
  }

  async #clear(isInterrupted: boolean): Promise<void> {
    await this.#tasks.ended();
    try {
      if (this.#staging !== undefined) await this.#deps.partials.release(this.#staging, isInterrupted);
    } catch (cause) {
      // The next start of the node removes the file.
      this.#deps.telemetry.log("warn", "could not remove the bytes of an ended transfer", {
        digest: this.#digest,
        cause,
      });
    }
    this.#listener.onCleared();
  }

  #blame({ nodes: senders, fault }: BlobFetchEffect & { readonly kind: "blame" }): void {
    const { telemetry } = this.#deps;
    for (const name of senders) this.#routes.sourceNamed(name)?.blame(fault);
    const nodes = senders.filter((name) => this.#members.has(name));
    if (nodes.length > 0) {
      telemetry.log("error", "a peer sent wrong bytes for a blob", { digest: this.#digest, nodes, fault });
    }
    // The size was wrong as well, so readers that join from here on wait until the next holder is read from.
    if (fault !== "wrong-digest") this.#reopen();
    for (const node of nodes) {
      const source = this.#members.get(node)?.nodeInfo.region ?? "unknown";
      telemetry.count("meridian_blob_mismatches_total", { source });
    }
  }

  #reopen(): void {
    const earlier = this.#opened;
    this.#opened = Promise.withResolvers();
    earlier.resolve(this.#opened.promise);
    // There may be no reader to hear of a rejection.
    for (const { promise } of [earlier, this.#opened]) promise.catch(() => undefined);
  }

  #countBytes(source: Region, bytes: number): void {
    const { self, telemetry } = this.#deps;
    countWanBytes(telemetry, { source, target: self.region, kind: "blob" }, bytes);
  }
}

type WithoutTime<Input> = Input extends unknown ? Omit<Input, "nowMs"> : never;
