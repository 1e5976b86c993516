import type { ScrubBlobs } from "../../cluster/health/scrub-blobs.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";

export type ScrubStatus = {
  /** Wall-clock start of the current scrub pass, or else of the last one; `undefined` before the first. */
  readonly startedMs: number | undefined;
  readonly isUnderWay: boolean;
  /** The number of blobs hashed in that pass. */
  readonly blobs: number;
  readonly bytes: number;
  readonly corrupt: number;
  /** Blobs that this node has lost and still has to fetch again. */
  readonly lost: number;
};

type Deps = { readonly scrubBlobs: Pick<ScrubBlobs, "progress">; readonly blobs: Pick<Blobs, "lost"> };

/** Reports on the scrub, which rehashes this node's stored blobs. Its cursor, `after`, is set only during a pass. */
export function describeScrub({ scrubBlobs, blobs: { lost } }: Deps): ScrubStatus {
  const { startedMs, after, blobs, bytes, corrupt } = scrubBlobs.progress;
  const passStartMs = startedMs === 0 ? undefined : startedMs;
  return { startedMs: passStartMs, isUnderWay: after !== undefined, blobs, bytes, corrupt, lost: lost.size };
}
