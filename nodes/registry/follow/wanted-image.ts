/**
 * One image that a rule wants, and its job. The job fetches all that a client needs to pull and verify it, and then moves its
 * tags; nothing else moves a followed tag. Whether it is held is read from the store, never concluded from the job's end.
 */
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { isFromUpstream } from "../../../shared/crdt/register.ts";
import { formatSize } from "../../../shared/format.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { INDEX_DEPTH_MAX, UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { WatchDisk } from "../../cluster/health/watch-disk.ts";
import type { Ports } from "../../ports/ports.ts";
import { OutOfSpaceError } from "../../storage/writer/disk-full.ts";
import { expectTagWritable } from "../policy/immutable-tags.ts";
import { answersIn, noteAnswers } from "../upstreams/absent-attachments.ts";
import type { Attachment, Comparison } from "./comparison.ts";
import type { Copy, ImageCopier, ImageCopierDeps } from "./image-copier.ts";
import { type ImagePartsDeps, manifestsIfWhole, type Selection } from "./image-parts.ts";
import type { Job, JobQueue, Priority } from "./job-queue.ts";
import { answered } from "./listing.ts";
import { kindOf, type Problem, type ProblemLog } from "./problems.ts";

const ATTACHMENTS_AT_ONCE = 4;
/** Untagged images leave this much free for releases, or half of a smaller disk. */
const RELEASE_SPACE_BYTES = 10 * 1024 ** 3;

export type WantedImageDeps = ImageCopierDeps &
  ImagePartsDeps &
  Pick<Ports, "disk"> & { readonly watchDisk: Pick<WatchDisk, "space"> };

/** What the images of one repository share. */
export type ImageContext = {
  readonly deps: WantedImageDeps;
  readonly copier: ImageCopier;
  readonly queue: JobQueue;
  readonly problems: ProblemLog;
  readonly counts: { copied: number };
  readonly onJobEnded: (image: WantedImage, isNewlyBlocked: boolean) => void;
};

export type Demand = {
  readonly comparison: Comparison;
  readonly tags: readonly Tag[];
  /** It is the newest of its repository, or a client has asked for it. */
  readonly isUrgent: boolean;
  /**
   * `change` trusts what was found whole before, `round` reads it again, and `forced` also ends pauses. `substitute` is like
   * `change`, but leaves blocked images alone.
   */
  readonly occasion: "substitute" | "change" | "round" | "forced";
};

export class WantedImage implements Job {
  readonly digest: Digest;
  priority: Priority = "untagged";
  /** Since when it has not been held. */
  behindSinceMs: number | undefined;
  /** Why its last job failed. */
  problem: Problem | undefined;
  /** Whether its job waits or runs. */
  isQueued = false;
  readonly #context: ImageContext;
  #demand: Demand;
  #isForced = false;
  /** The manifests of the image and of each attachment, by their top, once they were found whole. */
  #whole = new Map<Digest, readonly Digest[]>();

  constructor(context: ImageContext, digest: Digest, demand: Demand) {
    this.#context = context;
    this.digest = digest;
    this.#demand = demand;
    this.behindSinceMs = context.deps.clock.wallMs();
  }

  get tags(): readonly Tag[] {
    return this.#demand.tags;
  }

  get isHeld(): boolean {
    return this.behindSinceMs === undefined;
  }

  /** Whether it is whole, apart from its attachments and tags. */
  get hasArrived(): boolean {
    return this.#whole.has(this.digest);
  }

  get isExclusive(): boolean {
    return !this.hasArrived && (!this.hasFailed || this.problem?.kind === "unreachable");
  }

  /** A gate's refusal is no failure: most images are signed or scanned a moment after their push. */
  get hasFailed(): boolean {
    return this.problem !== undefined && this.problem.kind !== "blocked";
  }

  /** While its job tries again, it may be downloading, and counts as behind. */
  get isBlocked(): boolean {
    return this.problem?.kind === "blocked" && !this.isQueued;
  }

  /** Its own and its attachments', as far as they have arrived. */
  get manifests(): readonly Digest[] {
    return [this.digest, ...this.#whole.values().flatMap((manifests) => manifests)];
  }

  /** Takes the result of a comparison. `queueUnlessHeld` follows, when all images have theirs. */
  assign(demand: Demand): void {
    const known = new Set(this.tags);
    if (!demand.tags.every((tag) => known.has(tag))) this.behindSinceMs ??= this.#context.deps.clock.wallMs();
    this.#demand = demand;
  }

  async queueUnlessHeld(): Promise<void> {
    const { deps, queue } = this.#context;
    const demand = this.#demand;
    const hadJob = this.isQueued;
    if (this.isBlocked && demand.occasion === "substitute") return;
    if (!hadJob && ["round", "forced"].includes(demand.occasion)) this.#whole.clear();
    // The job meets the same failure, and reports it.
    const isHeld = !hadJob && (await this.#isInStore(demand).catch(() => false));
    // A new tag or signature for an image that is here takes no time.
    const isRelease = demand.isUrgent || this.hasArrived || (hadJob && this.priority === "release");
    const before = this.priority;
    if (isHeld) return this.#noteHeld();
    if (this.isHeld || this.isBlocked) this.behindSinceMs = deps.clock.wallMs();
    this.#isForced ||= demand.occasion === "forced";
    this.priority = demand.tags.length === 0 ? "untagged" : "backlog";
    if (isRelease && demand.tags.length > 0) this.priority = "release";
    this.isQueued = true;
    if (!hadJob || this.priority !== before) queue.add(this);
  }

  /** Something of it was deleted here. */
  noteDeleted(): void {
    this.#whole.clear();
    this.behindSinceMs ??= this.#context.deps.clock.wallMs();
  }

  async run(signal: AbortSignal): Promise<void> {
    const { problems, onJobEnded } = this.#context;
    const { from } = this.#demand.comparison.scope;
    const wasBlocked = this.problem?.kind === "blocked";
    // A comparison during the job may have added a tag or a signature.
    while (this.isQueued) {
      const [demand, isForced] = [this.#demand, this.#isForced];
      this.#isForced = false;
      try {
        await this.#copy({ from, isForced, signal });
        if (!(await this.#isInStore(this.#demand))) {
          if (demand !== this.#demand) continue;
          throw new RegistryError("UNAVAILABLE", undefined, { message: "the image has changed here during its copy" });
        }
        if (demand === this.#demand) this.#noteHeld();
      } catch (cause) {
        if (signal.aborted && !(cause instanceof InvariantError)) return;
        this.problem = problems.note(
          { repository: from.repo, reference: this.tags[0] ?? this.digest },
          cause,
          this.problem,
        );
        // `sync run` asks for an attempt that begins after it.
        this.isQueued = this.#isForced;
      }
    }
    onJobEnded(this, this.isBlocked && !wasBlocked);
  }

  #noteHeld(): void {
    this.behindSinceMs = undefined;
    this.problem = undefined;
    this.isQueued = false;
  }

  async #isInStore({ comparison, tags }: Demand): Promise<boolean> {
    const { deps } = this.#context;
    const { from, rule } = comparison.scope;
    const whole = new Map<Digest, readonly Digest[]>();
    const lacking: Digest[] = [];
    const inspect = async (image: Selection, names: readonly Tag[]): Promise<readonly Digest[]> => {
      const manifests = this.#whole.get(image.digest) ?? (await manifestsIfWhole(deps, from, image));
      if (manifests === undefined) lacking.push(image.digest);
      else whole.set(image.digest, manifests);
      for (const tag of lacking.length === 0 ? names : []) {
        if ((await deps.metadata.reader.tag(from.repo, tag))?.digest !== image.digest) lacking.push(image.digest);
      }
      return manifests ?? [];
    };
    const own = await inspect({ digest: this.digest, platforms: rule.platforms }, tags);
    await walkAttachments(
      comparison,
      own,
      async ({ digest, tag }) => await inspect({ digest, platforms: undefined }, tag === undefined ? [] : [tag]),
    );
    if (whole.size !== this.#whole.size) await this.#noteAbsences(comparison, own);
    this.#whole = whole;
    return lacking.length === 0;
  }

  async #copy(copy: Copy): Promise<void> {
    const { deps, copier, counts } = this.#context;
    const { digest } = this;
    const failures: unknown[] = [];
    const writableTags = async (): Promise<readonly Tag[]> => {
      const writable: Tag[] = [];
      for (const tag of this.tags) {
        await this.#expectWritable(copy, tag).then(
          () => writable.push(tag),
          (cause: unknown) => failures.push(cause),
        );
      }
      return writable;
    };
    if (this.tags.length > 0 && (await writableTags()).length === 0) throw failures[0];
    const wasHeld = (await deps.metadata.reader.manifest(copy.from.repo, digest)) !== undefined;
    const wasWhole = this.hasArrived;
    if (this.tags.length === 0 && !wasWhole) await this.#expectSpaceForUntagged();
    const own = await this.#complete(copy, { digest, platforms: this.#demand.comparison.scope.rule.platforms });

    // A pipeline signs after its push, so these are taken from the latest list.
    const { comparison, tags } = this.#demand;
    await walkAttachments(comparison, own, async (attachment) => {
      try {
        return await this.#copyAttachment(copy, attachment);
      } catch (cause) {
        if (this.#isTransient(cause, comparison)) throw cause;
        failures.push(cause);
        return [];
      }
    });
    await this.#noteAbsences(comparison, own);
    if (wasWhole) await this.#expectNotBlocked(copy);
    for (const tag of new Set(await writableTags()).intersection(new Set(tags))) {
      if (await copier.moveTag(copy, tag, digest, wasHeld)) counts.copied += 1;
    }
    if (tags.length === 0 && !wasHeld) counts.copied += 1;
    if (failures.length > 0) throw failures[0];
  }

  async #copyAttachment(copy: Copy, { digest, tag }: Attachment): Promise<readonly Digest[]> {
    const { deps, copier, counts } = this.#context;
    const wasHeld = (await deps.metadata.reader.manifest(copy.from.repo, digest)) !== undefined;
    const manifests = await this.#complete(copy, { digest, platforms: undefined });
    if (tag === undefined ? !wasHeld : await copier.moveTag(copy, tag, digest, wasHeld)) counts.copied += 1;
    return manifests;
  }

  async #complete(copy: Copy, image: Selection): Promise<readonly Digest[]> {
    const { deps, copier } = this.#context;
    await copier.copy(copy, image);
    const manifests = await manifestsIfWhole(deps, copy.from, image);
    if (manifests === undefined) {
      throw new RegistryError("UNAVAILABLE", undefined, { message: `a part of ${image.digest} could not be stored` });
    }
    this.#whole.set(image.digest, manifests);
    return manifests;
  }

  /** An attachment that the upstream will never serve is reported, but must not hold back the release for good. */
  #isTransient(cause: unknown, { scope }: Comparison): boolean {
    const lasting = ["invalid", "blocked", ...(scope.listing.versions === undefined ? ["missing"] : [])];
    return !lasting.includes(kindOf(cause));
  }

  async #noteAbsences(comparison: Comparison, manifests: readonly Digest[]): Promise<void> {
    for (const subject of manifests) {
      const tags = new Set((await comparison.attachmentsOf(subject)).flatMap(({ tag }) => tag ?? []));
      await noteAnswers(this.#context.deps, comparison.scope.from, answersIn(tags, subject));
    }
  }

  async #expectWritable({ from: { repo } }: Copy, tag: Tag): Promise<void> {
    const { metadata, policy } = this.#context.deps;
    const shown = await metadata.reader.tag(repo, tag);
    if (shown !== undefined && !isFromUpstream(shown.version) && shown.digest !== this.digest) {
      const message = `an image that was pushed here has the tag ${tag}, and hides the upstream's; delete it here`;
      throw new RegistryError("DENIED", undefined, { message });
    }
    await expectTagWritable(metadata.reader, policy.current(), { repo, tag }, this.digest);
  }

  /** A Meridian's gate may block by now what it let pass when the image was copied. */
  async #expectNotBlocked({ from, signal }: Copy): Promise<void> {
    const { deps } = this.#context;
    if (!deps.upstreamAccess.isMeridian(from.rule) || this.tags.length === 0) return;
    const reference = { kind: "digest", digest: this.digest } as const;
    await answered(deps, async (limit) => await deps.upstreamAccess.manifest(from, reference, limit), signal);
  }

  async #expectSpaceForUntagged(): Promise<void> {
    const { totalBytes = Number.POSITIVE_INFINITY } = this.#context.deps.watchDisk.space ?? {};
    const keptBytes = Math.min(RELEASE_SPACE_BYTES, (totalBytes + UPLOAD_FREE_BYTES_MIN) / 2);
    if ((await this.#context.deps.disk.freeBytes()) >= keptBytes) return;
    const message = `untagged images are not copied with less than ${formatSize(keptBytes)} free on the disk`;
    throw new OutOfSpaceError("UNAVAILABLE", undefined, { message });
  }
}

/** Visits what is attached to the manifests, then what is attached to the manifests that `visit` returns, and so on. */
async function walkAttachments(
  comparison: Comparison,
  manifests: readonly Digest[],
  visit: (attachment: Attachment) => Promise<readonly Digest[]>,
): Promise<void> {
  const depths = new Map(manifests.map((digest) => [digest, 1]));
  for (const [subject, depth] of depths) {
    const attachments = depth < INDEX_DEPTH_MAX ? await comparison.attachmentsOf(subject) : [];
    if (attachments.length === 0) continue;
    await forEachConcurrently(attachments, ATTACHMENTS_AT_ONCE, async (attachment) => {
      for (const digest of await visit(attachment)) depths.getOrInsert(digest, depth + 1);
    });
  }
}
