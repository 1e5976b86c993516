import type { Call } from "../request/call.ts";

/** Trivy, when it scans a registry from outside, would keep every image in use. */
export function isInspecting({ headers }: Pick<Call, "headers">): boolean {
  return (
    isManaging({ headers }) ||
    headers["meridian-purpose"] === "read" ||
    headers["user-agent"]?.startsWith("trivy/") === true
  );
}

export function isFollowing({ headers }: Pick<Call, "headers">): boolean {
  return headers["meridian-purpose"] === "follow";
}

/** Commands such as `rm` ask what the cluster has, which must not make it fetch from an upstream. */
export function isManaging({ headers }: Pick<Call, "headers">): boolean {
  return headers["meridian-purpose"] === "inspect";
}
