import {
  formatGaps,
  NO_PLATFORM_CACHED,
  type PlatformScanJson,
  SCAN_STATUSES,
  type ScanJson,
  type SeverityCounts,
} from "../../../shared/api/scans.ts";
import { formatPlatform } from "../../../shared/oci/descriptor.ts";
import { type Digest, parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { isGated, markIgnored } from "../../../shared/policy/gate-rules.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { dayOf } from "../../../shared/policy/sections/security.ts";
import { findingsIn, parseReport, SCAN_OUTPUT_BYTES_MAX } from "../../../shared/security/trivy-formats.ts";
import { bySeverity, type ScanResult, type Verdict } from "../../../shared/security/verdict.ts";
import type { MemberSources } from "../../cluster/membership/unanswered-seeds.ts";
import type { BlobContent } from "../../cluster/scanning/blob-content.ts";
import { type Classifier, UnclassifiedError } from "../../cluster/scanning/classifier.ts";
import { hasScanner, isPaused, scannersFor, takesScans } from "../../cluster/scanning/scan-owner.ts";
import { isListedAttestation, type LeafManifest, ScanReader } from "../../cluster/scanning/scan-reader.ts";
import { bestResult, type SharedResult, scanRequests } from "../../cluster/scanning/shared-results.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Gate } from "./gate/gate.ts";
import { warningOf } from "./gate/violation.ts";

type Deps = MemberSources & {
  readonly metadata: Metadata;
  readonly policy: Pick<PolicyView, "current">;
  readonly content: BlobContent;
  readonly classifier: Classifier;
  readonly gate: Gate;
  readonly clock: Clock;
};

type Status = Pick<PlatformScanJson, "status" | "reason">;

/** Reports the scan of every platform of an image, and whether the gate blocks it here. */
export async function describeScan(
  deps: Deps,
  { repo, digest }: ManifestName,
  withFindings: boolean,
  signal: AbortSignal,
): Promise<Omit<ScanJson, "image">> {
  const { metadata, policy } = deps;
  const images = new ScanReader(metadata.reader, repo);
  const platforms: PlatformScanJson[] = [];
  const results: ScanResult[] = [];
  const leaves = await images.leavesOf(digest);
  for (const leaf of leaves) {
    // Read rescan requests before results, so that a rescan is never reported as finished with the old result.
    const requests = await scanRequests(metadata.reader, { repo, digest: leaf.digest });
    const best = await bestResult(metadata.reader, { repo, digest: leaf.digest });
    if (best !== undefined) results.push(best.result);
    else if (isListedAttestation(leaf, leaves) || !(await mayBeImage(deps, images, leaf, signal))) continue;
    const { status, reason } =
      statusOf({ ...(await images.ownVerdict(leaf.digest)), ...best }) ?? statusWithoutVerdict(deps, repo, leaf);
    const findings = best === undefined || !withFindings ? {} : await findingsOf(deps, repo, best, signal);
    const reasons = [reason, findings.reason].filter((one) => one !== undefined);
    platforms.push({
      digest: leaf.digest,
      ...(leaf.platform === undefined ? {} : { platform: formatPlatform(leaf.platform) }),
      ...(best === undefined ? {} : resultJson(repo, best)),
      ...findings,
      status,
      ...(requests.length === 0 ? {} : { isRequested: true }),
      ...(reasons.length === 0 ? {} : { reason: reasons.join("; ") }),
    });
  }

  const gated = [digest];
  // Check the platforms too: an index cached from an upstream passes unless all its cached platforms are blocked.
  if (await images.isCached(digest)) {
    gated.push(...leaves.filter(({ kind }) => kind === "image").map((leaf) => leaf.digest));
    if (platforms.length === 0 && leaves.some(({ manifest }) => manifest === undefined)) {
      platforms.push({ digest, status: "unscanned", reason: NO_PLATFORM_CACHED });
    }
  }
  const decision = await decisionOn(deps, repo, gated);
  return {
    digest,
    status: SCAN_STATUSES.find((status) => platforms.some((one) => one.status === status)) ?? "not-applicable",
    ...(results.length === 0 ? {} : { counts: countsOf(results) }),
    platforms:
      platforms.length > 0 ? platforms : [{ digest, status: "not-applicable", reason: "it is not a container image" }],
    ...(decision.blocked || decision.warning !== undefined || isGated(policy.current(), repo)
      ? { gate: decision }
      : {}),
  };
}

async function decisionOn(
  { gate }: Deps,
  repo: RepositoryName,
  digests: readonly Digest[],
): Promise<NonNullable<ScanJson["gate"]>> {
  const violations = await Array.fromAsync(digests, async (digest) => await gate.check("manifest", repo, digest));
  const refusal = violations.find((found) => found !== undefined && (found.scan ?? "stalled") === "stalled");
  if (refusal !== undefined) return { blocked: true, reason: refusal.message };
  const delayed = violations.find((found) => found?.scan === "delayed");
  if (violations.some(Boolean)) return { blocked: false, isWaiting: true, ...(delayed && { reason: delayed.message }) };
  for (const digest of digests) {
    const found = await gate.check("warning", repo, digest);
    if (found === undefined) continue;
    const deadline = found.graceEndsMs === undefined ? {} : { graceEndsAt: new Date(found.graceEndsMs).toISOString() };
    return { blocked: false, warning: warningOf(found), ...deadline };
  }
  return { blocked: false };
}

async function mayBeImage(deps: Deps, images: ScanReader, leaf: LeafManifest, signal: AbortSignal): Promise<boolean> {
  try {
    return await deps.classifier.isImage({ images, signal }, leaf);
  } catch (cause) {
    if (cause instanceof UnclassifiedError) return true;
    throw cause;
  }
}

function statusWithoutVerdict(deps: Deps, repo: RepositoryName, { manifest }: LeafManifest): Status {
  if (manifest?.kind === "index") return { status: "unscanned", reason: "it lists images that are hosted elsewhere" };
  const members = deps.membership.members();
  const scanners = scannersFor(members, deps.policy.current(), repo);
  if (!members.some(hasScanner)) return { status: "unscanned", reason: "no node has a scanner" };
  if (scanners.length === 0) return { status: "unscanned", reason: `no region that may hold ${repo} has a scanner` };
  if (scanners.some(takesScans)) return { status: "pending" };
  const state = scanners.some(isPaused) ? "is down or refuses writes" : "is down";
  return { status: "pending", reason: `every scanner ${state}: ${scanners.map(({ node }) => node).join(", ")}` };
}

async function findingsOf(
  { content, policy, clock }: Deps,
  repo: RepositoryName,
  { repo: reportRepo, result }: SharedResult,
  signal: AbortSignal,
): Promise<Pick<PlatformScanJson, "findings" | "reason">> {
  const when = { repo, day: dayOf(clock.wallMs()) };
  try {
    const report = await content.bytes(reportRepo, parseDigest(result.report.blob), SCAN_OUTPUT_BYTES_MAX, signal);
    return { findings: markIgnored(findingsIn(parseReport(report)), policy.current(), when) };
  } catch (cause) {
    if (!(cause instanceof RegistryError)) throw cause;
    // Hide the error if the report is shared from another repository, whose name it may reveal.
    return { reason: `the report cannot be read: ${reportRepo === repo ? cause.message : "it is not attached yet"}` };
  }
}

/** Coverage gaps go into `reason` and get no status of their own, because released clients reject unknown ones. */
function statusOf({ result, failure }: Verdict): Status | undefined {
  if (failure !== undefined) return { status: "failed", reason: `${failure.cause} (on ${failure.node})` };
  if (result === undefined) return undefined;
  if (result.gaps === undefined) {
    return { status: "scanned", reason: "the result of an older release; a new scan is due" };
  }
  return result.gaps.length === 0 ? { status: "scanned" } : { status: "scanned", reason: formatGaps(result.gaps) };
}

function resultJson(repo: RepositoryName, { repo: reportRepo, result }: SharedResult): Partial<PlatformScanJson> {
  const { atMs, node, counts, gaps, report, sbom, isInherited = false } = result;
  return {
    scannedAt: new Date(atMs).toISOString(),
    scannedBy: node,
    counts,
    ...(gaps === undefined ? {} : { gaps }),
    ...(reportRepo === repo && !isInherited ? { report: report.manifest, sbom: sbom.manifest } : {}),
  };
}

/** Counts a vulnerability once, however many platforms have it. */
function countsOf(results: readonly ScanResult[]): SeverityCounts {
  return bySeverity((severity) =>
    Math.max(
      new Set(results.flatMap(({ ids }) => ids[severity])).size,
      ...results.map(({ counts }) => counts[severity]),
    ),
  );
}
