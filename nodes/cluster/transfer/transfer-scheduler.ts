import PQueue from "p-queue";
import type { FetchedFrom } from "./fetched-blob.ts";

/** Blobs that are streamed from one region or upstream at once; each takes a stream, a file and one chunk of memory. */
export const BLOB_FETCHES_MAX = 16;

/** `client`: a request waits for the transfer. It goes first, and no bandwidth limit applies. */
export type Priority = "client" | "background";

export type ScheduledTransfer = {
  /** Whether it has a reader, or is about to. */
  readonly isWaitedFor: boolean;
  /** Whether an upstream may have sent the rest already, and would have to send it again. */
  readonly isNearlyDownloaded?: boolean;
  /** Makes the transfer release its slot. It queues for another, and then resumes. */
  readonly giveWay: () => void;
};

const CLIENT_PRIORITY = 2;
const PASSING_PRIORITY = 1;

type Waiting = { readonly transfer: ScheduledTransfer; readonly id: string };
type Place = { readonly transfer: ScheduledTransfer; isGivenUp: boolean };

/** Limits concurrent blob transfers. Each source has its own slots, so a slow one delays no other. */
export class TransferScheduler {
  readonly #bySource = new Map<FetchedFrom, Places>();
  readonly #backfill = new WeakSet<ScheduledTransfer>();

  placesOf(source: FetchedFrom): Pick<Places, "isOneFree" | "take"> {
    return this.#bySource.getOrInsertComputed(source, () => new Places(this.#backfill));
  }

  markAsBackfill(transfer: ScheduledTransfer): void {
    this.#backfill.add(transfer);
  }

  /** To be called when the transfer's first reader has come, or its last has gone. */
  reconsider(transfer: ScheduledTransfer): void {
    for (const places of this.#bySource.values()) places.reconsider(transfer);
  }
}

/**
 * The slots of one source. Transfers with a waiting client go first. If transfers without one hold every slot, one is
 * preempted: over a slow link it could hold its slot for hours. Backfill that holds more than half of the slots is also
 * preempted by other background copies.
 */
class Places {
  readonly #queue = new PQueue({ concurrency: BLOB_FETCHES_MAX });
  readonly #waiting = new Set<Waiting>();
  readonly #places = new Set<Place>();
  readonly #backfill: WeakSet<ScheduledTransfer>;
  #taken = 0;

  constructor(backfill: WeakSet<ScheduledTransfer>) {
    this.#backfill = backfill;
  }

  /** Whether a slot is free and the queue is empty. */
  get isOneFree(): boolean {
    return this.#queue.size === 0 && this.#queue.pending < BLOB_FETCHES_MAX;
  }

  /** Runs `work` once a slot is free. Resolves when it is done. */
  async take(transfer: ScheduledTransfer, work: () => Promise<void>): Promise<void> {
    const priority = this.#passBackfill(transfer) ? PASSING_PRIORITY : priorityOf(transfer);
    this.#taken += 1;
    const waiting = { transfer, id: String(this.#taken) };
    this.#waiting.add(waiting);
    const done = this.#queue.add(
      async () => {
        this.#waiting.delete(waiting);
        await this.#hold(transfer, work);
      },
      { id: waiting.id, priority },
    );
    this.#makeSpace();
    await done;
  }

  reconsider(transfer: ScheduledTransfer): void {
    for (const waiting of this.#waiting) {
      if (waiting.transfer === transfer) this.#queue.setPriority(waiting.id, priorityOf(transfer));
    }
    this.#makeSpace();
  }

  async #hold(transfer: ScheduledTransfer, work: () => Promise<void>): Promise<void> {
    const place = { transfer, isGivenUp: false };
    this.#places.add(place);
    try {
      await work();
    } finally {
      this.#places.delete(place);
    }
  }

  /** Preempts a backfill transfer for `copy` if backfill has over half of the slots. Returns whether it did. */
  #passBackfill(copy: ScheduledTransfer): boolean {
    if (this.isOneFree || copy.isWaitedFor || this.#backfill.has(copy)) return false;
    const place = [...this.#places]
      .filter(({ transfer, isGivenUp }) => !isGivenUp && !transfer.isWaitedFor && this.#backfill.has(transfer))
      .at(BLOB_FETCHES_MAX / 2);
    if (place === undefined) return false;
    place.isGivenUp = true;
    place.transfer.giveWay();
    return true;
  }

  #makeSpace(): void {
    const kept = [...this.#places].filter(({ isGivenUp }) => !isGivenUp);
    const abandoned = kept.filter(({ transfer }) => !transfer.isWaitedFor);
    if (abandoned.length === 0) return;
    const wanted = [...this.#waiting].filter(({ transfer }) => transfer.isWaitedFor);
    const lacking = Math.max(0, wanted.length - (BLOB_FETCHES_MAX - kept.length));
    const movable = abandoned.filter(({ transfer }) => transfer.isNearlyDownloaded !== true);
    for (const place of movable.slice(0, lacking)) {
      place.isGivenUp = true;
      place.transfer.giveWay();
    }
  }
}

function priorityOf({ isWaitedFor }: ScheduledTransfer): number {
  return isWaitedFor ? CLIENT_PRIORITY : 0;
}
