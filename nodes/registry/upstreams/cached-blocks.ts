/**
 * Learns of a Meridian upstream's blocks in repositories that are only cached. A block begins when the revalidation of a
 * tag or a digest is refused, and ends when a pull finds that the upstream serves the image again. In a followed
 * repository, the follower does both.
 */
import { LRUCache } from "lru-cache";
import type { Block } from "../../../shared/api/blocks.ts";
import { isBlockedAtUpstream, isScanPendingAtUpstream, whyBlocked } from "../../../shared/cluster/upstream-error.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { isFromUpstream, type Version } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { UpstreamRepository } from "../../../shared/policy/sections/upstreams.ts";
import { ScanReader } from "../../cluster/scanning/scan-reader.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { UpstreamBlocks } from "../blocks/upstream-blocks.ts";
import { isInFollowedRepository } from "./followed-tags.ts";
import { keyOf, SharedCalls, type SharedCallsDeps } from "./shared-calls.ts";

/** How often the pulls of a blocked image ask the upstream. */
const RECHECK_MS = 10_000;
const RECHECKS_MAX = 5_000;
const REVALIDATIONS_MAX = 50_000;

export type CachedBlocksDeps = SharedCallsDeps &
  Pick<Ports, "clock"> & {
    readonly metadata: Pick<Metadata, "reader">;
    readonly upstreamBlocks: Pick<UpstreamBlocks, "of" | "record">;
  };

export class CachedBlocks {
  readonly #deps: CachedBlocksDeps;
  readonly #calls: SharedCalls<void>;
  readonly #checkedMs = new LRUCache<string, number>({ maxSize: RECHECKS_MAX, sizeCalculation: () => 1 });
  readonly #revalidatedMs = new LRUCache<string, number>({ maxSize: REVALIDATIONS_MAX, sizeCalculation: () => 1 });

  constructor(deps: CachedBlocksDeps) {
    this.#deps = deps;
    this.#calls = new SharedCalls(deps);
  }

  /**
   * Handles the failed revalidation of a tag that names `digest` here. A refusal does not say which image it is about:
   * the tag may have moved to a blocked one, while the cached one still passes.
   */
  async noteFailure(from: UpstreamRepository, digest: Digest, cause: unknown): Promise<void> {
    if (isBlock(cause)) await this.#check(from, digest);
  }

  /** Whether a pull by digest has to revalidate the manifest, whose write is `version`. Only a Meridian is asked. */
  isDue(from: UpstreamRepository, digest: Digest, version: Version): boolean {
    const { clock, upstreamAccess } = this.#deps;
    if (!isFromUpstream(version) || isInFollowedRepository(from) || !upstreamAccess.isMeridian(from.rule)) return false;
    const revalidatedMs = this.#revalidatedMs.get(keyOf(from, digest)) ?? Number.NEGATIVE_INFINITY;
    // The manifest's write counts as a revalidation. The writing node's clock may be ahead.
    const writtenAgoMs = Math.abs(clock.wallMs() - wallMsOf(version.hlc));
    return Math.min(writtenAgoMs, clock.monotonicMs() - revalidatedMs) >= from.rule.tagTtlMs;
  }

  /** Asks whether the upstream has blocked an image that no tag leads to there. A failure counts as a revalidation. */
  async revalidate(from: UpstreamRepository, digest: Digest): Promise<void> {
    const { clock, upstreamAccess } = this.#deps;
    if (isInFollowedRepository(from) || !upstreamAccess.isMeridian(from.rule)) return;
    const ask = async (signal: AbortSignal): Promise<void> => {
      await upstreamAccess
        .resolve(from, { kind: "digest", digest }, signal)
        .catch(async (cause: unknown) => await this.noteFailure(from, digest, cause));
    };
    const onEnded = (): void => void this.#revalidatedMs.set(keyOf(from, digest), clock.monotonicMs());
    await this.#calls.join(from, `revalidate ${digest}`, ask, onEnded).timely;
  }

  /** Asks whether the image's block, if it has one, has ended. */
  async recheck(from: UpstreamRepository, digest: Digest): Promise<void> {
    if (this.#deps.upstreamBlocks.of(from.repo, digest) !== undefined) await this.#check(from, digest);
  }

  /** Without a clear answer, the last verdict stays. */
  async #check(from: UpstreamRepository, digest: Digest): Promise<void> {
    const { clock } = this.#deps;
    const key = keyOf(from, digest);
    const isRecent = clock.monotonicMs() - (this.#checkedMs.get(key) ?? Number.NEGATIVE_INFINITY) < RECHECK_MS;
    if (isRecent || isInFollowedRepository(from)) return;
    const ask = async (signal: AbortSignal): Promise<void> => await this.#askWithPlatforms(from, digest, signal);
    await this.#calls.join(from, digest, ask, () => this.#checkedMs.set(key, clock.monotonicMs())).timely;
  }

  async #askWithPlatforms(from: UpstreamRepository, root: Digest, signal: AbortSignal): Promise<void> {
    const { metadata, upstreamAccess, upstreamBlocks } = this.#deps;
    const leaves = await new ScanReader(metadata.reader, from.repo).leavesOf(root);
    const cached = leaves.filter(({ manifest }) => manifest !== undefined).map(({ digest }) => digest);
    for (const digest of new Set([root, ...cached])) {
      let block: Block | undefined;
      try {
        // A HEAD would not do, because it passes while a scan is pending.
        if ((await upstreamAccess.manifest(from, { kind: "digest", digest }, signal)) === undefined) continue;
      } catch (cause) {
        if (!isBlock(cause)) throw cause;
        block = { reason: "upstream", why: whyBlocked(messageOf(cause)) };
      }
      await upstreamBlocks.record(from, new Map([[digest, block]]));
    }
  }
}

function isBlock(cause: unknown): boolean {
  return isBlockedAtUpstream(cause) && !isScanPendingAtUpstream(cause);
}
