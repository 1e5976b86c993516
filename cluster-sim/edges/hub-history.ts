/** What has been written at any node of the hub so far, as the checkers of edges and exports need it. */
import type { Version } from "../../shared/crdt/register.ts";
import { isCosignTag } from "../../shared/oci/cosign-tags.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { RepositoryName } from "../../shared/oci/reference.ts";
import type { EdgePlan } from "../model/edge-plan.ts";
import { manifestsIn } from "../model/images.ts";
import { Oracle, type TagKey } from "../model/oracle.ts";
import { type Release, releaseOf } from "./releases.ts";

export function digestIn(version: Version | undefined): Digest | undefined {
  return version?.value.kind === "tag" ? version.value.digest : undefined;
}

export class HubHistory {
  readonly oracle = new Oracle();
  /** Whether a policy that blocks the vulnerable images has been sent to the hub. */
  hasBlocked = false;
  readonly #releases = new Map<Digest, Release>();

  constructor(plan: EdgePlan) {
    for (const release of plan.steps.map(({ image }) => releaseOf(plan, image))) {
      for (const { digest } of [...manifestsIn(release.image), release.signature]) this.#releases.set(digest, release);
    }
  }

  /** The release of which the manifest is the image, a platform or the signature. */
  releaseWith(digest: Digest): Release {
    const release = this.#releases.get(digest);
    if (release === undefined) throw new Error(`nobody has pushed ${digest}`);
    return release;
  }

  /** True for the images and platforms of half of the releases, and for no signature. */
  isVulnerable(digest: Digest): boolean {
    const release = this.#releases.get(digest);
    return release !== undefined && digest !== release.signature.digest && /[0-7]$/.test(release.image.digest);
  }

  mayBeBlocked(digest: Digest): boolean {
    return this.hasBlocked && this.isVulnerable(digest);
  }

  /** Also deleted ones, but not those of signatures. */
  tags(): readonly TagKey[] {
    return this.oracle.tagKeys().filter(({ tag }) => !isCosignTag(tag));
  }

  /** The writes of a tag from the timestamp `since` on, oldest first. */
  versions(key: TagKey, since = 0n): readonly Version[] {
    const versions = this.oracle.writesTo(key).map(({ version }) => version);
    return versions.filter(({ hlc }) => hlc >= since).toSorted((left, right) => Number(left.hlc - right.hlc));
  }

  /** The oldest write from `since` on after which a node may show `digest` for the tag, or nothing for `undefined`. */
  explain(key: TagKey, digest: Digest | undefined, since: bigint): Version | undefined {
    return this.versions(key, since).find((version) => {
      const named = digestIn(version);
      return named === digest || (digest === undefined && named !== undefined && this.wasDeleted(key.repo, named));
    });
  }

  /** Whether the manifest, or the image that it belongs to, has ever been deleted. */
  wasDeleted(repo: RepositoryName, part: Digest): boolean {
    return [part, this.releaseWith(part).image.digest].some((digest) =>
      this.oracle.writesTo({ kind: "manifest", repo, digest }).some(({ version }) => version.value.kind === "removed"),
    );
  }

  /** Whether a tag has gone from the image to one that was there before. An edge then gives up its download. */
  wasRolledBack(image: Digest): boolean {
    const existed = ({ repo }: TagKey, digest: Digest | undefined, before: bigint): boolean =>
      digest !== undefined &&
      digest !== image &&
      this.oracle.writesTo({ kind: "manifest", repo, digest }).some(({ version }) => version.hlc < before);
    return this.tags().some((key) =>
      this.versions(key)
        .filter((version) => digestIn(version) === image)
        .some(({ hlc }) => this.versions(key, hlc).some((later) => existed(key, digestIn(later), hlc))),
    );
  }

  /** Whether replication delivers the signature before the tag, because one node wrote both in turn. */
  wasSignedFirst(key: TagKey, { image, signature }: Release): boolean {
    const signings = this.oracle.writesTo({ kind: "manifest", repo: key.repo, digest: signature.digest });
    const isSigned = ({ dot }: Version): boolean =>
      signings.some(({ version }) => version.dot.origin === dot.origin && version.dot.seq < dot.seq);
    const moves = this.versions(key).filter((version) => digestIn(version) === image.digest);
    return moves.every(isSigned) && !this.wasDeleted(key.repo, signature.digest);
  }
}
