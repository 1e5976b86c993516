/** Labels for a member and its state, shared by `status`, `members` and the console. */
import type { MemberJson } from "../api/cluster.ts";
import { isInCluster } from "../cluster/member.ts";

export function nameOf({ node, address }: MemberJson): string {
  return node ?? address;
}

/** Whether the member has left or was evicted. */
export function isFormerMember({ status }: MemberJson): boolean {
  return status !== undefined && !isInCluster(status);
}

/** Whether the member sent a status report. Without one, its health is unknown. */
export function hasReported({ uptimeMs }: MemberJson): boolean {
  return uptimeMs !== undefined;
}

/** A node that is too old does not report its version, and the last known one may predate a downgrade. */
export function versionLabel({ tooOld, version }: MemberJson): string | undefined {
  return tooOld === undefined ? version : `protocol ${tooOld.protocol}`;
}

/** Returns how the answering node's link to the member is shown. */
export function linkLabel({ self, tooOld, reachability, via, inbound }: MemberJson): string {
  if (self) return "this node";
  if (via !== undefined) return `via ${via}`;
  if (tooOld !== undefined) return "too old";
  return inbound === undefined ? reachability : `${reachability} (${inbound})`;
}
