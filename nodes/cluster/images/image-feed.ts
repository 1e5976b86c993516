/**
 * Delivers changed images to background workers, so that their cost scales with changes, not with registry size.
 * Each subscriber gets pages from three sources, at its own pace:
 *
 *   changes   the change log, from its cursor on
 *   sweep     all manifests for a new subscriber; later, those affected when its rules (their *fingerprint*) change
 *   pending   the manifests that it has marked for a retry
 *
 * Cursors, sweeps and pending sets are saved together, every few seconds and at a stop. A restart resumes from there.
 */
import type { Ports } from "../../ports/ports.ts";
import {
  type Checkpoint,
  readCheckpoint,
  rowsToTrim,
  type SubscriberValues,
  writeCheckpoint,
} from "../../storage/feed/checkpoint.ts";
import { PendingSet } from "../../storage/feed/pending-set.ts";
import { Images } from "../../storage/images/images.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { StoredView } from "../../storage/rows/view.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Progress, Workers } from "../runtime/worker.ts";
import { ImageLoader } from "./image-loader.ts";
import type { Subscriber } from "./subscriber.ts";
import { Subscription } from "./subscription.ts";

const CHECKPOINT_PERIOD_MS = 5_000;
/** A subscriber with more unsaved edits triggers an early checkpoint. */
const UNSAVED_EDITS_MAX = 2_000;

type ImageFeedDeps = Pick<Ports, "kv" | "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly workers: Pick<Workers, "add">;
};

export class ImageFeed {
  readonly images: Images;
  /** False after a crash, which loses the pending entries that were added outside a page handler. */
  readonly wasStoppedCleanly: boolean;
  readonly #deps: ImageFeedDeps;
  readonly #loader: ImageLoader;
  readonly #subscriptions: Subscription[] = [];
  readonly #progressed = new Notifier();
  readonly #editLimitReached = new Notifier();
  readonly #valuesToPersist = new Map<string, () => SubscriberValues>();
  #saved: Checkpoint;

  private constructor(deps: ImageFeedDeps, saved: Checkpoint) {
    const { metadata, timers, workers } = deps;
    this.images = new Images(metadata.bulkReads);
    this.wasStoppedCleanly = saved.stoppedBoot === metadata.self.boot - 1;
    this.#deps = deps;
    this.#loader = new ImageLoader(this.images, metadata.changeLog);
    this.#saved = saved;
    workers.add({
      name: "feed",
      startDelayMs: CHECKPOINT_PERIOD_MS,
      work: async () => await this.#save(undefined),
      waitForWork: async (signal) => {
        await this.#progressed.next(signal);
        await this.#editLimitReached.nextWithin(timers, CHECKPOINT_PERIOD_MS, signal);
      },
      backlog: () => metadata.changeLog.head - this.#saved.tail,
      close: async () => {
        await this.#save(metadata.self.boot);
      },
    });
  }

  static async open(deps: ImageFeedDeps): Promise<ImageFeed> {
    return new ImageFeed(deps, await readCheckpoint(new StoredView(deps.kv)));
  }

  /** Call it before the workers start, and add the result to them. The cursors of absent subscribers are dropped. */
  subscribe(subscriber: Subscriber): Subscription {
    const { kv, metadata } = this.#deps;
    const stored = this.#saved.cursors[subscriber.name];
    const pending = new PendingSet(kv, subscriber.name, stored?.pending);
    const onProgress = (): void => {
      this.#progressed.notify();
      if (pending.unsavedEdits + (subscriber.rows?.unsavedEdits ?? 0) > UNSAVED_EDITS_MAX) {
        this.#editLimitReached.notify();
      }
    };
    const parts = { log: metadata.changeLog, boot: metadata.self.boot, images: this.images, loader: this.#loader };
    const subscription = new Subscription({ ...this.#deps, ...parts, pending, onProgress }, subscriber, stored);
    this.#subscriptions.push(subscription);
    return subscription;
  }

  /**
   * Saves values together with the cursors at a clean stop. Call it before the workers start.
   * @returns the values that the previous process saved; none after a crash, a restore or a run of an older release.
   */
  persistOnStop(name: string, values: () => SubscriberValues): SubscriberValues {
    this.#valuesToPersist.set(name, values);
    return (this.wasStoppedCleanly ? this.#saved.kept?.[name] : undefined) ?? {};
  }

  /**
   * Like `persistOnStop`, for a cache that listens to the change log, and must begin to in the same turn as this call.
   * @returns the saved JSON value, unless a change was logged after it was saved.
   */
  persistUntilChanged<Value extends object>(name: string, value: () => Value | undefined): Value | undefined {
    const { changeLog } = this.#deps.metadata;
    const { head, json } = this.persistOnStop(name, () => {
      const current = value();
      return current === undefined ? {} : { head: `${changeLog.head}`, json: JSON.stringify(current) };
    });
    if (json === undefined || head !== `${changeLog.head}`) return undefined;
    // oxlint-disable-next-line typescript/no-unsafe-assignment -- the checkpoint's checksum was verified
    const saved: Value = JSON.parse(json);
    return saved;
  }

  /** Writes a checkpoint, and trims the changes that every subscriber has seen. */
  async #save(stoppedBoot: number | undefined): Promise<Progress> {
    const { kv, metadata, telemetry } = this.#deps;
    this.#loader.clear();
    const kept =
      stoppedBoot === undefined ? [] : [...this.#valuesToPersist].map(([name, values]) => [name, values()] as const);
    // All subscribers' states are taken at one moment, because one may add to the pending set of another.
    const states = await Promise.all(
      this.#subscriptions.map(async (one) => ({ name: one.name, cursor: one.cursor, flush: await one.prepareFlush() })),
    );
    if (metadata.fenceReason() !== undefined) return "idle";

    const readByAll = Math.min(metadata.changeLog.head, ...states.map(({ cursor }) => cursor.position));
    metadata.changeLog.forgetBefore(readByAll);
    const trimmed = await rowsToTrim(kv, this.#saved.tail, readByAll);
    const cursors = Object.fromEntries(
      states.map(({ name, cursor, flush }) => [name, { ...cursor, pending: flush.size }]),
    );
    const checkpoint = { stoppedBoot, kept: Object.fromEntries(kept), tail: trimmed.at(-1) ?? readByAll, cursors };
    await metadata.transact(metadata.self.node, async (transaction) => {
      for (const { flush } of states) flush.write(transaction);
      if (JSON.stringify(checkpoint) !== JSON.stringify(this.#saved)) writeCheckpoint(transaction, checkpoint, trimmed);
    });
    this.#saved = checkpoint;
    for (const { flush } of states) flush.confirm();
    for (const one of this.#subscriptions) {
      telemetry.set("meridian_worker_backlog", { worker: one.name }, one.backlog());
    }
    return checkpoint.tail < readByAll || states.some(({ flush }) => flush.hasMore) ? "busy" : "idle";
  }
}
