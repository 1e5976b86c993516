/**
 * Checks the part of I20 that concerns the wire: a publisher sends ops only while it has credit from its follower,
 * however slow that is; no batch is larger than a batch may be, and no frame larger than a message; a node serves
 * three bootstraps at most. It watches each stream where the serving node hands it to the network, and counts for
 * itself.
 *
 * `footprint.ts` looks inside the node. No simulated run shows its bytes of memory, or how long a turn of the event
 * loop takes: the benches and the tests of hostile peers do.
 */
import type { PeerService, PublisherFrame, PullFrame, SubscriberFrame } from "../../nodes/ports/peers.ts";
import { OP_BATCH_BYTES_MAX, OP_BATCH_OPS_MAX, OP_CREDIT_BYTES, RPC_MESSAGE_BYTES_MAX } from "../../shared/limits.ts";
import type { Findings } from "../model/findings.ts";

/** Bytes that both ends count for a batch on top of its ops. */
const BATCH_OVERHEAD_BYTES = 64;
/** Sessions that may read much of one node's live index at once. Source: the failure catalogue, row 50. */
const BOOTSTRAPS_MAX = 3;

/** Bytes of ops on one stream: those that the follower has granted, and those sent. */
type Account = { granted: number; sent: number };

export class Bounds {
  readonly #findings: Findings;

  constructor(findings: Findings) {
    this.#findings = findings;
  }

  /** Wraps `service` to check what it sends. */
  watching(service: PeerService, holder: string): PeerService {
    const bootstraps = new Set<AsyncIterable<PullFrame>>();
    return (caller) => {
      const calls = service(caller);
      const stream = `${holder} to ${caller.node}`;
      return {
        ...calls,
        replicate: (acks, signal) => {
          const account = { granted: OP_CREDIT_BYTES, sent: 0 };
          return this.#published(calls.replicate(granting(acks, account), signal), account, stream);
        },
        pull: (have, signal) => this.#pulled(calls.pull(have, signal), bootstraps, stream),
      };
    };
  }

  async *#published(
    frames: AsyncIterable<PublisherFrame>,
    account: Account,
    stream: string,
  ): AsyncGenerator<PublisherFrame, void> {
    for await (const frame of frames) {
      if (frame.kind === "ops") {
        const what = (): string =>
          `${stream}: sent ${account.sent} bytes of ops and then more, of ${account.granted} granted`;
        this.#findings.expect(account.sent < account.granted, "I20 bounds", what);
        account.sent += BATCH_OVERHEAD_BYTES + this.#sizeOfBatch(frame.batch.ops, stream);
      }
      yield frame;
    }
  }

  async *#pulled(
    frames: AsyncIterable<PullFrame>,
    bootstraps: Set<AsyncIterable<PullFrame>>,
    stream: string,
  ): AsyncGenerator<PullFrame, void> {
    using _ = { [Symbol.dispose]: () => void bootstraps.delete(frames) };
    let liveBytes = 0;
    for await (const frame of frames) {
      if (frame.kind === "ops") this.#sizeOfBatch(frame.batch.ops, stream);
      if (frame.kind === "live") {
        const bytes = sizeOf(frame.changes);
        liveBytes += bytes;
        const { size } = liveBytes < OP_BATCH_BYTES_MAX ? bootstraps : bootstraps.add(frames);
        this.#findings.expect(
          bytes <= RPC_MESSAGE_BYTES_MAX,
          "I20 bounds",
          () => `${stream}: a frame of ${bytes} bytes`,
        );
        this.#findings.expect(size <= BOOTSTRAPS_MAX, "I20 bounds", () => `${stream}: one of ${size} bootstraps`);
      }
      // Its source has nothing more to do for it, and counts it out a moment before this loop could.
      if (frame.kind === "end") bootstraps.delete(frames);
      yield frame;
    }
  }

  #sizeOfBatch(ops: readonly Uint8Array[], stream: string): number {
    const bytes = sizeOf(ops);
    // A single op may be larger, because a manifest may travel in it.
    const isFair = ops.length <= OP_BATCH_OPS_MAX && (ops.length === 1 || bytes <= OP_BATCH_BYTES_MAX);
    this.#findings.expect(isFair, "I20 bounds", () => `${stream}: a batch of ${ops.length} ops with ${bytes} bytes`);
    return bytes;
  }
}

async function* granting(
  acks: AsyncIterable<SubscriberFrame>,
  account: Account,
): AsyncGenerator<SubscriberFrame, void> {
  for await (const frame of acks) {
    if (frame.kind === "credit") account.granted = Math.max(account.granted, frame.granted);
    yield frame;
  }
}

function sizeOf(all: readonly Uint8Array[]): number {
  return all.reduce((sum, { length }) => sum + length, 0);
}
