/**
 * Follows which images the gate refuses for their content, to record `image.blocked` when a grace period or a block
 * begins, and to know which exceptions still matter shortly before they end. A scan, the policy or time alone can cause
 * each. Signatures are left out, because every image is unsigned for a moment after its push.
 *
 * Every node evaluates every image, and keeps it pending while time can change the outcome, or the announcement is
 * missing. The nodes take turns at announcing it, in an order that all compute alike, so nothing is claimed or locked.
 */
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { withoutMarks } from "../../../shared/crdt/pending-releases.ts";
import { defined } from "../../../shared/defined.ts";
import type { Fingerprint } from "../../../shared/policy/fingerprint.ts";
import { demandsNothing, gateRulesFor, hasGates, isGated, withoutWaiting } from "../../../shared/policy/gate-rules.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { dayOf } from "../../../shared/policy/sections/security.ts";
import { ANNOUNCED_BLOCKS, type AnnouncedBlock } from "../../../shared/security/announced-blocks.ts";
import { SCANNER_ACTOR } from "../../../shared/security/verdict.ts";
import { DAY_MS } from "../../../shared/units.ts";
import type { ImageFeed } from "../../cluster/images/image-feed.ts";
import type { FeedPage } from "../../cluster/images/subscriber.ts";
import type { Subscription } from "../../cluster/images/subscription.ts";
import type { Paths } from "../../cluster/paths/paths.ts";
import type { NewNode } from "../../cluster/replication/new-node.ts";
import { withTimeout } from "../../cluster/runtime/deadline.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Clock } from "../../ports/clock.ts";
import { ownersOf } from "../../protocol/placement.ts";
import { distinct, formatManifestName, type Image } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { EndingExceptions } from "./ending-exceptions.ts";
import { type EvaluateDeps, evaluate } from "./gate/evaluate.ts";
import { SIGNATURE_FETCH_MS_MAX } from "./gate/gate.ts";
import { isRejectedForContent, type Violation } from "./gate/violation.ts";
import { winningTags } from "./search/image-names.ts";

const BATCH_MS = 200;
const REVISIT_MS = 3_000;
/** Lets a node hear of the others, and of what they have announced while it was down. */
const START_DELAY_MS = 5_000;
/** How long each node leaves an announcement to the one before it, which may be unable to write. */
const TURN_MS = 30_000;
const CONCURRENCY = 8;
const LISTED_MAX = 100;

type BlockWatcherDeps = Omit<EvaluateDeps, "reader"> & {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly policy: Pick<PolicyView, "current" | "onChange">;
  readonly paths: Pick<Paths, "reachable">;
  readonly newNode: Pick<NewNode, "isJoining" | "onJoiningChanged">;
  readonly feed: ImageFeed;
  readonly workers: Pick<Workers, "add">;
  readonly isRescue: boolean;
};

/** `atMs` is the wall-clock time of the next look, and `unannouncedMs` the monotonic one since which a node should write. */
type Due = { readonly atMs: number; readonly unannouncedMs?: number };

export class BlockWatcher {
  readonly endingExceptions: EndingExceptions;
  readonly #deps: BlockWatcherDeps;
  readonly #reader: MetadataReader;
  readonly #subscription: Subscription;
  /** For the pending images. After a restart, all of them are due. */
  readonly #due = new Map<string, Due>();
  /** Stays set when the last rule is removed, so that the announcements are withdrawn. */
  #isEnabled: boolean;

  /** `hasAnnouncements`: whether the store has any. */
  constructor(deps: BlockWatcherDeps, hasAnnouncements: boolean) {
    this.#deps = deps;
    this.#reader = new MetadataReader(deps.metadata.bulkReads);
    this.#isEnabled = hasAnnouncements;
    this.endingExceptions = new EndingExceptions(deps);
    this.#subscription = deps.feed.subscribe({
      name: "blocks",
      batchMs: BATCH_MS,
      startDelayMs: START_DELAY_MS,
      revisitMs: () => REVISIT_MS,
      fingerprint: () => this.#fingerprint(),
      handle: async (page, signal) => await this.#handle(page, signal),
    });
    deps.workers.add(this.#subscription);
    deps.policy.onChange(() => this.#subscription.wake());
    deps.newNode.onJoiningChanged(() => this.#subscription.wake());
  }

  #fingerprint(): Fingerprint | "off" | "paused" {
    const { policy, newNode, isRescue } = this.#deps;
    this.#isEnabled ||= hasGates(policy.current());
    if (!this.#isEnabled || isRescue || newNode.isJoining) return "off";
    return policy.current().isUnknown ? "paused" : this.endingExceptions.fingerprint();
  }

  async #handle({ source, names, changes }: FeedPage, signal: AbortSignal): Promise<void> {
    const { feed, policy, clock } = this.#deps;
    const isDue = (name: ManifestName): boolean =>
      source !== "pending" || (this.#due.get(formatManifestName(name))?.atMs ?? 0) <= clock.wallMs();
    const rescanned = changes.flatMap(({ kind, repo, digest }) => (kind === "verdict" ? [{ repo, digest }] : []));
    const changed = distinct([...names, ...rescanned]).filter(isDue);
    const gated = changed.filter(({ repo }) => isGated(policy.current(), repo));
    const images =
      source === "changes"
        ? (await Array.fromAsync(feed.images.affectedBy(gated))).flat()
        : [...(await feed.images.load(gated, "root")).values()].flat();

    await forEachConcurrently(images, CONCURRENCY, async (image) => await this.#update(image, image, signal));
    const others = distinct(changed, new Set(images.map(formatManifestName)));
    await forEachConcurrently(others, CONCURRENCY, async (name) => await this.#update(name, undefined, signal));
  }

  /** `image` is `undefined` if the manifest is deleted, not gated, or a part of another image. */
  async #update(name: ManifestName, image: Image | undefined, signal: AbortSignal): Promise<void> {
    const nowMs = this.#deps.clock.wallMs();
    const found = image && (await this.#judge(image, nowMs, signal));
    if (found?.reason === "unverified") return this.#schedule(name, { atMs: nowMs + TURN_MS });

    const isServed = image !== undefined && (found === undefined || found.graceEndsMs !== undefined);
    const later = isServed ? this.endingExceptions.horizonMs(name.repo) : undefined;
    const thenFound = later === undefined ? undefined : await this.#judge(name, later, signal);
    const needsException = this.endingExceptions.note(name, image?.tags ?? [], thenFound);
    const nextMs = Math.min(found?.graceEndsMs ?? Infinity, needsException ? (dayOf(nowMs) + 1) * DAY_MS : Infinity);
    const unannouncedMs = await this.#announce(name, found);
    if (unannouncedMs !== undefined) this.#schedule(name, { atMs: nowMs, unannouncedMs });
    else this.#schedule(name, nextMs === Infinity ? undefined : { atMs: nextMs });
  }

  /** Returns the block or the grace period that the image has at that time, or else `unverified`. */
  async #judge({ repo, digest }: ManifestName, nowMs: number, signal: AbortSignal): Promise<Violation | undefined> {
    const { policy, timers } = this.#deps;
    const { rules: all, bans } = withoutWaiting(gateRulesFor(policy.current(), repo, dayOf(nowMs)));
    // Judging an artifact without a result would fetch its blobs, into regions that never asked for them.
    const rules = { rules: all.map((rule) => ({ ...rule, signers: undefined, blocksUnscanned: false })), bans, nowMs };
    if (demandsNothing(rules)) return undefined;
    const check = async (deadline: AbortSignal) =>
      await evaluate({ ...this.#deps, reader: this.#reader }, { kind: "image", repo, digest }, rules, deadline);
    const { violation, inGrace } = await withTimeout(timers, SIGNATURE_FETCH_MS_MAX, check, signal);
    if (violation === undefined) return inGrace;
    return isRejectedForContent(violation) || violation.reason === "unverified" ? violation : undefined;
  }

  /** Makes the stored announcement agree with `found`. If that is left to another node, returns since when. */
  async #announce(name: ManifestName, found: Violation | undefined): Promise<number | undefined> {
    const { metadata, paths, clock } = this.#deps;
    const key = formatManifestName(name);
    if ((await this.#reader.document(ANNOUNCED_BLOCKS, key)).value?.status === (found && statusOf(found))) {
      return undefined;
    }

    const sinceMs = this.#due.get(key)?.unannouncedMs ?? clock.monotonicMs();
    const nodes = [metadata.self, ...paths.reachable().map(({ nodeInfo }) => nodeInfo)];
    const turn = ownersOf({ kind: "scan", digest: name.digest, pushedIn: "" }, nodes).indexOf(metadata.self.node);
    const mayWrite = metadata.writeGate.isOpen && metadata.fenceReason() === undefined;
    if (!mayWrite || clock.monotonicMs() - sinceMs < turn * TURN_MS) return sinceMs;

    const block = found && (await this.#describe(name, found));
    await metadata.transact(SCANNER_ACTOR, async (transaction) => {
      if (block === undefined) await transaction.deleteDocument(ANNOUNCED_BLOCKS, key);
      else await transaction.putDocument(ANNOUNCED_BLOCKS, key, block);
    });
    return undefined;
  }

  async #describe({ repo, digest }: ManifestName, found: Violation): Promise<AnnouncedBlock> {
    const { why, findings = [], graceEndsMs } = found;
    const link = await this.#reader.manifestLink(repo, digest);
    return {
      repository: repo,
      digest,
      status: statusOf(found),
      reason: why,
      findings: findings.slice(0, LISTED_MAX),
      tags: (await winningTags(this.#reader, repo, digest)).slice(0, LISTED_MAX),
      ...defined({
        pusher: link && withoutMarks(link.version.author).actor,
        deadline: graceEndsMs === undefined ? undefined : new Date(graceEndsMs).toISOString(),
      }),
    };
  }

  #schedule(name: ManifestName, due: Due | undefined): void {
    const { pending } = this.#subscription;
    if (due === undefined) {
      this.#due.delete(formatManifestName(name));
      return pending.delete(name);
    }
    this.#due.set(formatManifestName(name), due);
    pending.add(name);
    this.#subscription.revisit(REVISIT_MS);
  }
}

function statusOf({ graceEndsMs }: Violation): AnnouncedBlock["status"] {
  return graceEndsMs === undefined ? "blocked" : "grace";
}
