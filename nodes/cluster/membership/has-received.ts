import type { Dot } from "../../../shared/crdt/version-vector.ts";
import type { Timers } from "../../ports/timers.ts";
import type { CallTarget } from "./ask-members.ts";
import { askPeer } from "./ask-members.ts";

const CONFIRM_TIMEOUT_MS = 3_000;
const POLL_MS = 50;

/** Waits until a peer reports that it holds these ops. Returns false on an RPC error or timeout. */
export async function hasReceived(timers: Timers, peer: CallTarget, dots: readonly Dot[]): Promise<boolean> {
  const { answer } = await askPeer({ timers }, peer, { timeoutMs: CONFIRM_TIMEOUT_MS }, async (link, deadline) => {
    for (;;) {
      const { held } = await link.report(deadline, "brief");
      if (dots.every((dot) => held.includes(dot))) return true;
      await timers.sleep(POLL_MS);
    }
  });
  return answer === true;
}
