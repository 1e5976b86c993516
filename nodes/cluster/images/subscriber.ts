import type { Fingerprint } from "../../../shared/policy/fingerprint.ts";
import type { SubscriberRows } from "../../storage/feed/checkpoint.ts";
import type { ImageChange } from "../../storage/feed/image-changes.ts";
import type { Image } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";

export type FeedPage = {
  readonly source: "changes" | "sweep" | "pending";
  /** Empty unless that is the source. */
  readonly changes: readonly ImageChange[];
  /** The manifests to look at, each once. Except in a sweep, they may be deleted or unknown. */
  readonly names: readonly ManifestName[];
  /** Loads the images that the manifests belong to; in a sweep, those whose roots they are. */
  readonly images: () => Promise<readonly Image[]>;
};

/** What follows the image feed. Call `Subscription.wake` when an answer of these functions may have changed. */
export type Subscriber = {
  /** Names the worker and its rows. */
  readonly name: string;
  /**
   * When this changes, the images concerned are swept. `off` skips changes, at the price of a whole sweep later;
   * `paused` keeps them, and the log grows meanwhile.
   */
  readonly fingerprint: () => Fingerprint | "off" | "paused";
  /** Gets one page at a time. Must be idempotent: pages are repeated after a failure or a crash. */
  readonly handle: (page: FeedPage, signal: AbortSignal) => Promise<void>;
  /** The subscription is woken whenever edits of these have been saved. */
  readonly rows?: SubscriberRows;
  /** While false, sweeps and passes over the pending set wait. Changes do not. */
  readonly hasRoom?: () => boolean;
  /** Limits sweeps to the manifests pushed since a time or to calls of `requestSweep`, or switches them off. */
  readonly sweeps?: "never" | "on-request" | { readonly sinceMs: () => number };
  /** The pause between two passes over the pending set. Without it there is one at the start, and one at each `revisit`. */
  readonly revisitMs?: number;
  /** The pause after it has caught up, in which a flood of changes gathers into pages. */
  readonly batchMs: number;
  /** Sweeps all images once a day, for the changes that name no image, such as the late child of a sparse index. */
  readonly sweepsDaily?: boolean;
  /** Makes `images` fail at a damaged row. Otherwise that manifest is left out, and stays pending. */
  readonly needsEveryImage?: boolean;
  /** Has the age of the oldest change that it has yet to see reported as the delay of its events. */
  readonly recordsEvents?: boolean;
  readonly startDelayMs?: number;
};
