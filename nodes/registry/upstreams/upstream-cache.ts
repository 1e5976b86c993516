/** Wires the pull-through cache for manifests, listings and signatures. See docs/reference/upstreams.md. */
import { CachedManifests, type CachedManifestsDeps } from "./cached-manifests.ts";
import { GateEvidence, type GateEvidenceDeps } from "./gate-evidence.ts";
import { UpstreamLists } from "./upstream-lists.ts";

export class UpstreamCache {
  readonly manifests: CachedManifests;
  readonly lists: UpstreamLists;
  readonly evidence: GateEvidence;

  constructor(deps: CachedManifestsDeps & GateEvidenceDeps) {
    this.manifests = new CachedManifests(deps);
    this.lists = new UpstreamLists(deps);
    this.evidence = new GateEvidence({ ...deps, manifests: this.manifests, lists: this.lists });
  }
}
