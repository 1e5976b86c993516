/**
 * Evaluates the policy's security rules and bans for a manifest or a blob. A manifest's `kind` is only what it claims to be; the
 * classifier reads its content to confirm that. "Leaves" are the non-index manifests at or below a manifest.
 */
import { isSupported } from "../../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { GateRules } from "../../../../shared/policy/gate-rules.ts";
import type { SecurityRule } from "../../../../shared/policy/sections/security.ts";
import { type BuildCache, buildCacheOf } from "../../../../shared/security/build-cache.ts";
import { EMPTY_JSON } from "../../../../shared/security/content-kind.ts";
import type { Verdict } from "../../../../shared/security/verdict.ts";
import { type Classifier, UnclassifiedError } from "../../../cluster/scanning/classifier.ts";
import {
  isListedAttestation,
  type LeafManifest,
  type ManifestWithKind,
} from "../../../cluster/scanning/scan-reader.ts";
import { checkDigests, digestViolation } from "./check-bans.ts";
import { coverageViolation, type Objection, objectionsTo, violationFor } from "./check-findings.ts";
import { checkSignatures, type SignatureSource } from "./check-signatures.ts";
import { isRejectedForContent, SCAN_QUEUED, scanHindered, type Violation, violation } from "./violation.ts";

export type CheckContext = SignatureSource &
  GateRules & {
    readonly classifier: Classifier;
    readonly nowMs: number;
    /** Collects the images that are held back, and whose first scan has not ended. */
    readonly awaited: Set<Digest>;
    /** Collects the violations that are in their grace period, at whose end the decision changes. */
    readonly inGrace: Violation[];
  };

type Check = (manifest: Digest) => Promise<Violation | undefined>;
/** `caches` lists the manifests that reference the blob if all are BuildKit caches, and is empty otherwise. */
type BlobCheck = { readonly found: Violation | undefined; readonly caches: readonly BuildCache[] };
type DecidingParents = Pick<BlobCheck, "caches"> & { readonly parents: readonly ManifestWithKind[] };

const PASSED: BlobCheck = { found: undefined, caches: [] };
const NO_PARENTS: DecidingParents = { parents: [], caches: [] };
const UNSIGNED_CACHE: Violation = {
  ...violation("unsigned", "a build cache without a signature can be read only by an account that may push"),
  isBuildCache: true,
};

/** An index is blocked if any of its images is. Non-images are exempt, which is checked only after a violation. */
export async function checkManifest(context: CheckContext, digest: Digest): Promise<Violation | undefined> {
  const banned = await checkDigests(context, digest);
  if (banned !== undefined || context.rules.length + context.bans.vulnerability.size === 0) return banned;
  const leaves = await context.images.leavesOf(digest);
  return await checkLeaves(context, digest, leaves).catch(unreadableViolation);
}

/** Like `checkManifest`, but also rejects an upstream's index of which only some cached platforms are blocked. */
export async function checkWithPlatforms(context: CheckContext, digest: Digest): Promise<Violation | undefined> {
  const found = await checkManifest(context, digest);
  if ((found !== undefined && isRejectedForContent(found)) || !(await context.images.isCached(digest))) return found;
  const platforms = (await context.images.leavesOf(digest)).filter(({ kind }) => kind === "image");
  return (await checkScans(context, platforms).catch(unreadableViolation)) ?? found;
}

async function checkLeaves(
  context: CheckContext,
  digest: Digest,
  leaves: readonly LeafManifest[],
): Promise<Violation | undefined> {
  const isCachedIndex = leaves.every((leaf) => leaf.digest !== digest) && (await context.images.isCached(digest));
  const found = await (isCachedIndex ? checkFetchedPlatforms : checkScans)(context, leaves);
  return found ?? (await checkSigned(context, digest, leaves));
}

/**
 * Checks an upstream's index, whose platforms are cached on demand and gated individually. A newly cached platform must
 * not block pulls of the others, so the index is blocked only if scans have rejected all cached platforms.
 */
async function checkFetchedPlatforms(
  context: CheckContext,
  leaves: readonly LeafManifest[],
): Promise<Violation | undefined> {
  const platforms = leaves.filter(({ kind }) => kind === "image");
  const found = await Array.fromAsync(platforms, async (leaf) => await checkScans(context, [leaf]));
  return found.every((one) => one !== undefined && !["unscanned", "pending"].includes(one.reason))
    ? found[0]
    : undefined;
}

/** A finding or a gap in any leaf comes before a missing result, which time may mend. */
async function checkScans(context: CheckContext, leaves: readonly LeafManifest[]): Promise<Violation | undefined> {
  const { images, classifier, rules, awaited, inGrace } = context;
  const objections: Objection[] = [];
  const others: Violation[] = [];
  for (const leaf of leaves) {
    const verdict = await images.verdict(leaf.digest);
    const result = verdict?.result;
    if (result === undefined && isListedAttestation(leaf, leaves)) continue;
    const toLeaf = result === undefined ? [] : objectionsTo(result, { ...context, repo: images.repo });
    const found = rules.flatMap(
      (rule) => (result === undefined ? missingResult(rule, leaf, verdict) : coverageViolation(rule, result)) ?? [],
    );
    if (toLeaf.length + found.length === 0 || !(await classifier.isImage(context, leaf))) continue;
    objections.push(...toLeaf);
    others.push(...found);
    if (found.includes(SCAN_QUEUED)) awaited.add(leaf.digest);
  }
  const { now = [], later = [] } = Object.groupBy(objections, ({ graceEndsMs }) =>
    graceEndsMs === undefined ? "now" : "later",
  );
  const [blocking, coming] = [violationFor(now), violationFor(later)];
  if (coming !== undefined) inGrace.push(coming);
  if (blocking !== undefined) return blocking;
  return others.find(({ reason }) => reason !== "pending") ?? others.find(({ scan }) => scan !== "queued") ?? others[0];
}

function missingResult(rule: SecurityRule, leaf: LeafManifest, { failure }: Verdict = {}): Violation | undefined {
  // A failed scan must not pass a rule that would block a partial scan.
  if (rule.blocksUnscanned || (rule.blocksUnsupported && failure !== undefined)) {
    return violation("unscanned", failure ? `the scan failed: ${failure.cause}` : "the image has not been scanned yet");
  }
  if (!rule.awaitsFirstScan) return undefined;
  // An index counts as a leaf if it lists images that are hosted elsewhere.
  if (leaf.manifest?.kind === "index") {
    return violation("unscanned", "it lists images that are hosted elsewhere, and so cannot be scanned");
  }
  if (failure === undefined) return SCAN_QUEUED;
  return scanHindered(failure.isTransient === true ? "delayed" : "stalled", `its scan failed: ${failure.cause}`);
}

async function checkSigned(
  context: CheckContext,
  digest: Digest,
  leaves: readonly LeafManifest[],
): Promise<Violation | undefined> {
  for (const { signers } of context.rules) {
    const found = signers && (await checkSignatures(context, digest, signers));
    if (found === undefined) continue;
    for (const leaf of leaves) if (!(await context.classifier.isAttachment(context, leaf))) return found;
  }
  return undefined;
}

/**
 * Checks a blob. A build cache's config is refused if any of its layers is: BuildKit skips a cache whose config it
 * cannot read, whereas a layer that is refused later fails the build.
 */
export async function checkBlob(context: CheckContext, blob: Digest): Promise<Violation | undefined> {
  const checked = new Map<Digest, Promise<Violation | undefined>>();
  const check: Check = async (manifest) =>
    await checked.getOrInsertComputed(manifest, async () => await checkManifest(context, manifest));
  const { found, caches } = await checkByParents(context, check, blob);
  const layers = caches.filter(({ config }) => config.digest === blob).flatMap((cache) => cache.layers);
  for (const digest of new Set(layers.filter(isSupported).map((layer) => layer.digest))) {
    const { found: blocked } = await checkByParents(context, check, digest);
    if (blocked === undefined || blocked.isBuildCache === true) continue;
    if (blocked.reason === "pending") return blocked;
    return violation(blocked.reason, `the build cache has the blocked layer ${digest}: ${blocked.why}`);
  }
  return found;
}

/**
 * Images share layers, so a blob passes if any image with it does. Other manifests count only for a blob that is in no
 * image, and then only the most strictly gated: otherwise a pusher could read a blocked layer by declaring it an SBOM.
 */
async function checkByParents(context: CheckContext, check: Check, blob: Digest): Promise<BlobCheck> {
  if (blob === EMPTY_JSON) return PASSED;
  const banned = digestViolation(context, { digest: blob });
  if (banned !== undefined) return { found: banned, caches: [] };
  const violations: Violation[] = [];
  const passes = async (manifest: Digest): Promise<boolean> => {
    const found = await check(manifest);
    if (found !== undefined) violations.push(found);
    return found === undefined;
  };

  const others: ManifestWithKind[] = [];
  for await (const parent of context.images.parentsOf(blob)) {
    if (parent.kind !== "image") others.push(parent);
    else if (await passes(parent.digest)) return PASSED;
  }
  if (violations.length === 0 && others.length > 0) violations.push(...(await checkAsForeignLayer(context, blob)));
  // A ban alone must not make an unrelated artifact depend on reading its blobs.
  if (violations.length === 0 && context.rules.length === 0 && !(await isAnyBanned(check, others))) return PASSED;
  const deciding =
    violations.length === 0
      ? await selectDecidingParents(context, blob, others).catch(unreadableViolation)
      : NO_PARENTS;
  if ("reason" in deciding) return { found: deciding, caches: [] };
  const { parents, caches } = deciding;
  for (const { digest } of parents) if (await passes(digest)) return { found: undefined, caches };
  if (caches.length > 0 && violations.every(({ reason }) => reason === "unsigned")) {
    return { found: UNSIGNED_CACHE, caches };
  }
  const found = violations.find(({ reason }) => reason === "unverified" || reason === "pending") ?? violations[0];
  return { found: found ?? checkUnreferenced(context.rules), caches: [] };
}

/** A build cache counts too, because it may share a layer with a banned image. */
async function isAnyBanned(check: Check, parents: readonly ManifestWithKind[]): Promise<boolean> {
  for (const { digest, manifest } of parents) {
    if (buildCacheOf(manifest) !== undefined || (await check(digest)) !== undefined) return true;
  }
  return false;
}

/** Selects the parent manifests that decide access to a blob that is in no image. */
async function selectDecidingParents(
  context: CheckContext,
  blob: Digest,
  parents: readonly ManifestWithKind[],
): Promise<DecidingParents> {
  const caches = parents.flatMap(({ manifest }) => buildCacheOf(manifest) ?? []);
  let isCacheOnly = caches.length > 0 && caches.length === parents.length;
  for (const parent of parents) isCacheOnly &&= await context.classifier.isBuildCache(context, parent);
  isCacheOnly &&= !(await context.images.hasOtherOptionalParent(blob, parents));
  return isCacheOnly ? { parents, caches } : { parents: await strictestOf(context, parents), caches: [] };
}

/**
 * Returns the violations of the images that list the blob as a foreign layer, or none if one of them passes. Passing
 * does not grant access by itself, because that image's scan may have skipped the layer.
 */
async function checkAsForeignLayer(context: CheckContext, blob: Digest): Promise<readonly Violation[]> {
  const violations: Violation[] = [];
  for await (const image of context.images.withForeignLayer(blob)) {
    const found = await checkManifest(context, image);
    if (found === undefined) return [];
    violations.push(found);
  }
  return violations;
}

/**
 * Returns the most strictly gated parents. In order: runnable images that claim another type, standalone artifacts,
 * other artifacts with a subject, and recognized attachments such as signatures.
 */
async function strictestOf(
  context: CheckContext,
  parents: readonly ManifestWithKind[],
): Promise<readonly ManifestWithKind[]> {
  if (parents.length <= 1) return parents;
  const ranks = await Array.fromAsync(parents, async (parent): Promise<number> => {
    if (await context.classifier.isImage(context, parent)) return 0;
    if (parent.kind === "attachment") return 3;
    return (await context.images.attachedTo(parent.digest)) === undefined ? 1 : 2;
  });
  const strictestRank = Math.min(...new Set(ranks));
  return parents.filter((_, at) => ranks[at] === strictestRank);
}

function unreadableViolation(cause: unknown): Violation {
  if (cause instanceof UnclassifiedError) return violation("unverified", cause.message);
  throw cause;
}

/** Checks a blob that no manifest names: its manifest may be deleted, or not have arrived here yet. */
function checkUnreferenced(rules: readonly SecurityRule[]): Violation | undefined {
  if (rules.some(({ signers }) => signers !== undefined)) {
    return violation("unsigned", "the blob is in no image with a signature");
  }
  if (rules.some(({ blocksUnscanned }) => blocksUnscanned)) {
    return violation("unscanned", "the blob is in no scanned image");
  }
  return undefined;
}
