/**
 * Moves a cached tag only after the layers of its new image are downloaded, so that the tag stays pullable if the
 * upstream fails meanwhile. During the download this node already serves the new image (`next`) to its clients:
 * otherwise a tag that is pulled once a week would always be a week old.
 */
import { LRUCache } from "lru-cache";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { FetchBlob } from "../../cluster/transfer/fetch-blob.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";

/** If all blobs are smaller, pulls wait until the tag has moved. The gate needs that to find signatures by tag. */
const LARGE_BYTES_MIN = 1024 * 1024;
const CONCURRENCY = 8;
const MOVES_MAX = 5_000;

export type TagMovesDeps = {
  readonly fetchBlob: Pick<FetchBlob, "open" | "prefetch">;
  readonly workers: Pick<Workers, "signal" | "begin">;
};

type MovePlan = {
  readonly repo: RepositoryName;
  readonly old: Digest;
  readonly next: Digest;
  readonly blobs: readonly SizedBlob[];
  readonly write: (signal: AbortSignal) => Promise<void>;
  readonly onFailed: (cause: unknown) => void;
};

type Move = Pick<MovePlan, "old" | "next"> & {
  readonly ended: Promise<void>;
  state: "blocks-pulls" | "serves-next" | "failed";
};

export class TagMoves {
  readonly #deps: TagMovesDeps;
  readonly #moves = new LRUCache<string, Move>({ maxSize: MOVES_MAX, sizeCalculation: () => 1 });

  constructor(deps: TagMovesDeps) {
    this.#deps = deps;
  }

  /** Returns the image that is downloading, to be served instead of the tag's stored target. */
  arriving(key: string, localDigest: Digest): Digest | undefined {
    const move = this.#moves.get(key);
    return move?.state === "serves-next" && move.old === localDigest ? move.next : undefined;
  }

  cancel(key: string): void {
    this.#moves.delete(key);
  }

  /** Resolves when the new image may be served. After a failed attempt, that is only once it is complete. */
  async run(key: string, plan: MovePlan): Promise<void> {
    const last = this.#moves.get(key);
    const isRepeated = last?.old === plan.old && last.next === plan.next;
    if (isRepeated && last.state === "serves-next") return;
    const move = isRepeated && last.state === "blocks-pulls" ? last : this.#begin(key, plan);
    const [largest] = plan.blobs.toSorted((left, right) => right.size - left.size);
    if (isRepeated || largest === undefined || largest.size < LARGE_BYTES_MIN) return await move.ended;

    const largestDownload = await this.#deps.fetchBlob.open(plan.repo, largest.digest, this.#deps.workers.signal);
    await largestDownload.close();
    if (move.state === "failed") return await move.ended;
    move.state = "serves-next";
  }

  #begin(key: string, { repo, old, next, blobs, write, onFailed }: MovePlan): Move {
    const { signal } = this.#deps.workers;
    const isCurrent = (): boolean => this.#moves.peek(key) === move;
    const complete = async (): Promise<void> => {
      await forEachConcurrently(blobs, CONCURRENCY, async ({ digest }) => {
        await this.#deps.fetchBlob.prefetch(digest, signal, "client", { repo, trigger: "read" });
      });
      if (isCurrent()) await write(signal);
      if (isCurrent()) this.#moves.delete(key);
    };
    const move: Move = { old, next, state: "blocks-pulls", ended: complete() };
    this.#moves.set(key, move);
    this.#deps.workers.begin(async () => {
      try {
        await move.ended;
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
        move.state = "failed";
        if (isCurrent()) onFailed(cause);
      }
    });
    return move;
  }
}
