/** What `status`, `members` and the console say about a node that answers, but is kept out for its version. */
import type { MemberJson } from "../api/cluster.ts";
import { isOfCluster } from "../cluster/member.ts";
import { FIRST_PROTOCOL_WITH } from "../cluster/protocol-features.ts";

export type TooOldText = { readonly what: string; readonly why: string; readonly advice: string };

/** Names each node once, although it may answer at several addresses. Nothing waits for one that left or was evicted. */
export function describeTooOld(members: readonly MemberJson[]): readonly TooOldText[] {
  const present = members.filter(({ status }) => status === undefined || isOfCluster(status));
  const byName = new Map(
    present.flatMap(({ tooOld }) => (tooOld === undefined ? [] : [[tooOld.node, tooOld] as const])),
  );
  return Array.from(byName.values(), ({ node, protocol, protocolNeeded }) => {
    const cause = protocolNeeded > FIRST_PROTOCOL_WITH.documents ? "policy needs" : "accounts need";
    return {
      what: `${node} is too old`,
      why: `speaks peer protocol ${protocol}, and the cluster's ${cause} ${protocolNeeded}`,
      advice: "The others exchange nothing with it, but it still answers clients: stop it, and upgrade it",
    };
  });
}

/** A node that is too old does not tell its version, and the one that it told last may be from before a downgrade. */
export function versionLabel({ tooOld, version }: MemberJson): string | undefined {
  return tooOld === undefined ? version : `protocol ${tooOld.protocol}`;
}

/** Returns how the answering node's link to the member is shown. */
export function linkLabel({ self, tooOld, reachability }: MemberJson): string {
  if (self) return "this node";
  return tooOld === undefined ? reachability : "too old";
}
