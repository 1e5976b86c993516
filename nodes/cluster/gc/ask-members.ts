import type { NodeId } from "../../../shared/cluster/identity.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { PeerLink } from "../../ports/peers.ts";
import { otherMembers } from "../membership/other-members.ts";
import { within } from "../runtime/deadline.ts";
import type { GcDeps } from "./gc-deps.ts";

/** For a call that scans a node's tables. */
export const CYCLE_TIMEOUT_MS = 3_600_000;

export type AskMembersDeps = Pick<GcDeps, "directory" | "membership" | "timers">;

/** Makes a call to every other member. The answer is `undefined` for one that cannot be reached, or fails. */
export async function askMembers<Answer>(
  { directory, membership, timers }: AskMembersDeps,
  timeoutMs: number,
  call: (link: PeerLink, limit: AbortSignal) => Promise<Answer>,
  signal: AbortSignal,
): Promise<readonly { readonly node: NodeId; readonly answer: Answer | undefined }[]> {
  const ask = async (node: NodeId): Promise<Answer | undefined> => {
    const peer = directory.reachable().find(({ nodeInfo }) => nodeInfo.node === node);
    if (peer === undefined) return undefined;
    try {
      return await within(timers, timeoutMs, async (limit) => await call(peer.link, limit), signal);
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      return undefined;
    }
  };
  return await Promise.all(
    otherMembers(directory, membership).map(async ({ node }) => ({ node, answer: await ask(node) })),
  );
}
