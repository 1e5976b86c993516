/**
 * Reasons why this node makes no ops of its own for now. A fence ends the right to write until a person has looked; a
 * hold ends by itself, when the node has learnt what it waits for. Only ops are held. Bytes of blobs are still
 * received, what peers send is merged, and everything can be read, because none of that uses a number or a timestamp of
 * this node. Only a node that leaves refuses uploads too: it would take them along.
 */

import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Telemetry } from "../../ports/telemetry.ts";

export const HOLD_NAMES = ["identity", "name", "clock", "disk", "leaving", "membership", "peers"] as const;
export type HoldName = (typeof HOLD_NAMES)[number];

/** Undoes a transaction that needs an op while writes are deferred. `Metadata.transact` waits and runs it again. */
export class WriteDeferredError extends Error {
  override readonly name = "WriteDeferredError";
}

type Deferral = { readonly onWrite: () => void; readonly ended: PromiseWithResolvers<undefined> };

export class WriteGate {
  /** Throws to refuse one op. Accounts set it, because they may be turned on after a request was authorized. */
  expectAllowed: (key: RegisterKey, actor: string) => void = () => undefined;
  /** To be awaited before work that frees disk space, because it has to write first. The disk monitor sets it. */
  makeRoom: () => Promise<void> = async () => await Promise.resolve();
  readonly #telemetry: Pick<Telemetry, "set" | "log">;
  readonly #reasons = new Map<HoldName, string>();
  #deferral: Deferral | undefined;

  constructor(telemetry: Pick<Telemetry, "set" | "log">) {
    this.#telemetry = telemetry;
  }

  /** Takes effect at once, even for turns that have begun but not written yet. Clients are told the latest reason. */
  hold(name: HoldName, reason: string): void {
    if (!this.#reasons.has(name)) this.#telemetry.log("warn", "this node accepts no writes for now", { name, reason });
    this.#reasons.set(name, reason);
    this.#telemetry.set("meridian_writes_held", { reason: name }, 1);
  }

  lift(name: HoldName): void {
    if (!this.#reasons.delete(name)) return;
    this.#telemetry.set("meridian_writes_held", { reason: name }, 0);
    this.#telemetry.log("info", "this node accepts writes again", { name });
  }

  /** Makes writes wait until `resume`, instead of refusing them. `onWrite` is called for each that begins to wait. */
  defer(onWrite: () => void): void {
    this.#deferral ??= { onWrite, ended: Promise.withResolvers() };
  }

  resume(): void {
    this.#deferral?.ended.resolve(undefined);
    this.#deferral = undefined;
  }

  get isDeferring(): boolean {
    return this.#deferral !== undefined;
  }

  async resumed(): Promise<void> {
    this.#deferral?.onWrite();
    await this.#deferral?.ended.promise;
  }

  get isFree(): boolean {
    return this.#reasons.size === 0;
  }

  reason(name: HoldName): string | undefined {
    return this.#reasons.get(name);
  }

  /**
   * @throws {RegistryError} `UNAVAILABLE`, with a time after which to try again, while there is any hold, or the one that
   * is named.
   */
  expectNone(name?: HoldName): void {
    const [first] = name === undefined ? this.#reasons.values() : [this.#reasons.get(name)];
    if (first === undefined) return;
    throw new RegistryError("UNAVAILABLE", undefined, {
      message: `this node accepts no writes for now: ${first}`,
      retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS,
    });
  }

  /** Like `expectNone`, but a full disk holds no deletes: they are how it gets free. */
  expectNoneForDelete(): void {
    for (const name of this.#reasons.keys()) if (name !== "disk") this.expectNone(name);
  }
}
