/** Writes a *verdict* (an image's scan outcome) with its referrers, the report and SBOM, and removes the old ones. */

import { Readable } from "node:stream";
import type { CausalToken } from "../../../shared/crdt/causal-token.ts";
import { digestOf, parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { OCI_EMPTY, OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { CYCLONEDX, TRIVY_REPORT } from "../../../shared/security/content-kind.ts";
import {
  FIRST_SCAN_REQUEST,
  maskingGap,
  SCANNER_ACTOR,
  type ScanAttachment,
  type ScanResult,
  VERDICTS,
  type Verdict,
} from "../../../shared/security/verdict.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { withEarliestHistory } from "./finding-history.ts";
import type { ObtainedResult, ScanTarget } from "./obtain-result.ts";
import { copiesOf, isScanCurrent, putVerdict, scanRequests, storedVerdict } from "./shared-results.ts";

type Failure = Omit<NonNullable<Verdict["failure"]>, "attempts">;
type Upload = ManifestName & { readonly body: Readable; readonly actor: string };

export type VerdictStoreDeps = {
  readonly metadata: Metadata;
  readonly pushBlob: (upload: Upload, signal: AbortSignal) => Promise<unknown>;
};

/** A referrer whose blobs are stored, and whose manifest has yet to be. */
type StagedReferrer = { readonly attachment: ScanAttachment; readonly manifest: Uint8Array };

export class VerdictStore {
  readonly #deps: VerdictStoreDeps;

  constructor(deps: VerdictStoreDeps) {
    this.#deps = deps;
  }

  async recordResult(image: ScanTarget, obtained: ObtainedResult, signal: AbortSignal): Promise<void> {
    const sbom = await this.#stage(image, CYCLONEDX, obtained.sbom, signal);
    const report = await this.#stage(image, TRIVY_REPORT, obtained.report, signal);
    await this.#record(image, obtained.summary.databaseMs, async (transaction, last) => {
      // Leave the rescan request open: the newer stored result may be from the SBOM, not from the layers.
      if ((last?.result?.databaseMs ?? 0) > obtained.summary.databaseMs && image.requests.length > 0) return undefined;
      for (const { manifest: bytes } of [sbom, report]) {
        const key = { kind: "manifest", repo: image.repo, digest: digestOf(bytes) } as const;
        if ((await transaction.manifestLink(key.repo, key.digest)) !== undefined) continue;
        await transaction.set(
          key,
          { kind: "manifest", mediaType: OCI_IMAGE_MANIFEST, size: bytes.length },
          bytes,
          true,
        );
      }
      // Another result may have arrived during the scan.
      const summary = withEarliestHistory(obtained.summary, [last?.result]);
      return { result: { ...summary, sbom: sbom.attachment, report: report.attachment } };
    });
  }

  async recordNoImage(image: ScanTarget): Promise<void> {
    await this.#record(image, 0, async () => ({ isNoImage: true }));
  }

  async recordFailure(image: ScanTarget, failure: Failure): Promise<void> {
    await this.#record(image, failure.databaseMs, async (_, { failure: last, ...rest } = {}) => {
      // A newer database resets the backoff. Store the newest, so scanners with different ones do not keep resetting
      // it.
      const databaseMs = Math.max(failure.databaseMs, last?.databaseMs ?? 0);
      const isTransient = failure.isTransient === true && (last === undefined || last.isTransient === true);
      return { ...rest, failure: { ...failure, databaseMs, isTransient, attempts: (last?.attempts ?? 0) + 1 } };
    });
  }

  /** Records a rescan request. Existing results and failures stay in force. */
  async recordRequest(images: readonly ManifestName[], request: string): Promise<CausalToken | undefined> {
    const { token } = await this.#deps.metadata.transact(SCANNER_ACTOR, async (transaction) => {
      for (const image of images) {
        if ((await transaction.manifestLink(image.repo, image.digest)) === undefined) continue;
        await replaceVerdict(transaction, image, { ...(await storedVerdict(transaction, image)), request });
      }
    });
    return token;
  }

  /** Marks the images that have no verdict yet, so that their scans go first. */
  async recordAwaited(images: readonly ManifestName[]): Promise<void> {
    await this.#deps.metadata.transact(SCANNER_ACTOR, async (transaction) => {
      for (const image of images) {
        if ((await storedVerdict(transaction, image)) !== undefined) continue;
        if ((await transaction.manifestLink(image.repo, image.digest)) === undefined) continue;
        await transaction.putDocument(VERDICTS, formatManifestName(image), { request: FIRST_SCAN_REQUEST });
      }
    });
  }

  async forget(image: ManifestName): Promise<void> {
    await this.#deps.metadata.transact(SCANNER_ACTOR, async (transaction) => {
      if ((await transaction.manifestLink(image.repo, image.digest)) === undefined) {
        await replaceVerdict(transaction, image, undefined);
      }
    });
  }

  /** Uploads a referrer's blobs. Its manifest is deterministic, so a copy between repositories adds no duplicate. */
  async #stage(
    { repo, digest: image }: ManifestName,
    artifactType: string,
    content: Uint8Array,
    signal: AbortSignal,
  ): Promise<StagedReferrer> {
    const { metadata, pushBlob } = this.#deps;
    const subject = await metadata.reader.manifestLink(repo, image);
    if (subject === undefined) throw new RegistryError("MANIFEST_UNKNOWN");
    const config = Buffer.from("{}");
    const describe = (mediaType: string, bytes: Uint8Array) => ({
      mediaType,
      digest: digestOf(bytes),
      size: bytes.length,
    });
    const layer = describe(artifactType, content);
    const manifest = Buffer.from(
      JSON.stringify({
        schemaVersion: 2,
        mediaType: OCI_IMAGE_MANIFEST,
        artifactType,
        config: describe(OCI_EMPTY, config),
        layers: [layer],
        subject: { mediaType: subject.mediaType, digest: image, size: subject.size },
      }),
    );
    const isAttached = (await metadata.reader.manifestLink(repo, digestOf(manifest))) !== undefined;
    for (const bytes of isAttached && (await metadata.reader.holdsBlob(repo, layer.digest)) ? [] : [content, config]) {
      await pushBlob({ repo, digest: digestOf(bytes), body: Readable.from([bytes]), actor: SCANNER_ACTOR }, signal);
    }
    return { attachment: { manifest: digestOf(manifest), blob: layer.digest }, manifest };
  }

  /** Writes nothing if the image was deleted during the scan, or another node has a result that is as recent. */
  async #record(
    image: ScanTarget,
    databaseMs: number,
    next: (transaction: Transaction, last: Verdict | undefined) => Promise<Verdict | undefined>,
  ): Promise<void> {
    await this.#deps.metadata.transact(SCANNER_ACTOR, async (transaction) => {
      if ((await transaction.manifestLink(image.repo, image.digest)) === undefined) return;
      const hasOpenRequest = image.requests.length > 0 && (await scanRequests(transaction, image)).length > 0;
      if (!hasOpenRequest && (await isScanCurrent(transaction, image, databaseMs))) return;
      const verdict = await next(transaction, await storedVerdict(transaction, image));
      if (verdict !== undefined) await replaceVerdict(transaction, image, verdict, image.requests);
    });
  }
}

async function replaceVerdict(
  transaction: Transaction,
  image: ManifestName,
  verdict: Verdict | undefined,
  served: readonly string[] = [],
): Promise<void> {
  const name = formatManifestName(image);
  const { versions } = await transaction.document(VERDICTS, name);
  if (verdict === undefined) await transaction.deleteDocument(VERDICTS, name);
  else await putVerdict(transaction, image, verdict, served);
  const fresh = served.length > 0 && verdict?.failure === undefined ? verdict?.result : undefined;
  const copyReferrers = fresh === undefined ? [] : await propagateResult(transaction, image, fresh);

  const replaced = new Set([...versions.flatMap(({ value }) => referrersOf(value)), ...copyReferrers]).difference(
    new Set(referrersOf(verdict)),
  );
  if (replaced.size === 0) return;
  // A promotion may have copied the replaced referrers to other repositories.
  for (const holder of [image, ...(await Array.fromAsync(copiesOf(transaction, image)))]) {
    const kept = new Set(referrersOf(await storedVerdict(transaction, holder)));
    for (const manifest of replaced.difference(kept)) await removeUnlessTagged(transaction, holder.repo, manifest);
  }
}

/**
 * Copies a rescan's result to other repositories. With the same database they would keep their own, and bring the old
 * SBOM back with the next database. Returns the replaced results' referrers.
 */
async function propagateResult(transaction: Transaction, image: ManifestName, result: ScanResult): Promise<string[]> {
  const replaced: string[] = [];
  for (const copy of result.isSparse === true ? [] : await Array.fromAsync(copiesOf(transaction, image))) {
    const last = await storedVerdict(transaction, copy);
    if ((last?.result?.databaseMs ?? 0) > result.databaseMs || maskingGap(result, last?.result) !== undefined) continue;
    await putVerdict(transaction, copy, { result: { ...result, isInherited: true } });
    replaced.push(...referrersOf(last));
  }
  return replaced;
}

async function removeUnlessTagged(transaction: Transaction, repo: RepositoryName, manifest: string): Promise<void> {
  const digest = parseDigest(manifest);
  if ((await transaction.manifestLink(repo, digest)) === undefined) return;
  if ((await transaction.tagsAt(repo, digest)).length > 0) return;
  await transaction.set({ kind: "manifest", repo, digest }, { kind: "removed" });
}

function referrersOf({ result }: Verdict = {}): readonly string[] {
  return result === undefined ? [] : [result.report.manifest, result.sbom.manifest];
}
