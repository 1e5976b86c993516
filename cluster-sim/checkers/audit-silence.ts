/**
 * Checks I6: the audit repairs nothing, unless the run has a fault that version vectors can't explain. Otherwise two
 * nodes that hold the same ops hold the same registers, so a repair reveals a bug in the merge, in a session or in the
 * vectors. Nothing else may notice such a bug, because the repair hides it. Audits are frequent in a third of the runs.
 */
import type { Fault } from "../faults/faults.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";

export class AuditSilence {
  readonly #findings: Findings;
  /** Whether the story has a fault that makes repairs legitimate. */
  readonly #isExpectedToSpeak: boolean;

  constructor(faults: readonly Fault[], findings: Findings) {
    this.#findings = findings;
    this.#isExpectedToSpeak = faults.some((fault) => setsApart(fault));
  }

  /** Checks what the node has repaired since its start. */
  check({ name, telemetry }: Pick<NodeHost, "name" | "telemetry">): void {
    const repairs = telemetry?.read("meridian_audit_repairs_total") ?? 0;
    const isSilent = repairs === 0 || this.#isExpectedToSpeak;
    this.#findings.expect(isSilent, "I6 audit silence", () => `${name} has repaired ${repairs} registers`);
  }
}

/** Whether registers may differ after the fault, because directories or ops are wrong. */
export function setsApart(fault: Fault): boolean {
  switch (fault.kind) {
    case "restore":
    case "clone":
      return true;
    case "lie":
      return fault.lie === "ops" || fault.lie === "claims";
    default:
      return false;
  }
}
