/**
 * Dry run of a draft policy's security rules on the stored images, using the gate's own checks. It cannot see an
 * upstream's signatures until the image has been pulled under a `signedBy` rule.
 */
import type { GatePlanJson } from "../../../shared/api/policies.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { securityRulesFor } from "../../../shared/policy/evaluate.ts";
import { fingerprintOf } from "../../../shared/policy/fingerprint.ts";
import { mayCheckSecurity, type PlanOptions } from "../../../shared/policy/local-plan.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { dayOf, type SecurityRule } from "../../../shared/policy/sections/security.ts";
import { withTimeout } from "../../cluster/runtime/deadline.ts";
import type { Classifier } from "../../cluster/scanning/classifier.ts";
import { ScanReader } from "../../cluster/scanning/scan-reader.ts";
import type { Ports } from "../../ports/ports.ts";
import { type Images, inKeyOrder } from "../../storage/images/images.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { Store } from "../../storage/rows/view.ts";
import { checkWithPlatforms } from "./gate/check-rules.ts";
import { SIGNATURE_FETCH_MS_MAX } from "./gate/gate.ts";
import type { SignatureVerifier } from "./gate/signature-verifier.ts";
import { type Violation, violation } from "./gate/violation.ts";
import { winningTags } from "./search/image-names.ts";

const LISTED_MAX = 1_000;
const CONCURRENCY = 8;
/** The shorter timeout after one check has timed out, so that a partition does not stall every signature. */
const SHORT_TIMEOUT_MS = 500;
const SIGNATURES_NOT_FETCHED = violation(
  "unverified",
  "the first pull under this rule asks the upstream for signatures",
);

type PlanGateDeps = Pick<Ports, "clock" | "timers"> & {
  readonly store: Store;
  readonly images: Images;
  readonly policy: Pick<PolicyView, "current">;
  readonly verifier: SignatureVerifier;
  readonly classifier: Classifier;
};

type Check = (rules: readonly SecurityRule[]) => Promise<Violation | undefined>;
type Impact = { readonly outcome: GatePlanJson["images"][number]["outcome"] | "stillBlocked"; readonly reason: string };

/**
 * Checks the repositories whose rules the draft changes or, if it is the current policy, those with warn-only rules.
 * Returns `undefined` if there are none.
 */
export async function planGate(
  deps: PlanGateDeps,
  draft: Policy,
  signal: AbortSignal,
  options: PlanOptions = {},
): Promise<GatePlanJson | undefined> {
  const { store, images, policy, clock, timers } = deps;
  if (draft.security.length === 0) return undefined;
  const current = policy.current();
  const reader = new MetadataReader(store);
  const plan: GatePlanJson = { examined: 0, blocked: 0, warned: 0, undecided: 0, stillBlocked: 0, images: [] };
  let timeoutMs = SIGNATURE_FETCH_MS_MAX;
  const evaluateImage = async ({ repo, digest }: ManifestName, deadline: AbortSignal): Promise<Impact | undefined> => {
    const context = { ...deps, images: new ScanReader(reader, repo), day: dayOf(clock.wallMs()) };
    const activeRules = securityRulesFor(current, repo);
    const check: Check = async (rules) => {
      if (rules.length === 0) return undefined;
      const found = await checkWithPlatforms({ ...context, rules, signal: deadline }, digest);
      const wereSignaturesSkipped =
        found?.reason === "unsigned" && activeRules.every(({ signers }) => signers === undefined);
      return wereSignaturesSkipped && (await context.images.isCached(digest)) ? SIGNATURES_NOT_FETCHED : found;
    };
    const impact = await impactOf(check, securityRulesFor(draft, repo), activeRules);
    if (deadline.aborted) timeoutMs = SHORT_TIMEOUT_MS;
    return impact;
  };

  const isWanted = (repo: RepositoryName): boolean =>
    isAffected(draft, current, repo) && mayCheckSecurity(options, current, repo);
  for await (const page of images.all({ isWanted })) {
    const outcomes = new Map<ManifestName, Impact | undefined>(inKeyOrder(page).map((image) => [image, undefined]));
    await forEachConcurrently(page, CONCURRENCY, async (image) => {
      signal.throwIfAborted();
      outcomes.set(
        image,
        await withTimeout(timers, timeoutMs, async (deadline) => await evaluateImage(image, deadline), signal),
      );
    });
    for (const [{ repo, digest }, impact] of outcomes) {
      if (impact === undefined) continue;
      const { outcome, reason } = impact;
      plan[outcome] += 1;
      if (outcome === "stillBlocked" || plan[outcome] > LISTED_MAX) continue;
      plan.images.push({ name: repo, digest, tags: await winningTags(reader, repo, digest), outcome, reason });
    }
    plan.examined += page.length;
    options.onProgress?.("images", page.length);
  }
  return plan.examined === 0 ? undefined : plan;
}

function isAffected(draft: Policy, current: Policy, repo: RepositoryName): boolean {
  const rules = securityRulesFor(draft, repo);
  if (draft === current) return rules.some(({ isEnforced }) => !isEnforced);
  return rules.length > 0 && fingerprintOf(rules).hash !== fingerprintOf(securityRulesFor(current, repo)).hash;
}

async function impactOf(
  check: Check,
  rules: readonly SecurityRule[],
  activeRules: readonly SecurityRule[],
): Promise<Impact | undefined> {
  const refusal = await check(rules.filter(({ isEnforced }) => isEnforced));
  const found = refusal ?? (await check(rules.filter(({ isEnforced }) => !isEnforced)));
  if (found === undefined) {
    // The image may pass only because it has not been scanned yet.
    const byScan = rules.filter((rule) => rule.blockSeverity !== undefined || rule.blocksUnsupported);
    const missingScan = await check(byScan.map(requiringScan));
    return missingScan && { outcome: "undecided", reason: missingScan.why };
  }
  if (found.reason === "unverified") return { outcome: "undecided", reason: found.why };
  if (refusal === undefined) return { outcome: "warned", reason: found.why };
  const earlier = await check(activeRules.filter(({ isEnforced }) => isEnforced));
  const isNew = earlier === undefined || earlier.reason === "unverified";
  return { outcome: isNew ? "blocked" : "stillBlocked", reason: found.why };
}

function requiringScan(rule: SecurityRule): SecurityRule {
  return { ...rule, blocksUnscanned: true, signers: undefined };
}
