/** Records a verification: a `SENT_BLOBS` document shows that an upstream served a blob, so its cache may serve it. */
import { hasLiveVersion } from "../../../../shared/crdt/document.ts";
import { UPSTREAM_ACTOR_PREFIX } from "../../../../shared/crdt/register.ts";
import { markName, SENT_BLOBS } from "../../../../shared/crdt/upstream-verification.ts";
import { InvariantError } from "../../../../shared/invariant.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import { type UpstreamRule, upstreamName } from "../../../../shared/policy/sections/upstreams.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";
import type { Metadata } from "../../../storage/metadata/metadata.ts";
import type { Transaction } from "../../../storage/writer/transaction.ts";
import { unlessAborted } from "../../runtime/deadline.ts";

export type SentMarksDeps = {
  readonly metadata: Pick<Metadata, "transact">;
  readonly telemetry: Pick<Telemetry, "log">;
};

/**
 * Marks the blob as verified for the prefix of `rule` only: another rule with the same URL may have other readers. If
 * this node cannot write, the next download sets the mark.
 */
export async function markAsSent(
  { metadata, telemetry }: SentMarksDeps,
  rule: UpstreamRule,
  digest: Digest,
  signal: AbortSignal,
): Promise<void> {
  const name = markName(rule.prefix, digest);
  const write = async (transaction: Transaction): Promise<void> => {
    await transaction.useReserve(); // Allows the write on a nearly full disk.
    if (hasLiveVersion(await transaction.document(SENT_BLOBS, name))) return;
    await transaction.putDocument(SENT_BLOBS, name, {});
  };
  try {
    await unlessAborted(metadata.transact(UPSTREAM_ACTOR_PREFIX + upstreamName(rule), write), signal);
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    if (signal.aborted) return;
    telemetry.log("warn", "could not record that an upstream has sent a blob", { digest, problem: messageOf(cause) });
  }
}
