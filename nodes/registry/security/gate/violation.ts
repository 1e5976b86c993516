/** Why the gate refuses a read, and how clients are told. */
import { blockedError } from "../../../../shared/cluster/upstream-error.ts";
import type { StoredBlock } from "../../../../shared/crdt/upstream-blocks.ts";
import { RegistryError, retryableError } from "../../../../shared/oci/errors.ts";
import { GATE_WARNING } from "../../../../shared/security/gate-warning.ts";

const WAY_OUT = "an administrator can serve it meanwhile with `unscanned: allow` in the policy's security rule";

export type Violation = {
  /**
   * `unverified`: a signature, or content that may be exempt, cannot be fetched now. `pending`: the image has no scan
   * result, and its rule holds it back until it has. `upstream`: the Meridian from which it was copied blocks it.
   */
  readonly reason:
    | "banned"
    | "vulnerable"
    | "unscanned"
    | "unsupported"
    | "unsigned"
    | "unverified"
    | "pending"
    | "upstream";
  readonly why: string;
  readonly message: string;
  /** The IDs of the vulnerabilities that block the image. */
  readonly findings?: readonly string[];
  /** Set if the image is still served, until this time. */
  readonly graceEndsMs?: number;
  /**
   * For `pending`. `delayed`: the scan needs something that is down. `stalled`: waiting will not help, because the image
   * itself fails the scan, or no member can scan it.
   */
  readonly scan?: "queued" | "delayed" | "stalled";
  /** Set if only BuildKit cache manifests reference the blob, and their only violation is a missing signature. */
  readonly isBuildCache?: true;
  /** For `upstream`: the verdict in its own words. */
  readonly upstream?: StoredBlock;
};

/** A `copy` goes to another registry, which takes a 503 for an outage, and pauses its other downloads. */
export type Recipient = "client" | "copy";

export function violation(reason: Violation["reason"], why: string): Violation {
  return { reason, why, message: `blocked by the security policy: ${why}` };
}

export function upstreamViolation(upstream: StoredBlock): Violation {
  const { why, url, graceEndsAt } = upstream;
  const { host } = new URL(url);
  const grace = graceEndsAt !== undefined && { graceEndsMs: Date.parse(graceEndsAt) };
  return {
    reason: "upstream",
    why: `${why}, says ${host}`,
    message: blockedError(host, why).message,
    upstream,
    ...grace,
  };
}

export const SCAN_QUEUED: Violation = {
  reason: "pending",
  scan: "queued",
  why: "its first scan has not finished",
  message: "the security policy holds the image back until its first scan has finished",
};

export function scanHindered(scan: "delayed" | "stalled", why: string): Violation {
  const message = `the security policy holds the image back until it has a scan result, and ${why}; ${WAY_OUT}`;
  return { reason: "pending", scan, why, message };
}

/** Signing here cannot unblock such an image, and a runtime may already have its layers. */
export function isRejectedForContent({ reason }: Violation): boolean {
  return reason === "banned" || reason === "vulnerable" || reason === "unsupported" || reason === "upstream";
}

export function warningOf({ reason, why, graceEndsMs }: Violation): string {
  if (graceEndsMs !== undefined) {
    return `${GATE_WARNING} blocks this from ${new Date(graceEndsMs).toISOString()}: ${why}`;
  }
  return `${GATE_WARNING} ${reason === "unverified" ? "could not be checked" : "would block this if enforced"}: ${why}`;
}

/** The message has all the details, because clients show nothing else. The hint needs no more than `pull`. */
export function refusalOf({ reason, message, upstream }: Violation, recipient: Recipient = "client"): RegistryError {
  if (reason === "pending") {
    // The other registry asks for an `unscanned` image again when the scan has finished.
    if (recipient === "copy") return new RegistryError("DENIED", { reason: "unscanned", isPending: true }, { message });
    return retryableError(message, { reason, hint: "meridian scan IMAGE shows the state of its scan" });
  }
  const given = upstream?.reason ?? reason;
  // Another registry takes a reason that it does not know for a lack of permission, so a ban is added as a flag.
  const named =
    given === "banned" && recipient === "copy" ? { reason: "vulnerable", isBanned: true } : { reason: given };
  if (upstream !== undefined) return new RegistryError("DENIED", { ...named, url: upstream.url }, { message });
  const hint =
    reason === "banned" ? "use another image; only an administrator can lift a ban" : "meridian scan IMAGE shows why";
  return new RegistryError(reason === "unverified" ? "UNAVAILABLE" : "DENIED", { ...named, hint }, { message });
}
