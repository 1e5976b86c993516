/** Writes a verdict together with its referrers, the report and the SBOM, and removes those that it replaces. */
import { Readable } from "node:stream";
import { digestOf, parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { OCI_EMPTY, OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { CYCLONEDX, TRIVY_REPORT } from "../../../shared/security/content-kind.ts";
import { SCANNER_ACTOR, type ScanAttachment, VERDICTS, type Verdict } from "../../../shared/security/verdict.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { ObtainedResult } from "./obtain-result.ts";
import { copiesOf, isSettled, storedVerdict } from "./shared-results.ts";

type Failure = Omit<NonNullable<Verdict["failure"]>, "attempts">;
type Upload = ManifestName & { readonly body: Readable; readonly actor: string };

export type VerdictStoreDeps = {
  readonly metadata: Metadata;
  readonly pushBlob: { readonly run: (upload: Upload, signal: AbortSignal) => Promise<unknown> };
};

/** A referrer whose blobs are stored, and whose manifest has yet to be. */
type StagedReferrer = { readonly attachment: ScanAttachment; readonly manifest: Uint8Array };

export class VerdictStore {
  readonly #deps: VerdictStoreDeps;

  constructor(deps: VerdictStoreDeps) {
    this.#deps = deps;
  }

  async recordResult(image: ManifestName, obtained: ObtainedResult, signal: AbortSignal): Promise<void> {
    const sbom = await this.#stage(image, CYCLONEDX, obtained.sbom, signal);
    const report = await this.#stage(image, TRIVY_REPORT, obtained.report, signal);
    await this.#record(image, obtained.summary.databaseMs, async (transaction) => {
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
      return { result: { ...obtained.summary, sbom: sbom.attachment, report: report.attachment } };
    });
  }

  async recordNoImage(image: ManifestName): Promise<void> {
    await this.#record(image, 0, async () => ({ isNoImage: true }));
  }

  async recordFailure(image: ManifestName, failure: Failure): Promise<void> {
    await this.#record(image, failure.databaseMs, async (_, { failure: last, ...rest } = {}) => {
      // A newer database cuts the back-off short. Scanners whose databases differ must not do so in turns.
      const databaseMs = Math.max(failure.databaseMs, last?.databaseMs ?? 0);
      return { ...rest, failure: { ...failure, databaseMs, attempts: (last?.attempts ?? 0) + 1 } };
    });
  }

  async forget(image: ManifestName): Promise<void> {
    await this.#deps.metadata.transact(SCANNER_ACTOR, async (transaction) => {
      if ((await transaction.manifestLink(image.repo, image.digest)) === undefined) {
        await replace(transaction, image, undefined);
      }
    });
  }

  /** The same content gives the same referrer in every repository, so a promotion that copies it adds no second one. */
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
      await pushBlob.run({ repo, digest: digestOf(bytes), body: Readable.from([bytes]), actor: SCANNER_ACTOR }, signal);
    }
    return { attachment: { manifest: digestOf(manifest), blob: layer.digest }, manifest };
  }

  /** Writes nothing if the image was deleted during the scan, or another node has a result that is as recent. */
  async #record(
    image: ManifestName,
    databaseMs: number,
    next: (transaction: Transaction, last: Verdict | undefined) => Promise<Verdict>,
  ): Promise<void> {
    await this.#deps.metadata.transact(SCANNER_ACTOR, async (transaction) => {
      if ((await transaction.manifestLink(image.repo, image.digest)) === undefined) return;
      if (await isSettled(transaction, image, databaseMs)) return;
      await replace(transaction, image, await next(transaction, await storedVerdict(transaction, image)));
    });
  }
}

async function replace(transaction: Transaction, image: ManifestName, verdict: Verdict | undefined): Promise<void> {
  const name = formatManifestName(image);
  const { versions } = await transaction.document(VERDICTS, name);
  if (verdict === undefined) await transaction.deleteDocument(VERDICTS, name);
  else await transaction.putDocument(VERDICTS, name, verdict);

  const replaced = new Set(versions.flatMap(({ value }) => referrersOf(value))).difference(
    new Set(referrersOf(verdict)),
  );
  if (replaced.size === 0) return;
  // A promotion may have taken them along.
  for (const holder of [image, ...(await Array.fromAsync(copiesOf(transaction, image)))]) {
    const kept = new Set(referrersOf(await storedVerdict(transaction, holder)));
    for (const manifest of replaced.difference(kept)) await removeUnlessTagged(transaction, holder.repo, manifest);
  }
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
