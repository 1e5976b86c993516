import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { QUARANTINE_REASONS, type QuarantinedOrigin, quarantineKeyOf } from "../../storage/replication/quarantine.ts";

type Deps = Pick<Ports, "telemetry"> & { readonly metadata: Pick<Metadata, "quarantined" | "onQuarantineChanged"> };

/** Counts the quarantined origins (those whose ops are stored but not merged), and logs each once. */
export function watchQuarantine({ metadata, telemetry }: Deps): void {
  let logged = new Set<string>();
  const report = (): void => {
    const quarantined = metadata.quarantined();
    for (const reason of QUARANTINE_REASONS) {
      const count = quarantined.filter((one) => one.reason === reason).length;
      telemetry.set("meridian_parked_origins", { reason }, count);
    }
    for (const one of quarantined.filter((each) => !logged.has(quarantineKeyOf(each)))) {
      telemetry.log("error", "changes of an origin are held back and not merged", fieldsOf(one));
    }
    logged = new Set(quarantined.map(quarantineKeyOf));
  };
  metadata.onQuarantineChanged(report);
  report();
}

function fieldsOf({ origin, reason, at, proof }: QuarantinedOrigin) {
  const forkFields = proof === undefined ? {} : { seq: proof.seq, held: hex(proof.held), told: hex(proof.told) };
  return { origin, reason, at, until: "an operator releases it", ...forkFields };
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
