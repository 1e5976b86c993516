/** What `status` and the console say about a node that calls its peers but accepts no connection from them. */
import type { MemberJson } from "../api/cluster.ts";

export type UndialableText = { readonly what: string; readonly advice: string };

export function describeUndialable(members: readonly MemberJson[]): readonly UndialableText[] {
  const pairs = members.flatMap(({ node = "", undialable = [] }) => undialable.map((caller) => ({ node, caller })));
  return [...Map.groupBy(pairs, ({ caller }) => caller)].map(([caller, called]) => {
    const address = members.find(({ node }) => node === caller)?.address ?? "its peer address";
    return {
      what: `${caller} can dial ${called.map(({ node }) => node).join(", ")}, but cannot be dialled at ${address}`,
      advice:
        "its pushes may reach nobody, and garbage collection waits for it. Open that address or correct its " +
        "advertise.peer. A site behind NAT should be an edge instead of a member: meridian serve --follow URL",
    };
  });
}
