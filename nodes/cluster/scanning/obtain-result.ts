/** Gets a scan result in the cheapest valid way: from another repository's copy, the stored SBOM, or the layers. */

import { isExternal, isSupported } from "../../../shared/oci/descriptor.ts";
import { type Digest, digestOf, parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseManifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { findingsIn, parseReport, SCAN_OUTPUT_BYTES_MAX } from "../../../shared/security/trivy-formats.ts";
import {
  isCurrent,
  isFinal,
  maskingGap,
  type ScanAttachment,
  type ScanResult,
  summarize,
} from "../../../shared/security/verdict.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ImageScan, ScannedImage, Scanner } from "../../ports/scanner.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { BlobContent } from "./blob-content.ts";
import { historyAfter } from "./finding-history.ts";
import { packFindings } from "./packed-findings.ts";
import { bestResult } from "./shared-results.ts";

export type ObtainResultDeps = {
  readonly metadata: Metadata;
  readonly blobs: Pick<Blobs, "space" | "scratchFiles">;
  readonly scanner: Scanner;
  readonly content: BlobContent;
  readonly clock: Clock;
};

export type ObtainedResult = Pick<ImageScan, "report" | "sbom"> & {
  readonly how: "copied" | "rescanned" | "scanned";
  readonly summary: Omit<ScanResult, "report" | "sbom">;
};

/** `requests` are the IDs of the rescan requests that were open when the attempt began. */
export type ScanTarget = ManifestName & { readonly requests: readonly string[] };

type Context = ObtainResultDeps & { readonly databaseMs: number; readonly signal: AbortSignal };

export async function obtainResult(context: Context, name: ScanTarget): Promise<ObtainedResult> {
  if (name.requests.length > 0) return await scan(context, name);
  const copied = await copyResult(context, name);
  if (copied !== undefined) return copied;
  const scanned = await scan(context, name);
  // Prefer a result that another node stored meanwhile: two scans never produce identical SBOMs.
  return (await copyResult(context, name)) ?? scanned;
}

async function copyResult(context: Context, name: ManifestName): Promise<ObtainedResult | undefined> {
  const best = await bestResult(context.metadata.reader, name);
  if (best === undefined || !isCurrent(best.result, context.databaseMs)) return undefined;
  const { repo, result } = best;
  // The SBOMs of older releases name their repository.
  if (repo === name.repo || !isFinal(result)) return undefined;
  const sbom = await readIfPossible(context, repo, result.sbom);
  const report = await readIfPossible(context, repo, result.report);
  return sbom && report && { how: "copied", summary: result, sbom, report };
}

async function scan(context: Context, name: ScanTarget): Promise<ObtainedResult> {
  const { metadata, scanner, clock, databaseMs, signal } = context;
  const { repo, result: last } = (await bestResult(metadata.reader, name)) ?? { repo: name.repo };
  const isRequested = name.requests.length > 0;
  if (isRequested && (last?.databaseMs ?? 0) > databaseMs) {
    throw new Error("its database is older than that of the last result");
  }
  const absent = await metadata.reader.absentParts(name.repo, name.digest);
  const storedSbom =
    !isRequested && last?.sbomSuffices === true ? await readIfPossible(context, repo, last.sbom) : undefined;
  const { report, sbom, gaps, sbomSuffices } =
    storedSbom === undefined
      ? await scanOnDisk(context, name, absent)
      : { ...(await scanner.scanSbom(storedSbom, signal)), sbom: storedSbom, sbomSuffices: true };
  const findings = findingsIn(parseReport(report));

  const fingerprint = digestOf(Buffer.from(JSON.stringify(findings)));
  const attempt = {
    node: metadata.self.node,
    atMs: clock.wallMs(),
    databaseMs,
    ...(absent.length > 0 ? { isSparse: true } : {}),
  };
  const found = { ...summarize(findings), findings: packFindings(findings), ...attempt };
  const history = historyAfter(last, found);
  const summary = {
    ...found,
    ...(history.length === 0 ? {} : { history }),
    fingerprint,
    gaps: [...gaps],
    sbomSuffices,
  };
  const hidingGap = maskingGap(summary, last);
  if (hidingGap !== undefined) throw new Error(hidingGap.message);

  // Trivy timestamps its output, so keep the old bytes while the findings are unchanged.
  const isSame = last?.fingerprint === fingerprint && JSON.stringify(last.gaps) === JSON.stringify(gaps);
  const reuseStored = async (part: "report" | "sbom"): Promise<Uint8Array | undefined> =>
    isSame && last.sbomSuffices === sbomSuffices ? await readIfPossible(context, repo, last[part]) : undefined;
  return {
    how: storedSbom === undefined ? "scanned" : "rescanned",
    summary,
    report: (await reuseStored("report")) ?? report,
    // A newer scanner may have found packages that have no vulnerability yet.
    sbom: isRequested ? sbom : (storedSbom ?? (await reuseStored("sbom")) ?? sbom),
  };
}

/** The scanner copies the image's blobs to the disk, so their space is reserved, and yields to pushes. */
async function scanOnDisk(context: Context, name: ManifestName, absent: readonly Digest[]): Promise<ImageScan> {
  const { blobs, content, scanner } = context;
  const { bytes, ...image } = await describeImage(context, name, absent);
  let writtenBytes = 0;
  using reservation = blobs.space.open("background");
  await reservation.reserve(bytes);
  using files = blobs.scratchFiles.add(() => writtenBytes);
  const signal = AbortSignal.any([context.signal, files.signal]);
  async function* read(blob: Digest): AsyncGenerator<Uint8Array> {
    for await (const chunk of content.chunks(name.repo, blob, Number.POSITIVE_INFINITY, signal)) {
      signal.throwIfAborted();
      await reservation.spend(chunk.length);
      writtenBytes += chunk.length;
      yield chunk;
    }
  }
  return await scanner.scanImage({ ...image, read }, signal);
}

async function describeImage(
  { metadata }: Context,
  { repo, digest }: ManifestName,
  absentParts: readonly Digest[],
): Promise<Omit<ScannedImage, "read"> & { readonly bytes: number }> {
  const manifest = await metadata.reader.manifest(repo, digest);
  if (manifest === undefined) throw new RegistryError("MANIFEST_UNKNOWN");
  const parsed = parseManifest(manifest.bytes, manifest.mediaType);
  if (parsed.kind !== "image") throw new Error(`it has the fields of an image, but the type ${manifest.mediaType}`);

  const blobs = new Map<Digest, number>();
  for (const part of [parsed.config, ...parsed.layers].filter(isSupported)) {
    // A layer that was deleted fails the scan: a result without it would be shared with every copy.
    const isRequired = !isExternal(part) && !absentParts.includes(part.digest);
    if (!isRequired && !(await metadata.reader.linksBlob(repo, part.digest))) continue;
    // A manifest may state a wrong size.
    blobs.set(part.digest, (await metadata.reader.blobSize(part.digest)) ?? part.size);
  }
  const absent = parsed.layers.filter((layer) => !isSupported(layer) || !blobs.has(layer.digest));
  if (absent.length > 0 && absent.length === parsed.layers.length) {
    throw new Error("none of its layers is in the registry");
  }
  return {
    manifest,
    layers: parsed.layers,
    absentLayers: absent.map((layer) => layer.digest),
    blobs: [...blobs.keys()],
    bytes: blobs.values().reduce((sum, size) => sum + size, 0),
  };
}

/** Returns `undefined` for a deleted or unreachable blob, which the caller then regenerates. */
async function readIfPossible(
  { content, signal }: Context,
  repo: RepositoryName,
  { blob }: ScanAttachment,
): Promise<Uint8Array | undefined> {
  try {
    return await content.bytes(repo, parseDigest(blob), SCAN_OUTPUT_BYTES_MAX, signal);
  } catch (cause) {
    if (cause instanceof RegistryError) return undefined;
    throw cause;
  }
}
