import type { Block } from "../../../shared/api/blocks.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { UpstreamBlocks } from "../blocks/upstream-blocks.ts";
import type { FollowedRepository, Listing } from "./listing.ts";

export type ListedBlocksDeps = { readonly upstreamBlocks: Pick<UpstreamBlocks, "of" | "digestsIn" | "record"> };

/** A block ends only when its manifest is listed as passing, or is gone here. An upstream node that lags may lack it. */
export async function recordListedBlocks(
  { upstreamBlocks }: ListedBlocksDeps,
  from: FollowedRepository,
  { gate, versions }: Listing,
): Promise<void> {
  if (gate === undefined) return;
  const verdicts = new Map<Digest, Block | undefined>();
  for (const digest of upstreamBlocks.digestsIn(from.repo)) {
    const hasPassed = versions?.has(digest) === true && !gate.refusals.has(digest);
    verdicts.set(digest, hasPassed ? undefined : upstreamBlocks.of(from.repo, digest));
  }
  for (const [digest, refusal] of gate.refusals) if (refusal !== "undecided") verdicts.set(digest, refusal);
  await upstreamBlocks.record(from, verdicts);
}
