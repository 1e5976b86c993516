import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { Dot } from "../../../shared/crdt/version-vector.ts";
import type { PeerCalls } from "../../ports/peers.ts";
import type { Timers } from "../../ports/timers.ts";
import { within } from "../runtime/deadline.ts";

const CONFIRM_WITHIN_MS = 3_000;
const POLL_MS = 50;

/** Waits until a peer reports that it holds these ops. Returns false if it fails, or does not within a few seconds. */
export async function hasReceived(
  timers: Timers,
  link: Pick<PeerCalls, "report">,
  dots: readonly Dot[],
): Promise<boolean> {
  const poll = async (limit: AbortSignal): Promise<boolean> => {
    for (;;) {
      const { held } = await link.report(limit);
      if (dots.every((dot) => held.includes(dot))) return true;
      await timers.sleep(POLL_MS);
    }
  };
  try {
    return await within(timers, CONFIRM_WITHIN_MS, poll);
  } catch (cause) {
    if (cause instanceof PeerError) return false;
    throw cause;
  }
}
