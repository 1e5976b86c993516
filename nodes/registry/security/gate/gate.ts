/**
 * Enforces the policy's `security` section on the reads of clients. Each node decides by itself, from replicated
 * metadata. A decision is cached until a row that it was made from changes, or the day (exceptions expire), or
 * that section, or a `never`, which can put a signature out of reach.
 */

import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import { securityRulesFor } from "../../../../shared/policy/evaluate.ts";
import { fingerprintOf } from "../../../../shared/policy/fingerprint.ts";
import { expectKnown, type Policy, type PolicyView } from "../../../../shared/policy/policy.ts";
import { dayOf } from "../../../../shared/policy/sections/security.ts";
import { within } from "../../../cluster/runtime/deadline.ts";
import type { BlobContent } from "../../../cluster/scanning/blob-content.ts";
import type { Classifier } from "../../../cluster/scanning/classifier.ts";
import { ImageReader } from "../../../cluster/scanning/image-reader.ts";
import type { Ports } from "../../../ports/ports.ts";
import { QueryCache } from "../../../storage/reader/query-cache.ts";
import type { RowSource } from "../../../storage/rows/view.ts";
import { checkBlob, checkManifest } from "./check-rules.ts";
import { refusalOf, type Violation } from "./violation.ts";

const CHECKS = { manifest: checkManifest, blob: checkBlob };
/** The cache also holds the keys of the rows that were read, which for a blocked base layer are those of many images. */
const CACHE = { bytesMax: 32 * 1024 * 1024, bytesOf: ({ manifestsRead }: Decision) => 512 * (1 + manifestsRead) };
export const SIGNATURE_FETCH_MS_MAX = 10_000;

type Part = keyof typeof CHECKS;
type Decision = { readonly violation: Violation | undefined; readonly manifestsRead: number };

type GateDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly rows: RowSource;
  readonly policy: Pick<PolicyView, "current">;
  readonly content: BlobContent;
  readonly classifier: Classifier;
};

export class Gate {
  readonly #deps: GateDeps;
  readonly #decisions: QueryCache<Decision>;
  readonly #fingerprints = new WeakMap<Policy, string>();

  constructor(deps: GateDeps) {
    this.#deps = deps;
    this.#decisions = new QueryCache(deps.rows, CACHE);
  }

  /** Answers without waiting. After `false`, ask `check`. */
  isKnownToPass(part: Part, repo: RepositoryName, digest: Digest): boolean {
    const policy = this.#deps.policy.current();
    if (policy.security.length === 0) return !policy.isUnknown;
    const decision = this.#decisions.peek(this.#keyOf(part, repo, digest));
    return decision === undefined ? securityRulesFor(policy, repo).length === 0 : decision.violation === undefined;
  }

  async check(part: Part, repo: RepositoryName, digest: Digest): Promise<Violation | undefined> {
    const { policy, content, classifier, clock, timers } = this.#deps;
    expectKnown(policy.current());
    const rules = securityRulesFor(policy.current(), repo);
    if (rules.length === 0) return undefined;

    let found: Violation | undefined;
    const cached = await this.#decisions.get(this.#keyOf(part, repo, digest), async (reader) => {
      const context = { images: new ImageReader(reader, repo), content, classifier, rules, day: dayOf(clock.wallMs()) };
      found = await within(
        timers,
        SIGNATURE_FETCH_MS_MAX,
        async (signal) => await CHECKS[part]({ ...context, signal }, digest),
      );
      // No row changes when the holder of a signature comes back.
      return found?.reason === "unverified"
        ? undefined
        : { violation: found, manifestsRead: context.images.manifestsRead };
    });
    return cached?.violation ?? found;
  }

  /** @throws {RegistryError} `DENIED`, or `UNAVAILABLE` if the signature is out of reach. */
  enforce(violation: Violation | undefined): void {
    if (violation === undefined) return;
    this.#deps.telemetry.count("meridian_gate_refusals_total", { reason: violation.reason });
    throw refusalOf(violation);
  }

  #keyOf(part: Part, repo: RepositoryName, digest: Digest): string {
    const rules = this.#fingerprints.getOrInsertComputed(
      this.#deps.policy.current(),
      ({ neverRules, security }) => fingerprintOf(neverRules, ...security).hash,
    );
    return `${rules} ${dayOf(this.#deps.clock.wallMs())} ${part} ${repo}@${digest}`;
  }
}
