/**
 * Enforces quotas on manifests and uploads. The usage of a rule is counted at its first push and then follows the
 * changes, in memory. A push reserves its bytes until it has ended, so concurrent ones at this node cannot overshoot.
 */

import type { QuotaUsageJson } from "../../../shared/api/policies.ts";
import { OneAtATime } from "../../../shared/collections/one-at-a-time.ts";
import { formatSize } from "../../../shared/format.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Manifest } from "../../../shared/oci/manifest.ts";
import { readManifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { firstMatch, ruleJson } from "../../../shared/policy/rule.ts";
import type { QuotaRule } from "../../../shared/policy/sections/quotas.ts";
import { DirtyManifests } from "../../storage/images/image-changes.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import { manifestNamesIn } from "../../storage/images/manifest-names.ts";
import type { ManifestName, SizedBlob } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { View } from "../../storage/rows/view.ts";
import { QuotaLedger } from "./quota-ledger.ts";

export type QuotasDeps = {
  readonly metadata: Pick<Metadata, "rowSource">;
  readonly store: View;
  readonly policy: PolicyView;
};

type NewManifest = ManifestName & { readonly size: number; readonly manifest: Manifest | undefined };
type Reservation = { readonly repo: RepositoryName; readonly parts: readonly SizedBlob[]; hasEnded: boolean };

export class QuotaExceededError extends RegistryError {}

export class Quotas {
  readonly #policy: PolicyView;
  readonly #reader: MetadataReader;
  readonly #updates = new OneAtATime();
  readonly #dirty = new DirtyManifests();
  readonly #reservations = new Map<symbol, Reservation>();
  readonly #ledgers = new Map<QuotaRule | undefined, QuotaLedger>();
  /** The rules that the ledgers belong to. */
  #rules: readonly QuotaRule[] = [];

  constructor({ metadata, store, policy }: QuotasDeps) {
    this.#policy = policy;
    this.#reader = new MetadataReader(store);
    metadata.rowSource().onWritten((rows) => {
      if (this.#rules.length > 0) this.#dirty.addWritten(rows);
    });
  }

  /**
   * Reserves room for a manifest and its blobs; dispose of the result when the push has ended.
   * @throws {RegistryError} `DENIED` when that would exceed the quota. A push that adds nothing always fits.
   */
  async reserve(pushed: NewManifest): Promise<Disposable | undefined> {
    const { repo } = pushed;
    const { quotas } = this.#policy.current();
    const rule = firstMatch(quotas, repo);
    if (rule === undefined) return undefined;
    const reservation = { repo, parts: await this.#partsOf(pushed), hasEnded: false };
    await this.#updates.run(async () => {
      const ledger = await this.#currentLedger(quotas, rule);
      const addedBytes = ledger.bytesAddedBy(reservation.parts);
      if (addedBytes > 0 && ledger.usedBytes + addedBytes > rule.limitBytes) {
        throw exceeded(rule, ledger.usedBytes, addedBytes);
      }
      const owner = Symbol(repo);
      ledger.set(owner, reservation.parts);
      this.#reservations.set(owner, reservation);
    });
    return {
      [Symbol.dispose]: () => {
        reservation.hasEnded = true;
      },
    };
  }

  appliesTo(repo: RepositoryName): boolean {
    return firstMatch(this.#policy.current().quotas, repo) !== undefined;
  }

  /**
   * Returns a check of an upload's size so far, which throws `QuotaExceededError` once no manifest with the blob could
   * fit. A blob that counts already needs no room; until the `digest` is known, any upload up to the usage may be one.
   */
  async uploadCheck(repo: RepositoryName, digest: Digest | undefined): Promise<(size: number) => void> {
    const { quotas } = this.#policy.current();
    const rule = firstMatch(quotas, repo);
    if (rule === undefined) return () => {};
    const ledger = await this.#updates.run(async () => await this.#currentLedger(quotas, rule));
    const { usedBytes } = ledger;
    const sizeMax = Math.max(rule.limitBytes - usedBytes, digest === undefined ? usedBytes : ledger.sizeOf(digest));
    return (size) => {
      if (size > sizeMax) throw exceeded(rule, usedBytes, size);
    };
  }

  /** Returns how much of each quota of `policy`, which may be a draft, is used. */
  async usage({ quotas }: Policy): Promise<QuotaUsageJson[]> {
    const usage: QuotaUsageJson[] = [];
    for (const rule of quotas) {
      const { usedBytes } =
        quotas === this.#policy.current().quotas
          ? await this.#updates.run(async () => await this.#currentLedger(quotas, rule))
          : await this.#count(quotas, rule);
      usage.push({ rule: ruleJson(rule), usedBytes, limitBytes: rule.limitBytes });
    }
    return usage;
  }

  async #currentLedger(rules: readonly QuotaRule[], rule: QuotaRule): Promise<QuotaLedger> {
    try {
      await this.#applyChanges(rules);
    } catch (cause) {
      this.#dirty.addAll();
      throw cause;
    }
    const known = this.#ledgers.get(rule);
    if (known !== undefined) return known;
    const ledger = await this.#count(rules, rule);
    for (const [owner, { repo, parts }] of this.#reservations) {
      if (firstMatch(rules, repo) === rule) ledger.set(owner, parts);
    }
    this.#ledgers.set(rule, ledger);
    return ledger;
  }

  /** A reservation is dropped only together with taking the changes, which then include its manifest. */
  async #applyChanges(rules: readonly QuotaRule[]): Promise<void> {
    const changed = this.#dirty.take();
    if (changed === "all" || rules !== this.#rules) this.#ledgers.clear();
    this.#rules = rules;
    for (const [owner, { repo, hasEnded }] of this.#reservations) {
      if (!hasEnded) continue;
      this.#reservations.delete(owner);
      this.#ledgers.get(firstMatch(rules, repo))?.set(owner, []);
    }
    for (const name of changed === "all" ? [] : changed) {
      const ledger = this.#ledgers.get(firstMatch(rules, name.repo));
      if (ledger !== undefined) await this.#record(ledger, name);
    }
  }

  async #count(rules: readonly QuotaRule[], rule: QuotaRule): Promise<QuotaLedger> {
    const ledger = new QuotaLedger();
    for await (const name of manifestNamesIn(this.#reader.view, (repo) => firstMatch(rules, repo) === rule)) {
      await this.#record(ledger, name);
    }
    return ledger;
  }

  async #record(ledger: QuotaLedger, name: ManifestName): Promise<void> {
    const stored = await this.#reader.manifest(name.repo, name.digest);
    const parts =
      stored &&
      (await this.#partsOf({
        ...name,
        size: stored.bytes.length,
        manifest: readManifest(stored.bytes, stored.mediaType),
      }));
    ledger.set(formatManifestName(name), parts ?? []);
  }

  /** Goes by a blob's real size where it is stored, since a manifest may understate it, but reveals none of another repository. */
  async #partsOf({ repo, digest, size, manifest }: NewManifest): Promise<readonly SizedBlob[]> {
    const named = manifest === undefined ? [] : [...manifest.blobs, ...manifest.others];
    const blobs = named.map(async (blob) => {
      const real = (await this.#reader.blobSize(blob.digest)) ?? blob.size;
      const isVisible = real === blob.size || (await this.#reader.linksBlob(repo, blob.digest));
      return { digest: blob.digest, size: isVisible ? real : blob.size };
    });
    return [{ digest, size }, ...(await Promise.all(blobs))];
  }
}

function exceeded(rule: QuotaRule, usedBytes: number, addedBytes: number): RegistryError {
  const { limitBytes, match } = rule;
  const message = `quota exceeded for ${match.pattern}: ${formatSize(usedBytes)} of ${formatSize(limitBytes)} used, and this push adds ${formatSize(addedBytes)}`;
  const hint = "delete images by digest (meridian rm NAME@DIGEST), or ask for a larger quota";
  return new QuotaExceededError(
    "DENIED",
    { rule: ruleJson(rule), usedBytes, addedBytes, limitBytes, hint },
    { message },
  );
}
