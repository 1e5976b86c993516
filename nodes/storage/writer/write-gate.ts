/**
 * *Holds* temporarily stop this node from making ops (replicated writes). Unlike a fence, which lasts until a restart,
 * a hold is lifted automatically when its cause ends. Blob uploads, merges of peers' changes and reads continue,
 * because they use no sequence number or timestamp of this node. Only a node that is leaving the cluster also rejects
 * uploads, which would be lost with it.
 */

import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { retryableError } from "../../../shared/oci/errors.ts";
import type { Telemetry } from "../../ports/telemetry.ts";

export const HOLD_NAMES = [
  "identity",
  "name",
  "clock",
  "disk",
  "leaving",
  "membership",
  "peers",
  "reclaim",
  "prefix",
] as const;
export type HoldName = (typeof HOLD_NAMES)[number];

/** Undoes a transaction that needs an op while writes are deferred. `Metadata.transact` waits and runs it again. */
export class WriteDeferredError extends Error {
  override readonly name = "WriteDeferredError";
}

type Deferral = { readonly onWrite: () => void; readonly ended: PromiseWithResolvers<undefined> };

export class WriteGate {
  /** Throws to reject one op. The accounts module sets it: accounts may be enabled after a request was authorized. */
  expectAllowed: (key: RegisterKey, actor: string) => void = () => undefined;
  /** Makes reserved disk space available to deletes, which must write before they free any. Set by the disk monitor. */
  releaseDiskReserve: () => Promise<void> = async () => await Promise.resolve();
  readonly #telemetry: Pick<Telemetry, "set" | "log">;
  readonly #reasons = new Map<HoldName, string>();
  #deferral: Deferral | undefined;

  constructor(telemetry: Pick<Telemetry, "set" | "log">) {
    this.#telemetry = telemetry;
  }

  /** Starts a hold, even for transactions that have begun but not written yet. Clients see the latest reason. */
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

  async waitForResume(): Promise<void> {
    this.#deferral?.onWrite();
    await this.#deferral?.ended.promise;
  }

  get isOpen(): boolean {
    return this.#reasons.size === 0;
  }

  reason(name: HoldName): string | undefined {
    return this.#reasons.get(name);
  }

  /** @throws {RegistryError} `UNAVAILABLE`, with a retry delay, during the named hold, or any hold without `name`. */
  expectNoHold(name?: HoldName): void {
    const [first] = name === undefined ? this.#reasons.values() : [this.#reasons.get(name)];
    if (first === undefined) return;
    throw retryableError(`this node accepts no writes for now: ${first}`);
  }

  /**
   * Like `expectNoHold`, for one op. A full disk does not block deletes, which free space. A node without its prefix
   * still writes documents, because the administrator who is to claim the prefix needs an account.
   */
  expectNoHoldFor(key: RegisterKey, isDelete: boolean): void {
    for (const name of this.#reasons.keys()) {
      const isExempt = (name === "disk" && isDelete) || (name === "prefix" && key.kind === "document");
      if (!isExempt) this.expectNoHold(name);
    }
  }
}
