/**
 * The images that one export rule has yet to check at its target registry or send there. A failure delays its image,
 * and its repository or the whole rule if the failure affects them too. An image that has just changed goes first and
 * is tried in any case, so that no refusal or long backlog delays a release.
 */
import { SYNC_PROBLEMS_MAX, type SyncProblem, type SyncReport } from "../../../shared/api/sync.ts";
import { type Backoff, backoffMs } from "../../../shared/backoff.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Clock } from "../../ports/clock.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import { byUrgency, describeConflict, type ExportFailure, ScanPending, TagConflicts } from "./export-failure.ts";

const IMAGE_CONCURRENCY = 4;
const CHANGED_IMAGE_CONCURRENCY = 6;
const OUTAGE_RETRY: Backoff = { firstMs: 1_000, maxMs: 30_000 };
const REFUSAL_RETRY: Backoff = { firstMs: 5_000, maxMs: 5 * 60_000 };
/** The backoff for an image that the policy blocks. It is long: a change that unblocks the image retries at once. */
const BLOCK_RETRY: Backoff = { firstMs: 60 * 60_000, maxMs: 60 * 60_000 };
const RULE_SCOPE = "";

/** The backoff after `count` failures. `dueMs` is a monotonic time, `sinceMs` a Unix time. */
type RetryState = { readonly failure: ExportFailure; readonly count: number; readonly sinceMs: number; dueMs: number };

export type ExportReason = "changed" | "compared" | "forced";

export type QueuedImage = ManifestName & {
  readonly sinceMs: number;
  /** The tag or digest to show in reports. */
  reference: string;
  /** Whether no attempt has started since the image, or its circumstances, last changed. */
  isUntried: boolean;
  /** Whether this node must export the image even if another node owns the repository. */
  isForced: boolean;
  deferredUntilMs: number | undefined;
  delay: RetryState | undefined;
};

export class ExportBacklog {
  readonly #clock: Clock;
  readonly #images = new Map<string, QueuedImage>();
  readonly #changed = new Set<QueuedImage>();
  readonly #running = new Set<QueuedImage>();
  /** Backoffs shared by several images, keyed by repository or by `RULE_SCOPE`. */
  readonly #delays = new Map<string, RetryState>();
  #cursor = this.#images.values();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#images.size;
  }

  /** Whether every image has been attempted, or is delayed by a repeated failure of its repository or target. */
  get isSettled(): boolean {
    const isBackingOff = (scope: string): boolean => (this.#delays.get(scope)?.count ?? 0) > 1;
    if (this.#running.size > 0) return false;
    return (
      isBackingOff(RULE_SCOPE) || this.#images.values().every(({ isUntried, repo }) => !isUntried || isBackingOff(repo))
    );
  }

  get isTargetFailing(): boolean {
    return this.#delays.has(RULE_SCOPE);
  }

  has(name: ManifestName): boolean {
    return this.#images.has(formatManifestName(name));
  }

  add({ repo, digest }: ManifestName, reference: string, reason: ExportReason): void {
    const known = { repo, digest, reference, sinceMs: this.#clock.wallMs(), isUntried: true, isForced: false };
    const fresh = { ...known, deferredUntilMs: undefined, delay: undefined };
    const image = this.#images.getOrInsert(formatManifestName(known), fresh);
    image.reference = reference;
    image.isUntried = true;
    image.isForced ||= reason === "forced";
    if (reason === "changed") this.#changed.add(image);
  }

  /** Schedules a retry of the images in `repos` that the policy has blocked, or may block in a running attempt. */
  retryBlocked(repos: ReadonlySet<RepositoryName>): void {
    for (const image of this.#images.values()) {
      const mayBeBlocked = image.delay?.failure.kind === "blocked" || this.#running.has(image);
      if (mayBeBlocked && repos.has(image.repo)) image.isUntried = true;
    }
  }

  retryAll(): void {
    this.#delays.clear();
    for (const image of this.#images.values()) image.isUntried = true;
  }

  endForcing(): void {
    for (const image of this.#images.values()) image.isForced = false;
  }

  /** Returns an image to attempt now. Follow it with `succeed`, `defer` or `fail`. */
  take(): QueuedImage | undefined {
    if (this.#running.size >= CHANGED_IMAGE_CONCURRENCY) return undefined;
    const image = this.#changed.values().find((one) => this.#isDue(one)) ?? this.#nextRoundRobin();
    if (image === undefined) return undefined;
    this.#changed.delete(image);
    this.#running.add(image);
    image.isUntried = false;
    return image;
  }

  /** The image stays queued if it changed meanwhile. Shared backoffs reset only if the target was contacted. */
  succeed(image: QueuedImage, hasContactedTarget: boolean): void {
    this.#running.delete(image);
    [image.delay, image.deferredUntilMs] = [undefined, undefined];
    if (!image.isUntried) this.#images.delete(formatManifestName(image));
    if (hasContactedTarget) for (const scope of [RULE_SCOPE, image.repo]) this.#delays.delete(scope);
    if (this.#images.size === 0) this.#delays.clear();
  }

  defer(image: QueuedImage, delayMs: number): void {
    this.#running.delete(image);
    this.#changed.add(image);
    [image.isUntried, image.deferredUntilMs] = [true, this.#clock.monotonicMs() + delayMs];
  }

  fail(image: QueuedImage, failure: ExportFailure): void {
    const retries = { unreachable: OUTAGE_RETRY, limited: OUTAGE_RETRY, blocked: BLOCK_RETRY };
    const { kind, scope } = failure;
    this.#running.delete(image);
    // A pending scan also ends when the last scanner is removed, which no change of the image announces.
    const retry = failure instanceof ScanPending ? undefined : new Map(Object.entries(retries)).get(kind);
    image.delay = this.#nextDelay(image.delay, failure, retry ?? REFUSAL_RETRY);
    if (scope !== "target") this.#delays.delete(RULE_SCOPE);
    if (scope === "image" || kind === "blocked") return;
    const key = scope === "target" ? RULE_SCOPE : image.repo;
    const delay = this.#delays.get(key);
    // Concurrent failures increase the backoff only once.
    if (!this.#isInFuture(delay?.dueMs)) this.#delays.set(key, this.#nextDelay(delay, failure, OUTAGE_RETRY));
  }

  /** Blocked images are listed as problems but not counted as behind: waiting would not export them. */
  progress(): Pick<SyncReport, "behind" | "behindSince" | "problems"> {
    const problems = new Map<string, Omit<SyncProblem, "since"> & { readonly sinceMs: number }>();
    let [behind, sinceMs] = [0, Number.POSITIVE_INFINITY];
    for (const image of this.#images.values()) {
      const { repo: repository, reference, delay } = image;
      const isBlocked = delay?.failure.kind === "blocked" && !(delay.failure instanceof ScanPending);
      if (!isBlocked) [behind, sinceMs] = [behind + 1, Math.min(sinceMs, image.sinceMs)];
      if (delay === undefined) continue;
      const { kind, scope } = delay.failure;
      for (const [name, message] of messagesOf(delay.failure, reference)) {
        const location = { target: {}, repository: { repository }, image: { repository, reference: name } }[scope];
        const problem = { ...location, kind, message, sinceMs: delay.sinceMs };
        problems.getOrInsert(`${Object.values(location).join()} ${kind}`, problem);
      }
    }
    const listed = [...problems.values()]
      .toSorted(byAge)
      .toSorted(byUrgency)
      .slice(0, SYNC_PROBLEMS_MAX)
      .toSorted(byAge);
    return {
      behind,
      ...(behind === 0 ? {} : { behindSince: new Date(sinceMs).toISOString() }),
      problems: listed.map(({ sinceMs: atMs, ...problem }) => ({ ...problem, since: new Date(atMs).toISOString() })),
    };
  }

  #nextRoundRobin(): QueuedImage | undefined {
    if (this.#running.size >= IMAGE_CONCURRENCY || this.#isInFuture(this.#delays.get(RULE_SCOPE)?.dueMs)) {
      return undefined;
    }
    const isNext = (image: QueuedImage): boolean =>
      this.#isDue(image) && !this.#isInFuture(this.#delays.get(image.repo)?.dueMs);
    // `find` does not close a Map iterator, so the next call resumes after this image.
    const next = this.#cursor.find(isNext);
    if (next !== undefined) return next;
    this.#cursor = this.#images.values();
    return this.#cursor.find(isNext);
  }

  #isDue(image: QueuedImage): boolean {
    if (this.#running.has(image) || this.#isInFuture(image.deferredUntilMs)) return false;
    return image.isUntried || !this.#isInFuture(image.delay?.dueMs);
  }

  #isInFuture(dueMs: number | undefined): boolean {
    return dueMs !== undefined && dueMs > this.#clock.monotonicMs();
  }

  #nextDelay(last: RetryState | undefined, failure: ExportFailure, retry: Backoff): RetryState {
    const previous = last?.failure.kind === failure.kind ? last : undefined;
    const count = (previous?.count ?? 0) + 1;
    const dueMs = this.#clock.monotonicMs() + Math.max(backoffMs(retry, count), failure.retryAfterMs ?? 0);
    return { failure, count, dueMs, sinceMs: previous?.sinceMs ?? this.#clock.wallMs() };
  }
}

/** Returns pairs of a reference and its problem. Each tag in conflict has its own. */
function messagesOf(failure: ExportFailure, reference: string): readonly (readonly [string, string])[] {
  if (!(failure instanceof TagConflicts)) return [[reference, failure.message]];
  return Array.from(failure.tags, ([tag, atTarget]) => [tag, describeConflict(tag, atTarget)]);
}

function byAge(one: { readonly sinceMs: number }, other: { readonly sinceMs: number }): number {
  return one.sinceMs - other.sinceMs;
}
