import type { NodeIdentity } from "../../../shared/cluster/identity.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { isNever } from "../../../shared/policy/evaluate.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { ownersOf, type Ring } from "../../protocol/placement.ts";

type Candidate = Pick<NodeIdentity, "node" | "region">;

/**
 * Which repositories this node exports, as of one moment. The candidates are the nodes that it can reach, not all live
 * ones: each side of a partition then exports what is pushed there.
 */
export class ExportOwners {
  /** Two instances with equal fingerprints choose the same owners under the same policy. */
  readonly fingerprint: string;
  readonly #ring: Ring;
  readonly #self: Candidate;
  readonly #candidates: readonly Candidate[];

  constructor(ring: Ring, self: Candidate, reached: readonly Candidate[]) {
    this.#ring = ring;
    this.#self = self;
    this.#candidates = [self, ...reached];
    const names = reached.map(({ node }) => node).toSorted();
    this.fingerprint = `${ring.fingerprint} ${names.join()}`;
  }

  isOwn(policy: Policy, repo: RepositoryName): boolean {
    const allowed = this.#candidates.filter(({ region }) => !isNever(policy, repo, region));
    return ownersOf({ kind: "repository", ring: this.#ring, repo }, allowed)[0] === this.#self.node;
  }
}
