/** Counters that let a member's census detect whether this node gained or lost blobs since its last query. */
import type { PlacementReport } from "../../ports/peers.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { ImageFeed } from "../images/image-feed.ts";

type StoreReportDeps = {
  readonly metadata: Pick<Metadata, "self" | "changeLog">;
  readonly blobs: Pick<Blobs, "lost" | "isCompared">;
  readonly feed: Pick<ImageFeed, "persistOnStop">;
};

/** Identifies a state of the blob store. The per-process `nonce` tells a restored data directory from the latest. */
export function blobStoreVersion(nonce: string, blobLosses: number): string {
  return `${nonce}.${blobLosses}`;
}

export class StoreReport {
  readonly #blobs: StoreReportDeps["blobs"];
  readonly #versionAtLastStop: string | undefined;
  #changes = 0;
  #losses = 0;

  constructor({ metadata, blobs, feed }: StoreReportDeps) {
    this.#blobs = blobs;
    const { version } = feed.persistOnStop("store", () => ({
      version: blobStoreVersion(metadata.self.nonce, this.#losses),
    }));
    this.#versionAtLastStop = blobs.lost.size === 0 ? version : undefined;
    metadata.changeLog.onAppended((changes) => {
      this.#changes += changes.filter(({ kind }) => kind.startsWith("blob-")).length;
    });
  }

  countLoss(): void {
    this.#losses += 1;
  }

  current(): Omit<PlacementReport, "pauseReason"> {
    // An unreadable blob can recover without a write. Each recovery counts as a change.
    const recovered = Math.max(0, this.#losses - this.#blobs.lost.size);
    return {
      blobChanges: this.#changes + recovered,
      blobLosses: this.#losses,
      // True until the blob files on disk have been compared with the metadata, after a start.
      isComparing: !this.#blobs.isCompared,
      // The `blobStoreVersion` at the last clean stop, if no blob was missing at this start.
      resumedVersion: this.#versionAtLastStop,
    };
  }
}
