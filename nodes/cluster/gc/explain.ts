import { GC_LISTED_MAX, type GcWhy } from "../../../shared/api/gc.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { stageEndMs } from "../../protocol/garbage.ts";
import { readMark } from "../../storage/blobs/garbage-mark.ts";
import { eachLiveManifest, findReferences } from "../../storage/gc/references.ts";
import { type GcDeps, tableScanOf } from "./gc-deps.ts";

/** Explains what keeps a blob or manifest on this node, or when it can be removed. */
export async function explain(deps: GcDeps, digest: Digest, signal: AbortSignal): Promise<Omit<GcWhy, "collection">> {
  const { metadata, blobs, placement, config } = deps;
  const { reader } = metadata;
  const { pins } = blobs;
  const timeUntil = (atMs: number): number => Math.max(0, Math.ceil(atMs - pins.nowMs()));
  const bytes = (await reader.blobSize(digest)) ?? (await reader.content(digest))?.length;
  const facts = {
    node: metadata.self.node,
    digest,
    ...(bytes === undefined ? {} : { bytes }),
    references: await referencesTo(deps, digest, signal),
    keepers: (await placement.map.replicasOf(digest)).map(({ node }) => node).toSorted(),
    pinnedForMs: timeUntil(await pins.expiry(digest, "client")),
    pinnedForPeerMs: timeUntil(await pins.expiry(digest, "peer")),
  };
  if (facts.references.length > 0) return { ...facts, stage: "referenced" };
  if (bytes === undefined) return { ...facts, stage: "absent" };
  if ((await findReferences(tableScanOf(deps, signal))).needed.has(digest)) return { ...facts, stage: "referenced" };

  const mark = (await readMark(reader.view, digest)) ?? { stage: "grace", sinceMs: pins.nowMs() };
  const leftMs = timeUntil(stageEndMs(mark, await pins.lastExpiry(digest), config.gc));
  return {
    ...facts,
    stage: mark.stage,
    removableInMs: leftMs + (mark.stage === "grace" ? Math.ceil(config.gc.trashMs) : 0),
  };
}

async function referencesTo(deps: GcDeps, digest: Digest, signal: AbortSignal): Promise<string[]> {
  const { reader } = deps.metadata;
  const names: string[] = [];
  if ((await reader.content(digest)) !== undefined) {
    await eachLiveManifest(tableScanOf(deps, signal), (repo, live) => {
      if (live === digest) names.push(`${repo}@${digest}`);
    });
  }
  for await (const { repo, digest: manifest } of deps.placement.images.manifestsReferencing(digest)) {
    if (names.length >= GC_LISTED_MAX) break;
    if (manifest !== digest) names.push(`${repo}@${manifest}`);
  }
  return names.slice(0, GC_LISTED_MAX);
}
