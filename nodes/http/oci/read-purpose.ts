import type { Call } from "../request/call.ts";

/** Whether a read must not count as a pull. An external Trivy scan would otherwise mark every image as in use. */
export function isInspecting({ headers }: Pick<Call, "headers">): boolean {
  return (
    isManagementLookup({ headers }) ||
    headers["meridian-purpose"] === "read" ||
    headers["user-agent"]?.startsWith("trivy/") === true
  );
}

export function isFollowing({ headers }: Pick<Call, "headers">): boolean {
  return headers["meridian-purpose"] === "follow";
}

/** Whether a CLI command such as `rm` is looking up stored content, which must not trigger an upstream fetch. */
export function isManagementLookup({ headers }: Pick<Call, "headers">): boolean {
  return headers["meridian-purpose"] === "inspect";
}
