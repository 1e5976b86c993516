/** Makes the members stop relying on their pins, so that blobs can go at once. `purge-steps.ts` shows why that is safe. */
import type { Digest } from "../../../shared/oci/digest.ts";
import { writePurgeNotices } from "../../storage/gc/purge-notice.ts";
import type { Absence } from "../absence/contacts.ts";
import { askMembers } from "../membership/ask-members.ts";
import { otherMembers } from "../membership/other-members.ts";
import { passBarrier } from "./barrier.ts";
import type { GcDeps } from "./gc-deps.ts";

const NOTICE_TIMEOUT_MS = 10_000;

/** Sends notices and passes the barrier. Returns an error message if a member may still rely on a pin. */
export async function revokePins(
  deps: GcDeps,
  digests: readonly Digest[],
  signal: AbortSignal,
  absence?: Absence,
): Promise<string | undefined> {
  const { metadata, directory, membership, freeze } = deps;
  await recordNotice(deps, digests);
  const { answers } = await askMembers(
    { ...deps, absence },
    { timeoutMs: NOTICE_TIMEOUT_MS, signal },
    async (link, deadline) => await link.purge({ kind: "notice", digests }, deadline),
  );
  const settled = metadata.versionVector();
  const { state, reason = state } = await passBarrier(deps, signal, absence);
  if (state !== "on") return reason;
  if (absence !== undefined) {
    const [frozen] = await freeze.frozenAmong(absence, digests, signal, settled);
    if (frozen !== undefined) return frozenProblem(frozen, absence);
  }

  // Listed again, because a node may have joined since the notices were sent.
  const unconfirmed = new Set(otherMembers(directory, membership).map(({ node }) => node));
  for (const [node, { problem }] of answers) if (problem === undefined) unconfirmed.delete(node);
  for (const node of absence?.absent ?? []) unconfirmed.delete(node);
  return unconfirmed.size === 0 ? undefined : `no confirmation from ${[...unconfirmed].join(", ")}`;
}

export function frozenProblem(digest: Digest, { absent }: Absence): string {
  return `${digest} is frozen, because ${absent.join(", ")} may need it and cannot be reached`;
}

export async function recordNotice({ metadata, blobs }: GcDeps, digests: readonly Digest[]): Promise<void> {
  await metadata.transact(metadata.self.node, async (transaction) =>
    writePurgeNotices(transaction, blobs.pins, digests),
  );
}
