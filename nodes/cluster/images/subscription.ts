/** A subscriber's cursor in the feed. It gets changes, *sweeps* (rescans) and its *pending* (unfinished) images. */
import { Mutex } from "../../../shared/collections/mutex.ts";
import { changedScope, matcherOf, mergeScopes, type RepositoryScope } from "../../../shared/policy/fingerprint.ts";
import { DAY_MS } from "../../../shared/units.ts";
import type { Ports } from "../../ports/ports.ts";
import type { ChangeLog } from "../../storage/feed/change-log.ts";
import type { Cursor, RowsFlush, SweepProgress } from "../../storage/feed/checkpoint.ts";
import type { PendingSet } from "../../storage/feed/pending-set.ts";
import { distinct, type Images, type Relation } from "../../storage/images/images.ts";
import { PAGE_MANIFESTS } from "../../storage/images/manifest-names.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import { DamagedRowError } from "../../storage/schema/envelope.ts";
import { pause } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Progress, Worker } from "../runtime/worker.ts";
import { ChangeAges } from "./change-ages.ts";
import type { ImageLoader } from "./image-loader.ts";
import type { FeedPage, Subscriber } from "./subscriber.ts";

/** A subscriber that is further behind gets a sweep instead, so that the log can be trimmed. */
const UNREAD_CHANGES_MAX = 1_000_000;
const IDLE_MS_MAX = 60 * 60 * 1000;

type SubscriptionDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly log: ChangeLog;
  readonly boot: number;
  readonly images: Images;
  readonly loader: ImageLoader;
  readonly pending: PendingSet;
  readonly onProgress: () => void;
};

export class Subscription implements Worker {
  readonly name: string;
  readonly startDelayMs: number | undefined;
  readonly eventDelayMs?: () => number;
  readonly pending: PendingSet;
  readonly #deps: SubscriptionDeps;
  readonly #subscriber: Subscriber;
  readonly #mutex = new Mutex();
  readonly #wakeup = new Notifier();
  #cursor: Cursor;
  #isSweepPageInFlight = false;
  #addedDuringPage: ManifestName[] | undefined;
  /** The pass over the pending set that is in progress. */
  #pendingPass: { readonly after: ManifestName | undefined } | undefined;
  #nextPassAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: SubscriptionDeps, subscriber: Subscriber, stored: Cursor | undefined) {
    this.name = subscriber.name;
    this.startDelayMs = subscriber.startDelayMs;
    this.pending = deps.pending;
    this.#deps = deps;
    this.#subscriber = subscriber;
    this.#cursor = stored ?? this.#cursorAtHead();
    deps.log.onAppended(() => this.wake());
    if (subscriber.recordsEvents === true) {
      const ages = new ChangeAges(deps.log, deps.clock, () => this.#cursor.position);
      this.eventDelayMs = () => ages.oldestMs();
    }
  }

  get cursor(): Cursor {
    return this.#cursor;
  }

  /** The number of changes that the subscriber has not seen yet. */
  get lag(): number {
    return this.#deps.log.head - this.#cursor.position;
  }

  get isDailySweepDue(): boolean {
    const { sweptAtMs = Number.NEGATIVE_INFINITY } = this.#cursor;
    return this.#subscriber.sweepsDaily === true && Math.abs(this.#deps.clock.wallMs() - sweptAtMs) >= DAY_MS;
  }

  backlog(): number {
    return this.lag + this.pending.storedSize;
  }

  wake(): void {
    this.#wakeup.notify();
  }

  /** Schedules a save of `Subscriber.rows`, after an edit outside `handle`. */
  requestCheckpoint(): void {
    this.#deps.onProgress();
  }

  /** Snapshots the pending set and the subscriber's rows for a checkpoint. */
  async prepareFlush(): Promise<RowsFlush & { readonly size: number }> {
    const hasEdits = (this.#subscriber.rows?.unsavedEdits ?? 0) > 0;
    const [pending, rows] = await Promise.all([this.pending.prepareFlush(), this.#subscriber.rows?.prepareFlush()]);
    return {
      size: pending.size,
      hasMore: rows?.hasMore ?? false,
      write: (writer) => {
        pending.write(writer);
        rows?.write(writer);
      },
      confirm: () => {
        pending.confirm();
        rows?.confirm();
        if (hasEdits) this.wake();
      },
    };
  }

  /** Delivers every manifest in `scope` to the subscriber again. */
  requestSweep(scope: RepositoryScope): void {
    if (this.#subscriber.sweeps === "never") return;
    const { sweep } = this.#cursor;
    const hasBegun = sweep !== undefined && (sweep.after !== undefined || this.#isSweepPageInFlight);
    this.#update({
      sweep: hasBegun
        ? { ...sweep, next: mergeScopes(sweep.next ?? [], scope) }
        : { ...sweep, scope: mergeScopes(sweep?.scope ?? [], scope) },
    });
    this.wake();
  }

  /** Begins a pass over the pending set within `delayMs`, or after the current pass. */
  revisit(delayMs = 0): void {
    this.#nextPassAtMs = Math.min(this.#nextPassAtMs, this.#deps.clock.monotonicMs() + delayMs);
    this.wake();
  }

  /** Adds a pending manifest from outside `handle`, and revisits it. A running handler cannot remove it. */
  addPending(name: ManifestName): void {
    this.pending.add(name);
    this.#addedDuringPage?.push(name);
    this.#deps.onProgress();
    this.revisit();
  }

  /** Delivers one page from each source, so that none starves. May also be called from a request. */
  async work(signal: AbortSignal): Promise<Progress> {
    return await this.#mutex.run(async () => {
      signal.throwIfAborted();
      const { head } = this.#deps.log;
      if (!this.#applyFingerprint()) return "idle";
      if (this.lag > 0) await this.#readChanges(signal);
      if (this.#hasCapacity()) await this.#readPending(signal);
      if (this.#hasCapacity() && this.#cursor.sweep !== undefined) await this.#readSweep(this.#cursor.sweep, signal);
      const { position, fingerprint, sweep } = this.#cursor;
      const hasMore = this.#hasCapacity() && (sweep !== undefined || this.#pendingPass !== undefined);
      return position < head || fingerprint === undefined || hasMore ? "busy" : "idle";
    });
  }

  async waitForWork(signal: AbortSignal): Promise<void> {
    const { clock, timers } = this.#deps;
    await pause(timers, this.#subscriber.batchMs, signal);
    const delayMs = this.#nextPassAtMs - clock.monotonicMs();
    const hasWork =
      !this.pending.isKnownEmpty && this.#hasCapacity() && typeof this.#subscriber.fingerprint() !== "string";
    await this.#wakeup.nextWithin(timers, hasWork ? Math.min(IDLE_MS_MAX, Math.max(1, delayMs)) : IDLE_MS_MAX, signal);
  }

  #hasCapacity(): boolean {
    return this.#subscriber.hasCapacity?.() ?? true;
  }

  /** Requests sweeps if the fingerprint (hash) of the subscriber's rules changed. False if it is off or paused. */
  #applyFingerprint(): boolean {
    const fingerprint = this.#subscriber.fingerprint();
    if (this.lag > (fingerprint === "off" ? 0 : UNREAD_CHANGES_MAX)) this.#update(this.#cursorAtHead());
    if (typeof fingerprint === "string") return false;
    if (this.isDailySweepDue) {
      this.#update({ sweptAtMs: this.#deps.clock.wallMs() });
      this.requestSweep("all");
    }
    const scope = changedScope(this.#cursor.fingerprint, fingerprint);
    if (scope === undefined) return true;
    this.#update({ fingerprint });
    if (this.#subscriber.sweeps !== "on-request") this.requestSweep(scope);
    return true;
  }

  async #readChanges(signal: AbortSignal): Promise<void> {
    const page = await this.#deps.log.read(this.#cursor.position);
    if (page === undefined) {
      this.#deps.telemetry.log("warn", "the change log has a gap, so all images are read again", { worker: this.name });
      return this.#update(this.#cursorAtHead());
    }
    const { changes, end } = page;
    const names = distinct(
      changes.flatMap(({ kind, repo, digest }) => (kind === "manifest" ? [{ repo, digest }] : [])),
    );
    await this.#handle({ source: "changes", changes, names }, end, signal);
    this.#update({ position: end });
  }

  async #readPending(signal: AbortSignal): Promise<void> {
    const { clock } = this.#deps;
    if (this.#pendingPass === undefined) {
      if (clock.monotonicMs() < this.#nextPassAtMs) return;
      this.#nextPassAtMs = Number.POSITIVE_INFINITY;
      this.#pendingPass = { after: undefined };
    }
    const { names, next } = await this.pending.page(this.#pendingPass.after, PAGE_MANIFESTS);
    // Another subscriber may have added these manifests for a change that this subscriber has yet to see.
    await this.#handle({ source: "pending", changes: [], names }, this.#deps.log.head, signal);
    this.#pendingPass = next === undefined ? undefined : { after: next };
    const revisitMs = this.#subscriber.revisitMs?.() ?? Number.POSITIVE_INFINITY;
    if (next === undefined) this.#nextPassAtMs = Math.min(this.#nextPassAtMs, clock.monotonicMs() + revisitMs);
  }

  async #readSweep({ scope, after }: SweepProgress, signal: AbortSignal): Promise<void> {
    const { sweeps } = this.#subscriber;
    const pushedSinceMs = typeof sweeps === "object" ? sweeps.sinceMs() : undefined;
    this.#isSweepPageInFlight = true;
    try {
      const page = await this.#deps.images.manifestsAfter(after, { isWanted: matcherOf(scope), pushedSinceMs });
      await this.#handle({ source: "sweep", changes: [], names: page.names }, this.#cursor.position, signal);
      const next = this.#cursor.sweep?.next;
      if (page.next === undefined) this.#update({ sweep: next === undefined ? undefined : { scope: next } });
      else this.#update({ sweep: { scope, after: page.next, next } });
    } finally {
      this.#isSweepPageInFlight = false;
    }
  }

  async #handle(page: Omit<FeedPage, "images">, position: number, signal: AbortSignal): Promise<void> {
    const { source, names, changes } = page;
    if (names.length + changes.length === 0) return;
    const { telemetry, onProgress } = this.#deps;
    const images: FeedPage["images"] = async () => await this.#load(page, position);
    this.#addedDuringPage = [];
    try {
      await this.#subscriber.handle({ ...page, images }, signal);
    } finally {
      for (const name of this.#addedDuringPage) this.pending.add(name);
      this.#addedDuringPage = undefined;
    }
    // The handler may have used a newer fingerprint, which could be reverted before the next step.
    if (typeof this.#subscriber.fingerprint() !== "string") this.#applyFingerprint();
    // A page that a shutdown interrupted must be delivered again.
    signal.throwIfAborted();
    telemetry.count("meridian_feed_manifests_total", { worker: this.name, source }, names.length);
    onProgress();
  }

  async #load({ source, names }: Pick<FeedPage, "source" | "names">, position: number): ReturnType<FeedPage["images"]> {
    const { loader, telemetry } = this.#deps;
    try {
      return await loader.load(names, this.#relationFor(source), position);
    } catch (cause) {
      if (!(cause instanceof DamagedRowError) || this.#subscriber.needsEveryImage === true) throw cause;
      if (names.length > 1) {
        const each = await Array.fromAsync(
          names,
          async (name) => await this.#load({ source, names: [name] }, position),
        );
        return distinct(each.flat());
      }
      telemetry.log("warn", "an image cannot be read, and stays pending", {
        worker: this.name,
        ...names[0],
        error: cause,
      });
      this.#addedDuringPage?.push(...names);
      return [];
    }
  }

  #relationFor(source: FeedPage["source"]): Relation {
    if (source === "sweep") return "root";
    return source === "pending" && this.#subscriber.keepsRootsPending === true ? "root-or-affected" : "affected";
  }

  #cursorAtHead(): Cursor {
    const { log, boot } = this.#deps;
    return { position: log.head, epoch: `${boot}.${log.head}`, fingerprint: undefined, sweep: undefined };
  }

  #update(fields: Partial<Cursor>): void {
    this.#cursor = { ...this.#cursor, ...fields };
    this.#deps.onProgress();
  }
}
