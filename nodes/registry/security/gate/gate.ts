/**
 * Enforces the policy's `security` section on the reads of clients. Each node decides by itself, from replicated
 * metadata. A cached decision is invalidated by a change of the store rows that it read, of the date (vulnerability
 * exceptions expire), of that section, or of a `never` rule, which can make a signature unreachable.
 */

import { singleFlight } from "../../../../shared/collections/single-flight.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import { securityRulesFor } from "../../../../shared/policy/evaluate.ts";
import { fingerprintOf } from "../../../../shared/policy/fingerprint.ts";
import { expectPolicyKnown, type Policy, type PolicyView } from "../../../../shared/policy/policy.ts";
import { dayOf, type SecurityRule } from "../../../../shared/policy/sections/security.ts";
import { withTimeout } from "../../../cluster/runtime/deadline.ts";
import type { Classifier } from "../../../cluster/scanning/classifier.ts";
import { ScanReader } from "../../../cluster/scanning/scan-reader.ts";
import type { Ports } from "../../../ports/ports.ts";
import { QueryCache } from "../../../storage/reader/query-cache.ts";
import type { RowSource } from "../../../storage/rows/view.ts";
import { checkBlob, checkManifest } from "./check-rules.ts";
import type { SignatureVerifier } from "./signature-verifier.ts";
import { refusalOf, type Violation, warningOf } from "./violation.ts";

/** `warning` evaluates the rules with `enforce: false` separately, so that they cannot weaken the enforced ones. */
const CHECKS = { manifest: checkManifest, blob: checkBlob, warning: checkManifest };
/** The cache also holds the keys of the rows that were read, which for a blocked base layer are those of many images. */
const CACHE = { bytesMax: 32 * 1024 * 1024, bytesOf: ({ manifestsRead }: Decision) => 512 * (1 + manifestsRead) };
export const SIGNATURE_FETCH_MS_MAX = 10_000;
/** The timeout for checking unenforced rules, which must not delay a pull for long. */
const WARNING_TIMEOUT_MS = 2_000;

type CheckKind = keyof typeof CHECKS;
type CheckRequest = { readonly kind: CheckKind; readonly repo: RepositoryName; readonly digest: Digest };
type Decision = { readonly violation: Violation | undefined; readonly manifestsRead: number };

const PASSED: Decision = { violation: undefined, manifestsRead: 0 };

type GateDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly rows: RowSource;
  readonly policy: Pick<PolicyView, "current">;
  readonly verifier: SignatureVerifier;
  readonly classifier: Classifier;
};

export class Gate {
  readonly #deps: GateDeps;
  readonly #decisions: QueryCache<Decision>;
  readonly #running = new Map<string, Promise<Violation | undefined>>();
  readonly #hasWarnings = new WeakMap<Policy, boolean>();
  readonly #fingerprints = new WeakMap<Policy, string>();

  constructor(deps: GateDeps) {
    this.#deps = deps;
    this.#decisions = new QueryCache(deps.rows, CACHE);
  }

  /** Answers synchronously from the cache. `false` may mean unknown, so call `check` then. */
  isKnownToPass(kind: CheckKind, repo: RepositoryName, digest: Digest): boolean {
    const policy = this.#deps.policy.current();
    if (policy.security.length === 0) return !policy.isUnknown;
    const decision = this.#decisions.peek(this.#keyOf(kind, repo, digest));
    return decision === undefined ? rulesFor(kind, policy, repo).length === 0 : decision.violation === undefined;
  }

  /** Concurrent callers share one check. */
  async check(kind: CheckKind, repo: RepositoryName, digest: Digest): Promise<Violation | undefined> {
    const policy = this.#deps.policy.current();
    expectPolicyKnown(policy);
    const rules = rulesFor(kind, policy, repo);
    if (rules.length === 0) return undefined;

    const key = this.#keyOf(kind, repo, digest);
    const known = this.#decisions.peek(key);
    if (known !== undefined) return known.violation;
    // Do not reuse a check in flight, which may predate a write. Wait for it: a still valid decision gets cached.
    const earlier = this.#running.has(key) ? await this.#running.get(key) : undefined;
    if (earlier?.reason === "unverified") return earlier;
    return await singleFlight(this.#running, key, () => this.#decide(key, rules, { kind, repo, digest }));
  }

  /** Like `check` for a warning, but synchronous. Returns `undefined` on a cache miss. */
  cachedWarning(repo: RepositoryName, digest: Digest): Decision | undefined {
    const policy = this.#deps.policy.current();
    if (!this.#hasWarnings.getOrInsertComputed(policy, hasWarnings)) return PASSED;
    const decision = this.#decisions.peek(this.#keyOf("warning", repo, digest));
    return decision ?? (rulesFor("warning", policy, repo).length === 0 ? PASSED : undefined);
  }

  /** Counts a violation of an unenforced rule, and returns the warning for the client. */
  warn(violation: Violation | undefined): string | undefined {
    if (violation === undefined) return undefined;
    this.#deps.telemetry.count("meridian_gate_warnings_total", { reason: violation.reason });
    return warningOf(violation);
  }

  /** @throws {RegistryError} `DENIED`, or `UNAVAILABLE` if the signature is unreachable. */
  enforce(violation: Violation | undefined): void {
    if (violation === undefined) return;
    this.#deps.telemetry.count("meridian_gate_refusals_total", { reason: violation.reason });
    throw refusalOf(violation);
  }

  async #decide(
    key: string,
    rules: readonly SecurityRule[],
    { kind: part, repo, digest }: CheckRequest,
  ): Promise<Violation | undefined> {
    const { verifier, classifier, clock, timers } = this.#deps;
    let found: Violation | undefined;
    const cached = await this.#decisions.get(key, async (reader) => {
      const context = {
        images: new ScanReader(reader, repo),
        verifier,
        classifier,
        rules,
        day: dayOf(clock.wallMs()),
      };
      found = await withTimeout(
        timers,
        part === "warning" ? WARNING_TIMEOUT_MS : SIGNATURE_FETCH_MS_MAX,
        async (signal) => await CHECKS[part]({ ...context, timers, signal }, digest),
      );
      // Do not cache "unverified": no row would invalidate it when the signature's holder is reachable again.
      return found?.reason === "unverified"
        ? undefined
        : { violation: found, manifestsRead: context.images.manifestsRead };
    });
    return cached?.violation ?? found;
  }

  #keyOf(kind: CheckKind, repo: RepositoryName, digest: Digest): string {
    const rules = this.#fingerprints.getOrInsertComputed(
      this.#deps.policy.current(),
      ({ neverRules, security }) => fingerprintOf(neverRules, ...security).hash,
    );
    return `${rules} ${dayOf(this.#deps.clock.wallMs())} ${kind} ${repo}@${digest}`;
  }
}

function rulesFor(kind: CheckKind, policy: Policy, repo: RepositoryName): readonly SecurityRule[] {
  return securityRulesFor(policy, repo).filter(({ isEnforced }) => isEnforced !== (kind === "warning"));
}

function hasWarnings({ security }: Policy): boolean {
  return security.flat().some(({ isEnforced }) => !isEnforced);
}
