/**
 * Enforces quotas on manifests and uploads. A push reserves its bytes until its ledger shows them, so concurrent ones at
 * this node cannot overshoot. While a ledger is being built, its total so far is what refuses.
 */

import type { QuotaUsageJson } from "../../../shared/api/policies.ts";
import { formatSize } from "../../../shared/format.ts";
import { UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { firstMatch, ruleJson } from "../../../shared/policy/rule.ts";
import type { Kv } from "../../ports/kv.ts";
import type { SizedBlob } from "../../storage/images/repository-graph.ts";
import { LedgerStore } from "../../storage/quotas/ledger-store.ts";
import { countBytes, partsOf, type SizedManifest } from "../../storage/quotas/quota-parts.ts";
import type { Store } from "../../storage/rows/view.ts";
import { type Quota, QuotaTotals, type QuotaTotalsDeps } from "./quota-totals.ts";

export type QuotasDeps = QuotaTotalsDeps & { readonly kv: Kv; readonly store: Store };

type Reservation = {
  readonly repo: RepositoryName;
  readonly parts: readonly SizedBlob[];
  readonly bytes: number;
  /** The head of the change log when the push ended. A ledger that has reached it shows the outcome. */
  endPosition: number;
};

/** Includes reservations. `sizes` has those of the digests asked for that count already. */
type Usage = { readonly usedBytes: number; readonly isBuilt: boolean; readonly sizes: Map<Digest, number> };

export class QuotaExceededError extends RegistryError {}

export class Quotas {
  readonly #deps: QuotasDeps;
  readonly #totals: QuotaTotals;
  readonly #reservations = new Set<Reservation>();

  private constructor(deps: QuotasDeps, totals: QuotaTotals) {
    this.#deps = deps;
    this.#totals = totals;
  }

  static async open(deps: QuotasDeps): Promise<Quotas> {
    return new Quotas(deps, new QuotaTotals(deps, await LedgerStore.open(deps.kv, deps.metadata.self.nonce)));
  }

  /**
   * Reserves room for a manifest and its blobs; dispose of the result when the push has ended.
   * @throws {RegistryError} `DENIED` when that would exceed the quota. A push that adds nothing always fits.
   */
  async reserve(pushed: SizedManifest): Promise<Disposable | undefined> {
    const { repo, digest } = pushed;
    if (!this.appliesTo(repo)) return undefined;
    const parts = await partsOf(this.#deps.store, pushed);
    const reservation = { repo, parts, bytes: addParts(new Map(), parts), endPosition: Number.POSITIVE_INFINITY };
    const admit = async (quota: Quota, isBehind: boolean): Promise<void> => {
      const { ledger, limitBytes } = quota;
      this.#reservations.delete(reservation);
      // Far from the limit, no row needs to say which parts count already.
      const reservedMax = this.#reservationsOf(quota).reduce((sum, { bytes }) => sum + bytes, reservation.bytes);
      if (ledger.usedBytes + reservedMax > limitBytes) {
        // This may be a new tag for an image that the ledger has yet to see.
        if (isBehind || !ledger.isBuilt) await ledger.count([{ repo, digest }]);
        const usage = await this.#usageOf(
          quota,
          parts.map((part) => part.digest),
        );
        const addedBytes = addParts(usage.sizes, parts);
        if (addedBytes > 0 && usage.usedBytes + addedBytes > limitBytes) {
          throw isBehind ? undecided(quota) : exceeded(quota, usage, addedBytes);
        }
      }
      this.#reservations.add(reservation);
    };
    using held = new DisposableStack();
    held.defer(() => {
      reservation.endPosition = this.#deps.metadata.changeLog.head;
    });
    await this.#totals.withQuota(() => this.#totals.quotaOf(repo), admit);
    return held.move();
  }

  appliesTo(repo: RepositoryName): boolean {
    return firstMatch(this.#deps.policy.current().quotas, repo) !== undefined;
  }

  /**
   * Returns a check of an upload's size so far, which throws `QuotaExceededError` once no manifest with the blob could
   * fit. A blob that counts already needs no room; until the `digest` is known, any upload up to the usage may be one.
   */
  async uploadCheck(repo: RepositoryName, digest: Digest | undefined): Promise<((size: number) => void) | undefined> {
    return await this.#totals.withQuota(
      () => this.#totals.quotaOf(repo),
      async (quota, isBehind) => {
        const usage = await this.#usageOf(quota, digest === undefined ? [] : [digest]);
        const countedMax = digest === undefined ? usage.usedBytes : (usage.sizes.get(digest) ?? 0);
        const sizeMax = Math.max(quota.limitBytes - usage.usedBytes, countedMax);
        return (size: number): void => {
          if (size > sizeMax) throw isBehind ? undecided(quota) : exceeded(quota, usage, size);
        };
      },
    );
  }

  /** Returns how much of each quota of `policy` is used. A rule that only a draft has is counted now. */
  async usage({ quotas }: Policy, signal: AbortSignal): Promise<QuotaUsageJson[]> {
    const usage: QuotaUsageJson[] = [];
    for (const rule of quotas) {
      const kept = await this.#totals.withQuota(
        () => this.#totals.quotaLike(quotas, rule),
        async (quota, isBehind) => {
          const { usedBytes, isBuilt } = await this.#usageOf(quota, []);
          return isBuilt && !isBehind ? { usedBytes } : { usedBytes, isCounting: true };
        },
      );
      const isCovered = (repo: RepositoryName): boolean => firstMatch(quotas, repo) === rule;
      const used = kept ?? { usedBytes: await countBytes(this.#deps.store, isCovered, signal) };
      usage.push({ rule: ruleJson(rule), ...used, limitBytes: rule.limitBytes });
    }
    return usage;
  }

  async #usageOf(quota: Quota, digests: readonly Digest[]): Promise<Usage> {
    const { ledger } = quota;
    const reserved = this.#reservationsOf(quota).flatMap(({ parts }) => parts);
    const sizes = await ledger.sizesOf([...digests, ...reserved.map(({ digest }) => digest)]);
    return { usedBytes: ledger.usedBytes + addParts(sizes, reserved), isBuilt: ledger.isBuilt, sizes };
  }

  #reservationsOf({ ledger }: Quota): readonly Reservation[] {
    for (const one of this.#reservations) if (one.endPosition <= this.#totals.position) this.#reservations.delete(one);
    return [...this.#reservations].filter(
      ({ repo, endPosition }) => endPosition > ledger.position && this.#totals.quotaOf(repo)?.ledger === ledger,
    );
  }
}

/** Adds the parts that `sizes` lacks, and returns their bytes. */
function addParts(sizes: Map<Digest, number>, parts: readonly SizedBlob[]): number {
  return parts.reduce((sum, { digest, size }) => (sizes.has(digest) ? sum : sum + sizes.getOrInsert(digest, size)), 0);
}

function exceeded(quota: Quota, { usedBytes, isBuilt }: Usage, addedBytes: number): RegistryError {
  const { limitBytes, match } = quota;
  const message = `quota exceeded for ${match.pattern}: ${isBuilt ? "" : "at least "}${formatSize(usedBytes)} of ${formatSize(limitBytes)} used, and this push adds ${formatSize(addedBytes)}`;
  const hint = "delete images by digest (meridian rm NAME@DIGEST), or ask for a larger quota";
  return new QuotaExceededError(
    "DENIED",
    { rule: ruleJson(quota), usedBytes, addedBytes, limitBytes, hint },
    { message },
  );
}

/** Deletes among the changes that are not counted yet may have made room. */
function undecided({ match }: Quota): RegistryError {
  return new RegistryError("UNAVAILABLE", undefined, {
    message: `the quota for ${match.pattern} may be exceeded, and this node is still counting recent changes; try again`,
    retryAfterSeconds: UNAVAILABLE_RETRY_AFTER_SECONDS,
  });
}
