import { OP_BATCH_BYTES_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";

const BOOTSTRAPS_MAX = 3;

/** The bytes that a catch-up session has read from the live index (current registers, as opposed to the op log). */
export type LiveSession = { bytes: number };

/**
 * Limits concurrent *bootstraps*: catch-up sessions that read at least one full batch from the live index. They take
 * minutes, and must leave slots for sessions that fill a small gap.
 */
export class BootstrapSlots {
  readonly #sessionsWithSlot = new Set<LiveSession>();

  /** Counts `bytes`, and takes a slot if necessary. @throws {RegistryError} `TOOMANYREQUESTS` if none is free. */
  recordRead(session: LiveSession, bytes: number): void {
    session.bytes += bytes;
    if (session.bytes < OP_BATCH_BYTES_MAX || this.#sessionsWithSlot.has(session)) return;
    const isFull = this.#sessionsWithSlot.size >= BOOTSTRAPS_MAX;
    if (isFull) throw new RegistryError("TOOMANYREQUESTS", { bootstrapsMax: BOOTSTRAPS_MAX });
    this.#sessionsWithSlot.add(session);
  }

  release(session: LiveSession): void {
    this.#sessionsWithSlot.delete(session);
  }
}
