/** What an edge has stored, read from its log and its disk. The follower's own records are not consulted. */
import { isCosignTag } from "../../shared/oci/cosign-tags.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import type { RepositoryName } from "../../shared/oci/reference.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { EdgeFilter } from "../model/edge-plan.ts";
import { imageWith, manifestsIn } from "../model/images.ts";
import { Oracle, type TagKey } from "../model/oracle.ts";
import { digestIn } from "./hub-history.ts";
import type { Release } from "./releases.ts";

export class EdgeStore {
  readonly oracle = new Oracle();
  /** Images that a node has listed to it under a tag without their signature: a pull there fetches a tag out of order. */
  readonly listedUnsigned = new Set<Digest>();
  readonly host: NodeHost;
  readonly filter: EdgeFilter;

  constructor(host: NodeHost, filter: EdgeFilter) {
    this.host = host;
    this.filter = filter;
  }

  get wantsUntagged(): boolean {
    return this.filter.tags === undefined && this.filter.newest === undefined;
  }

  matches({ tag }: TagKey): boolean {
    return !isCosignTag(tag) && (this.filter.tags === undefined || tag.startsWith("v"));
  }

  /** Picks from the tags of one repository. A tag that is served stays wanted beyond `newest`. */
  wantedAmong<Listed extends TagKey & { readonly hlc: bigint }>(tags: readonly Listed[]): readonly Listed[] {
    return tags
      .filter((key) => this.matches(key))
      .toSorted((left, right) => Number(right.hlc - left.hlc))
      .filter((key, at) => at < (this.filter.newest ?? tags.length) || this.served(key) !== undefined);
  }

  served(key: TagKey): Digest | undefined {
    return digestIn(this.oracle.shown(key));
  }

  isWhole(repo: RepositoryName, image: Digest): boolean {
    return manifestsIn(imageWith(image)).every(
      ({ digest, blobs }) =>
        this.oracle.isLinked(repo, digest) && blobs.every((blob) => this.host.holdsWhole(digestOf(blob))),
    );
  }

  isSigned(repo: RepositoryName, { signature: { digest }, signatureTag: tag }: Release): boolean {
    return this.isWhole(repo, digest) && (tag === undefined || this.served({ kind: "tag", repo, tag }) === digest);
  }

  /** For a finding. */
  describe(key: TagKey): string {
    return `${key.repo}:${key.tag} at ${this.host.name} is ${imageName(this.served(key))}`;
  }
}

export function imageName(digest: Digest | undefined): string {
  return digest === undefined ? "absent" : imageWith(digest).name;
}
