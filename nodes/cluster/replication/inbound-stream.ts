/**
 * Reads one peer's stream of ops, and feeds it in order to the replication state machine. Backpressure has three
 * sources: the number of batches being committed, flow-control credit (granted for committed batches), and each
 * origin's rate limit.
 */

import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { invariant, unreachable } from "../../../shared/invariant.ts";
import type { OpBatch, PublisherFrame, SubscriberFrame } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { Credit, creditOf } from "../../protocol/replication/credit.ts";
import { FrameAges } from "../../protocol/replication/frame-ages.ts";
import type { ReplicationInput } from "../../protocol/replication/replication-io.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { IdleTimeout } from "../runtime/idle-timeout.ts";
import { LatestMailbox } from "../runtime/latest.ts";
import { Notifier } from "../runtime/notifier.ts";
import { commitReceived } from "./commit-received.ts";
import type { CompareChains } from "./compare-chains.ts";
import { HEARTBEAT_PERIOD_MS_MAX } from "./publish.ts";
import { classifyStreamError } from "./pull-session.ts";

/** Maximum number of batches being committed. At this number the stream is not read. */
const INFLIGHT_BATCHES_MAX = 4;
/**
 * Maximum time without a frame. A publisher sends one every few seconds (`HEARTBEAT_PERIOD_MS_MAX`), but a batch counts
 * only when it is complete: one of `OP_BATCH_BYTES_MAX` comes in time at 5 KiB/s. Handshakes find a dead link sooner.
 */
const IDLE_TIMEOUT_MS = 15_000;

invariant(HEARTBEAT_PERIOD_MS_MAX * 2 < IDLE_TIMEOUT_MS, "a publisher may be late once");

export type InboundStreamDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly directory: Pick<PeerDirectory, "peer">;
  readonly metadata: Metadata;
  /** Feeds the state machine, which may call `apply`, `throttle` or `end` before this returns. */
  readonly dispatch: (input: ReplicationInput) => void;
  /** The hash of this node's version vector. */
  readonly ownHash: () => Uint8Array;
  readonly chains: Pick<CompareChains, "receive">;
};

export type StreamEnd = "ended" | "broken" | "refused";

/**
 * `merged`: the whole batch is durable. `quarantined` is no failure of the stream, which goes on: it may bring the ops of
 * other origins too.
 */
export type BatchOutcome = "merged" | "quarantined" | "refused";

export class InboundStream {
  readonly #deps: InboundStreamDeps;
  readonly #member: ReachablePeer;
  readonly #controller = new AbortController();
  readonly #frames = new LatestMailbox<SubscriberFrame>();
  readonly #credit = new Credit();
  readonly #applied = new Notifier();
  readonly #ages: FrameAges;
  #applying = 0;
  /** The total credit of the batches that were passed to `apply`. */
  #acceptedCredit = 0;
  #throttledUntilMs = Number.NEGATIVE_INFINITY;

  constructor(deps: InboundStreamDeps, member: ReachablePeer) {
    this.#deps = deps;
    this.#member = member;
    this.#ages = new FrameAges(this.#nowMs());
  }

  /** Sends a frame to the publisher. It replaces an unsent frame of the same kind. */
  send(frame: SubscriberFrame): void {
    this.#frames.put(frame);
  }

  end(reason: unknown): void {
    this.#controller.abort(reason);
  }

  throttle(untilMs: number): void {
    this.#throttledUntilMs = untilMs;
  }

  async apply(batch: OpBatch): Promise<BatchOutcome> {
    const { metadata } = this.#deps;
    this.#applying += 1;
    this.#acceptedCredit += creditOf(batch);
    const arrivedMs = this.#nowMs();
    const isCommitted = await commitReceived(this.#deps, this.#member, { kind: "ops", batch });
    this.#applying -= 1;
    this.#applied.notify();
    this.#grantCredit(creditOf(batch), this.#nowMs() - arrivedMs);
    if (!isCommitted) return "refused";
    if (metadata.upto(batch.origin) >= batch.from + batch.ops.length - 1) return "merged";
    return metadata.quarantined().some(({ origin }) => origin === batch.origin) ? "quarantined" : "refused";
  }

  /** Reads until either side ends the stream. */
  async read(): Promise<StreamEnd> {
    const { signal } = this.#controller;
    const idleTimeout = new IdleTimeout(this.#deps, IDLE_TIMEOUT_MS, () => this.end(new Error("fell silent")));
    try {
      for await (const frame of this.#member.link.replicate(this.#frames, signal)) {
        if (signal.aborted) break;
        idleTimeout.pause();
        await this.#handleFrame(frame);
        idleTimeout.reset();
      }
      return signal.aborted ? "broken" : "ended";
    } catch (cause) {
      return classifyStreamError(this.#deps, this.#member, cause);
    } finally {
      idleTimeout.cancel();
      this.#frames.close();
    }
  }

  async #handleFrame(frame: PublisherFrame): Promise<void> {
    const { dispatch, ownHash } = this.#deps;
    const peer = this.#member.address;
    const nowMs = this.#nowMs();
    switch (frame.kind) {
      case "heads": {
        const { held, chains, sentMs, closedAgoMs = 0 } = frame;
        this.#deps.chains.receive(this.#member, held, chains);
        dispatch({ kind: "heads", peer, held, closedAgoMs: closedAgoMs + this.#frameAgeMs(sentMs), nowMs });
        return;
      }
      case "heartbeat": {
        const { hash, closedAgoMs, sentMs } = frame;
        const isSame = hash === undefined ? undefined : Buffer.compare(hash, ownHash()) === 0;
        const ageMs = this.#frameAgeMs(sentMs);
        const agoMs = closedAgoMs === undefined ? undefined : closedAgoMs + ageMs;
        dispatch({ kind: "heartbeat", peer, isSame, closedAgoMs: agoMs, nowMs });
        return;
      }
      case "lost":
        dispatch({ kind: "lost", peer, origin: frame.origin, nowMs });
        return;
      case "ops":
        this.#receive(frame.batch);
        return await this.#waitForCapacity();
      default:
        unreachable(frame);
    }
  }

  /** Returns how long ago a frame was sent. Uses the current round trip, because a stream may last for weeks. */
  #frameAgeMs(sentMs: number | undefined): number {
    const { nodeInfo, roundTripMs } = this.#member;
    const oneWayMs = (this.#deps.directory.peer(nodeInfo.node)?.roundTripMs ?? roundTripMs) / 2;
    return sentMs === undefined ? oneWayMs : this.#ages.onFrame(sentMs, oneWayMs, this.#nowMs());
  }

  #receive(batch: OpBatch): void {
    const bytes = creditOf(batch);
    if (!this.#credit.receive(bytes)) throw new MalformedBytesError("a publisher sends more than it was granted");
    const acceptedBefore = this.#acceptedCredit;
    this.#deps.dispatch({ kind: "received", peer: this.#member.address, batch, nowMs: this.#nowMs() });
    const dropped = bytes - (this.#acceptedCredit - acceptedBefore);
    if (dropped > 0) this.#grantCredit(dropped, 0);
  }

  async #waitForCapacity(): Promise<void> {
    const { signal } = this.#controller;
    while (this.#applying >= INFLIGHT_BATCHES_MAX && !signal.aborted) await this.#applied.next(signal);
    const waitMs = Math.ceil(this.#throttledUntilMs - this.#nowMs());
    if (waitMs > 0) await this.#deps.timers.sleep(waitMs, signal);
  }

  #grantCredit(bytes: number, queuedMs: number): void {
    const granted = this.#credit.apply(bytes, queuedMs);
    if (granted !== undefined) this.send({ kind: "credit", granted });
  }

  #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }
}
