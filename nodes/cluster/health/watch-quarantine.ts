import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { QUARANTINE_REASONS, type QuarantinedOrigin, quarantineKeyOf } from "../../storage/replication/quarantine.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";

/** Polled, because quarantines end by the wall clock, which may be stepped at any time. */
const POLL_PERIOD_MS = 1_000;

export type WatchQuarantineDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Pick<Metadata, "quarantined" | "onQuarantineChanged" | "release" | "fenceReason">;
  readonly workers: Workers;
};

/** Logs each quarantined origin (one whose ops are stored but not merged), and releases those that are due. */
export class WatchQuarantine {
  readonly #deps: WatchQuarantineDeps;
  readonly #logged = new Set<string>();
  readonly #changed = new Notifier();

  constructor(deps: WatchQuarantineDeps) {
    this.#deps = deps;
    deps.metadata.onQuarantineChanged(() => this.#report());
    this.#report();
    deps.workers.add({
      name: "release-parked",
      work: async () => await this.#releaseDue(),
      waitForWork: async (signal) =>
        deps.metadata.quarantined().some(({ reason }) => reason === "clock")
          ? await deps.timers.sleep(POLL_PERIOD_MS, signal)
          : await this.#changed.next(signal),
      retryMs: () => POLL_PERIOD_MS,
      backlog: () => deps.metadata.quarantined().length,
    });
  }

  #report(): void {
    const { metadata, telemetry } = this.#deps;
    const quarantined = metadata.quarantined();
    for (const reason of QUARANTINE_REASONS) {
      const count = quarantined.filter((one) => one.reason === reason).length;
      telemetry.set("meridian_parked_origins", { reason }, count);
    }
    for (const one of quarantined) {
      if (!this.#logged.has(quarantineKeyOf(one)) && !this.#isDue(one)) this.#logQuarantine(one);
    }
    this.#logged.clear();
    for (const one of quarantined) this.#logged.add(quarantineKeyOf(one));
    this.#changed.notify();
  }

  #logQuarantine({ origin, reason, at, untilMs, proof }: QuarantinedOrigin): void {
    const until = reason === "clock" ? new Date(untilMs).toISOString() : "an operator releases it";
    const forkFields = proof === undefined ? {} : { seq: proof.seq, held: hex(proof.held), told: hex(proof.told) };
    const event = "changes of an origin are held back and not merged";
    this.#deps.telemetry.log("error", event, { origin, reason, at, until, ...forkFields });
  }

  #isDue({ reason, untilMs }: QuarantinedOrigin): boolean {
    return reason === "clock" && untilMs <= this.#deps.clock.wallMs();
  }

  /** An origin that fails stays quarantined, and does not delay the others. */
  async #releaseDue(): Promise<"idle"> {
    const { metadata } = this.#deps;
    if (metadata.fenceReason() !== undefined) return "idle";
    const problems: string[] = [];
    for (const { origin } of metadata.quarantined().filter((one) => this.#isDue(one))) {
      await metadata.release(origin, false).catch((cause: unknown) => {
        if (cause instanceof InvariantError) throw cause;
        // A full or unwritable store is reported elsewhere.
        if (!(cause instanceof RegistryError)) problems.push(`origin ${origin}: ${messageOf(cause)}`);
      });
    }
    if (problems.length > 0) throw new Error(`changes that were held back can't be merged: ${problems.join("; ")}`);
    return "idle";
  }
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
