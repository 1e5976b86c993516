import { RegistryError } from "../../shared/errors.ts";
import { OP_BATCH_BYTES_MAX } from "../../shared/limits.ts";
import type { Clock } from "../ports/clock.ts";

const BOOTSTRAPS_MAX = 3;
/** Time after which a caller that reads nothing loses its place. */
const IDLE_MS_MAX = 60_000;

/** What a catch-up session has read from the live index, in bytes. */
export type LiveSession = { bytes: number };

/**
 * Limits the *bootstraps* that this node serves: sessions that read a frame of the live index or more. They take
 * minutes, and must leave room for those that fill a small gap.
 */
export class BootstrapPlaces {
  readonly #clock: Clock;
  /** When each last read something. */
  readonly #holders = new Map<LiveSession, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Notes that the session reads `bytes` more. @throws {RegistryError} `TOOMANYREQUESTS` when it may not. */
  read(session: LiveSession, bytes: number): void {
    session.bytes += bytes;
    if (session.bytes < OP_BATCH_BYTES_MAX) return;
    const nowMs = this.#clock.monotonicMs();
    const others = [...this.#holders].filter(([other, readMs]) => other !== session && nowMs - readMs < IDLE_MS_MAX);
    if (others.length >= BOOTSTRAPS_MAX) throw new RegistryError("TOOMANYREQUESTS", { bootstrapsMax: BOOTSTRAPS_MAX });
    this.#holders.set(session, nowMs);
  }

  leave(session: LiveSession): void {
    this.#holders.delete(session);
  }
}
