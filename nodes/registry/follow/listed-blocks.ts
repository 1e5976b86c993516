/** Stores the blocks that an upstream's listing implies: its verdicts, and its bans for the manifests that it lacks. */
import type { Digest } from "../../../shared/oci/digest.ts";
import { banHash } from "../../../shared/policy/listed-bans.ts";
import { type Ban, parseBan } from "../../../shared/policy/sections/bans.ts";
import { ScanReader } from "../../cluster/scanning/scan-reader.ts";
import type { Timers } from "../../ports/timers.ts";
import { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { UpstreamBlocks, UpstreamVerdict } from "../blocks/upstream-blocks.ts";
import type { Gate } from "../security/gate/gate.ts";
import type { FollowedRepository, Listing } from "./listing.ts";

export type ListedBlocksDeps = {
  readonly upstreamBlocks: Pick<UpstreamBlocks, "of" | "refuses" | "digestsIn" | "record">;
  readonly gate: Pick<Gate, "checkBans">;
  readonly metadata: Pick<Metadata, "reader">;
  readonly timers: Timers;
};

type Scope = { readonly from: FollowedRepository; readonly listing: Listing; readonly signal: AbortSignal };

/**
 * A block ends only when its manifest is listed as passing, or is gone here. An upstream node that lags may lack it. A
 * block by the list of bans also ends with its ban.
 */
export async function recordListedBlocks(deps: ListedBlocksDeps, scope: Scope): Promise<void> {
  const { upstreamBlocks } = deps;
  const { from, listing } = scope;
  const { gate, versions, bans } = listing;
  const verdicts = new Map<Digest, UpstreamVerdict | undefined>();
  for (const digest of upstreamBlocks.digestsIn(from.repo)) {
    const stored = upstreamBlocks.of(from.repo, digest);
    const hasEnded =
      versions?.has(digest) === true
        ? gate !== undefined && !gate.refusals.has(digest)
        : stored?.graceEndsAt !== undefined || (stored?.isFromBanList === true && bans !== undefined);
    verdicts.set(digest, hasEnded ? undefined : stored);
  }
  for (const [digest, refusal] of gate?.refusals ?? []) if (refusal !== "undecided") verdicts.set(digest, refusal);
  for (const [digest, why] of await bannedAndUnlisted(deps, scope)) {
    // A block for another reason must outlast the ban.
    if ((verdicts.get(digest)?.reason ?? "banned") !== "banned") continue;
    verdicts.set(digest, { reason: "banned", why, isFromBanList: true });
  }
  await upstreamBlocks.record(from, verdicts);
}

/** Returns why the upstream's bans refuse each of the manifests here that it does not list. */
async function bannedAndUnlisted(
  { metadata, gate, timers }: ListedBlocksDeps,
  { from: { repo }, listing: { versions, bans }, signal }: Scope,
): Promise<ReadonlyMap<Digest, string>> {
  const banned = new Map<Digest, string>();
  if (bans === undefined || bans.listed.size === 0) return banned;
  const unlisted: Digest[] = [];
  for await (const { digest } of new RepositoryGraph(metadata.reader.view, repo).liveLinks()) {
    if (versions?.has(digest) !== true) unlisted.push(digest);
  }

  const images = new ScanReader(metadata.reader, repo);
  const recognized = new Map<string, Ban>();
  const parts = new Set(unlisted);
  for (const part of parts) {
    const manifest = await images.manifest(part);
    for (const child of manifest?.children ?? []) parts.add(child.digest);
    for (const { digest } of [{ digest: part }, ...(manifest?.blobs ?? []), ...(manifest?.external ?? [])]) {
      if (bans.listed.has(banHash(digest))) recognized.set(digest, parseBan({ digest }, 0));
    }
    await timers.yieldIfDue();
  }

  for (const digest of recognized.size === 0 ? [] : unlisted) {
    const found = await gate.checkBans({ repo, digest }, recognized, signal);
    if (found !== undefined) banned.set(digest, found.why);
  }
  return banned;
}
