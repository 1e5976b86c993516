/**
 * Applies the replication policy to a leaving node's blobs: which regions may take each, and which nodes should.
 *
 * `never` rules match repositories, but a deleted blob, or one without a manifest yet, is in none. Its former
 * repositories are used instead. If they are unknown, the blob enters no other region that has a `never` rule.
 */
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { bansRegion, isRestricted, neverRuleFor } from "../../../shared/policy/evaluate.ts";
import { expectPolicyKnown, type PolicyView } from "../../../shared/policy/policy.ts";
import { formatRule, ruleJson } from "../../../shared/policy/rule.ts";
import { allReplicasOf, targetsOf } from "../../protocol/image-targets.ts";
import { Ring } from "../../protocol/placement.ts";
import { formerRepositories } from "../../storage/gc/former-repositories.ts";
import { Images } from "../../storage/images/images.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { TableScan, type TableScanDeps } from "../../storage/rows/table-scan.ts";
import type { Membership } from "../membership/membership.ts";
import { withPlatforms } from "../placement/with-platforms.ts";

export type HandOverPolicyDeps = TableScanDeps & {
  readonly metadata: Pick<Metadata, "self" | "reader">;
  readonly membership: Pick<Membership, "members">;
  readonly policy: Pick<PolicyView, "current">;
};

/** One instance serves one attempt to leave, and caches its lookups for a blob until `forget`. */
export class HandOverPolicy {
  readonly #deps: HandOverPolicyDeps;
  readonly #images: Images;
  readonly #ringWithoutSelf: Ring;
  readonly #formerRepos = new Map<Digest, ReadonlySet<RepositoryName>>();
  readonly #awaitingLookup = new Set<Digest>();
  readonly #replicas = new Map<Digest, Promise<readonly NodeId[]>>();

  constructor(deps: HandOverPolicyDeps) {
    this.#deps = deps;
    this.#images = new Images(deps.store);
    this.#ringWithoutSelf = new Ring(deps.membership.members().filter(({ isSelf }) => !isSelf));
  }

  /** Returns those of `regions` that may hold the blob; `undefined` until `findFormerRepos` has looked it up. */
  async allowedAmong(regions: readonly Region[], blob: Digest): Promise<readonly Region[] | undefined> {
    const policy = this.#deps.policy.current();
    if (policy.neverRules.length === 0) return regions;
    expectPolicyKnown(policy);
    const live = await this.#images.repositoriesWith(blob);
    const repos = live.length > 0 ? new Set(live) : this.#formerRepos.get(blob);
    if (repos === undefined) {
      this.#awaitingLookup.add(blob);
      return undefined;
    }
    return regions.filter((region) =>
      repos.size === 0
        ? region === this.#deps.metadata.self.region || !isRestricted(policy, region)
        : repos.values().some((repo) => !bansRegion(policy, repo, region)),
    );
  }

  /** Finds, in one scan, the former repositories of the blobs that `allowedAmong` could not decide. */
  async findFormerRepos(signal: AbortSignal): Promise<void> {
    if (this.#awaitingLookup.size === 0) return;
    const { reader } = this.#deps.metadata;
    const found = await formerRepositories(new TableScan(this.#deps, signal), reader, [...this.#awaitingLookup]);
    for (const [blob, repos] of found) this.#formerRepos.set(blob, repos);
    this.#awaitingLookup.clear();
  }

  /** Returns nodes that will fetch the blob anyway once this one has left. */
  async nextReplicas(blob: Digest): Promise<readonly NodeId[]> {
    return await this.#replicas.getOrInsertComputed(blob, async () => {
      for await (const image of this.#images.containing(blob)) {
        const targets = targetsOf(this.#deps.policy.current(), this.#ringWithoutSelf, image);
        const placed = await withPlatforms(this.#images, image, targets);
        return allReplicasOf(this.#ringWithoutSelf, placed, blob).map(({ node }) => node);
      }
      return [];
    });
  }

  /** @throws {RegistryError} `UNSUPPORTED` (409) if an image needs a blob that is barred from all of `regions`. */
  async expectUnneeded(blob: Digest, regions: readonly Region[]): Promise<void> {
    for (const repo of await this.#images.repositoriesWith(blob)) {
      // The link of a mounted blob outlives the images that had it.
      for await (const _ of this.#images.graphOf(repo).ancestorsOf(blob)) throw this.#lastHolderError(repo, regions);
    }
  }

  /** @throws {RegistryError} as `expectUnneeded` does, if none of `regions` may take one of the `held` blobs. */
  async expectPlaceable(
    held: AsyncIterable<SizedBlob>,
    regions: readonly Region[],
    signal: AbortSignal,
  ): Promise<void> {
    const policy = this.#deps.policy.current();
    if (regions.some((region) => !isRestricted(policy, region))) return;
    for await (const { digest } of held) {
      signal.throwIfAborted();
      if ((await this.allowedAmong(regions, digest))?.length === 0) await this.expectUnneeded(digest, regions);
      // Only a blob that is in no repository awaits a lookup, and no image needs that.
      this.#awaitingLookup.delete(digest);
    }
  }

  forget(blob: Digest): void {
    this.#formerRepos.delete(blob);
    this.#replicas.delete(blob);
  }

  #lastHolderError(repo: RepositoryName, regions: readonly Region[]): RegistryError {
    const { metadata, policy } = this.#deps;
    const byRule = Map.groupBy(regions.toSorted(), (region) => neverRuleFor(policy.current(), repo, region));
    const reasons = [...byRule].flatMap(([rule, barred]) =>
      rule === undefined ? [] : [`replication ${formatRule(ruleJson(rule))} keeps it out of ${barred.join(", ")}`],
    );
    const message = `${metadata.self.node} is the last node that may hold ${repo}: ${reasons.join("; ")}`;
    const hint = "add a node in an allowed region, change the rule, or delete the images; this node stays until then";
    return new RegistryError("UNSUPPORTED", { repository: repo, hint }, { status: 409, message });
  }
}
