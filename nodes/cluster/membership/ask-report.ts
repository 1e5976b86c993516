import type { NodeReport } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import { type AskOptions, askPeer, type CallTarget } from "./ask-members.ts";

/** Fetches a peer's status report; `undefined` when the peer does not answer. */
export async function askReport(
  deps: { readonly timers: Timers },
  peer: CallTarget,
  options: AskOptions,
  detail?: "brief",
): Promise<NodeReport | undefined> {
  return (await askPeer(deps, peer, options, async (link, deadline) => await link.report(deadline, detail))).answer;
}
