import { NO_LABELS } from "../../../shared/api/metrics.ts";
import { formatSize } from "../../../shared/format.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { COPY_FREE_BYTES_MIN } from "../../storage/blobs/reservation.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";

/** The copies that the policy requires, and that wait for disk space. */
export class PausedCopies {
  readonly #telemetry: Telemetry;
  readonly #sizes = new Map<Digest, number>();

  constructor(telemetry: Telemetry) {
    this.#telemetry = telemetry;
    telemetry.set("meridian_placement_paused", NO_LABELS, 0);
  }

  get reason(): string | undefined {
    if (this.#sizes.size === 0) return undefined;
    return `its disk is nearly full, and copies must leave ${formatSize(COPY_FREE_BYTES_MIN)} free`;
  }

  /** Returns the blob's size if it is waiting for space. */
  sizeOf(digest: Digest): number | undefined {
    return this.#sizes.get(digest);
  }

  add({ digest, size }: SizedBlob, refusal: Error): void {
    if (this.#sizes.size === 0) {
      this.#telemetry.log("warn", "copies are paused: the disk is nearly full", { problem: refusal.message });
    }
    this.#telemetry.set("meridian_placement_paused", NO_LABELS, 1);
    this.#sizes.set(digest, size);
  }

  delete(digest: Digest): void {
    if (!this.#sizes.delete(digest) || this.#sizes.size > 0) return;
    this.#telemetry.set("meridian_placement_paused", NO_LABELS, 0);
    this.#telemetry.log("info", "copies are no longer paused");
  }
}
