/** Wires the pull-through cache for manifests, listings and signatures. See docs/reference/upstreams.md. */
import { CachedBlocks, type CachedBlocksDeps } from "./cached-blocks.ts";
import { CachedManifests, type CachedManifestsDeps } from "./cached-manifests.ts";
import { GateEvidence, type GateEvidenceDeps } from "./gate-evidence.ts";
import { UpstreamLists } from "./upstream-lists.ts";

export class UpstreamCache {
  readonly manifests: CachedManifests;
  readonly blocks: CachedBlocks;
  readonly lists: UpstreamLists;
  readonly evidence: GateEvidence;

  constructor(deps: CachedManifestsDeps & GateEvidenceDeps & CachedBlocksDeps) {
    this.blocks = new CachedBlocks(deps);
    this.manifests = new CachedManifests({ ...deps, blocks: this.blocks });
    this.lists = new UpstreamLists(deps);
    this.evidence = new GateEvidence({ ...deps, manifests: this.manifests, lists: this.lists });
  }
}
