/**
 * Enforces the policy's `security` section on the reads of clients. Each node decides by itself, from replicated
 * metadata. A decision is cached until a row that it was made from changes, or the policy, or the day (exceptions expire).
 */
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import { securityRulesFor } from "../../../../shared/policy/evaluate.ts";
import { expectKnown, type PolicyView } from "../../../../shared/policy/policy.ts";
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
const CACHE = { bytesMax: 32 * 1024 * 1024, bytesOf: () => 1024 };
export const SIGNATURE_FETCH_MS_MAX = 10_000;

type Part = keyof typeof CHECKS;
type Decision = { readonly violation: Violation | undefined };

type GateDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly rows: RowSource;
  readonly policy: Pick<PolicyView, "current" | "revision">;
  readonly content: BlobContent;
  readonly classifier: Classifier;
};

export class Gate {
  readonly #deps: GateDeps;
  readonly #decisions: QueryCache<Decision>;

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
      return found?.reason === "unverified" ? undefined : { violation: found };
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
    return `${this.#deps.policy.revision()} ${dayOf(this.#deps.clock.wallMs())} ${part} ${repo}@${digest}`;
  }
}
