import type { Fingerprint } from "../../../shared/policy/fingerprint.ts";
import type { SubscriberRows } from "../../storage/feed/checkpoint.ts";
import type { ImageChange } from "../../storage/feed/image-changes.ts";
import type { Image } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";

export type FeedPage = {
  readonly source: "changes" | "sweep" | "pending";
  /** The change log's entries. Empty for a *sweep* (a scan of all manifests) and for `pending` (unfinished) ones. */
  readonly changes: readonly ImageChange[];
  /** The manifests to process, deduplicated. Except in a sweep, they may be deleted or unknown. */
  readonly names: readonly ManifestName[];
  /** Loads the images that contain these manifests. A sweep loads only images whose top-level manifest is listed. */
  readonly images: () => Promise<readonly Image[]>;
};

/** A consumer of the image feed. Call `Subscription.wake` when the result of one of its callbacks may have changed. */
export type Subscriber = {
  /** The worker's name, and the key under which its state is stored. */
  readonly name: string;
  /**
   * A hash of the relevant rules. When it changes, the affected images are swept. `off` skips changes, at the price of
   * a full sweep later; `paused` keeps them, and the log grows meanwhile.
   */
  readonly fingerprint: () => Fingerprint | "off" | "paused";
  /** Gets one page at a time. Must be idempotent: pages are repeated after a failure or a crash. */
  readonly handle: (page: FeedPage, signal: AbortSignal) => Promise<void>;
  /** Extra rows to save with each checkpoint. The subscription is woken after their edits are saved. */
  readonly rows?: SubscriberRows;
  /** Backpressure: while false, sweeps and passes over the pending set wait. Changes are still delivered. */
  readonly hasCapacity?: () => boolean;
  /** Limits sweeps to the manifests pushed since a time or to calls of `requestSweep`, or switches them off. */
  readonly sweeps?: "never" | "on-request" | { readonly sinceMs: () => number };
  /** The pause between passes over the pending set. By default, one runs at the start and at each `revisit`. */
  readonly revisitMs?: () => number;
  /** The pause after catching up, which batches a burst of changes into pages. */
  readonly batchMs: number;
  /** Sweeps all images once a day, for the changes that name no image, such as the late child of a sparse index. */
  readonly sweepsDaily?: boolean;
  /** Makes `images` fail at a damaged row. Otherwise that manifest is left out, and stays pending. */
  readonly needsEveryImage?: boolean;
  /** Says that the pending manifests were images' roots. One that still is gets loaded without a search for its parents. */
  readonly keepsRootsPending?: boolean;
  /** Reports the age of the oldest unread change as this subscriber's event delay. */
  readonly recordsEvents?: boolean;
  readonly startDelayMs?: number;
};
