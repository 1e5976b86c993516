/**
 * Learns of a Meridian upstream's blocks in repositories that are only cached. A block begins when the revalidation of a
 * tag is refused, and ends when a pull finds that the upstream serves the image again. In a followed repository, the
 * follower does both.
 */
import { LRUCache } from "lru-cache";
import type { Block } from "../../../shared/api/blocks.ts";
import { isBlockedAtUpstream, isScanPendingAtUpstream, whyBlocked } from "../../../shared/cluster/upstream-error.ts";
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

export type CachedBlocksDeps = SharedCallsDeps &
  Pick<Ports, "clock"> & {
    readonly metadata: Pick<Metadata, "reader">;
    readonly upstreamBlocks: Pick<UpstreamBlocks, "of" | "record">;
  };

export class CachedBlocks {
  readonly #deps: CachedBlocksDeps;
  readonly #calls: SharedCalls<void>;
  readonly #checkedMs = new LRUCache<string, number>({ maxSize: RECHECKS_MAX, sizeCalculation: () => 1 });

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
