/**
 * Keeps the finished layers of a push pinned while it uploads others, which may take longer than `gc.grace`. Layers that
 * the client has only mounted, or found with HEAD, are not renewed.
 */
import { DAY_MS } from "../../../shared/units.ts";
import type { Pins } from "../../storage/blobs/pins.ts";
import type { UnnamedBlob } from "./unnamed-blobs.ts";

/** A repository that is never idle looks like one endless push, and its garbage must still be collected. */
const PUSH_MS_MAX = 7 * DAY_MS;
const RENEWALS_PER_PIN = 4;

export class PinRenewal {
  readonly #pins: Pick<Pins, "nowMs" | "remoteMs" | "pinForClient">;
  readonly #schedules = new WeakMap<UnnamedBlob, { readonly untilMs: number; dueAtMs: number }>();

  constructor(pins: Pick<Pins, "nowMs" | "remoteMs" | "pinForClient">) {
    this.#pins = pins;
  }

  /** Call it periodically with the blobs whose push is active. */
  async renew(blobs: readonly UnnamedBlob[]): Promise<void> {
    for (const blob of blobs) {
      const nowMs = this.#pins.nowMs();
      const schedule = this.#schedules.getOrInsert(blob, { untilMs: nowMs + PUSH_MS_MAX, dueAtMs: nowMs });
      if (nowMs < schedule.dueAtMs || nowMs > schedule.untilMs) continue;
      schedule.dueAtMs = nowMs + this.#pins.remoteMs / RENEWALS_PER_PIN;
      await this.#pins.pinForClient(blob.digest);
    }
  }
}
