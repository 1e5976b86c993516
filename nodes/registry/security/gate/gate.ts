/**
 * Decides whether an image may be served, by the policy's `security` and `bans` sections, and by the blocks of a
 * Meridian upstream. Clients, edges, exports, caches, `wait`, `in-use` and the console all get their answer here. Each
 * node decides by itself, from replicated metadata. A cached decision is invalidated by a change of the store rows that
 * it read, of the date (vulnerability exceptions expire) or of the rules, and by the end of a grace period.
 *
 * No decision depends on which members are up. They only explain why an image has no scan result yet.
 */

import { LRUCache } from "lru-cache";
import { singleFlight } from "../../../../shared/collections/single-flight.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import {
  demandsNothing,
  type GateRules,
  gateFingerprint,
  gateRulesFor,
  hasGates,
  warningRulesFor,
  withoutWaiting,
} from "../../../../shared/policy/gate-rules.ts";
import { expectPolicyKnown, type Policy, type PolicyView } from "../../../../shared/policy/policy.ts";
import { dayOf } from "../../../../shared/policy/sections/security.ts";
import { withTimeout } from "../../../cluster/runtime/deadline.ts";
import type { Classifier } from "../../../cluster/scanning/classifier.ts";
import type { FirstScans } from "../../../cluster/scanning/first-scans.ts";
import type { Ports } from "../../../ports/ports.ts";
import type { ManifestName } from "../../../storage/images/repository-graph.ts";
import { MetadataReader } from "../../../storage/reader/metadata-reader.ts";
import { QueryCache } from "../../../storage/reader/query-cache.ts";
import type { RowSource } from "../../../storage/rows/view.ts";
import type { UpstreamBlocks } from "../../blocks/upstream-blocks.ts";
import { type Decision, evaluate, type Read } from "./evaluate.ts";
import type { SignatureVerifier } from "./signature-verifier.ts";
import { type Recipient, refusalOf, scanHindered, upstreamViolation, type Violation, warningOf } from "./violation.ts";

/** The cache also holds the keys of the rows that were read, which for a blocked base layer are those of many images. */
const CACHE = { bytesMax: 32 * 1024 * 1024, bytesOf: ({ manifestsRead }: Decision) => 512 * (1 + manifestsRead) };
/** For the rules by repository. A repository's entry has up to one item for each ban. */
const SELECTED_ITEMS_MAX = 200_000;
export const SIGNATURE_FETCH_MS_MAX = 10_000;
/** The timeout for checking unenforced rules, which must not delay a pull for long. */
const WARNING_TIMEOUT_MS = 2_000;

/** `warning` checks a manifest by the rules with `enforce: false`. */
type CheckKind = Read["kind"] | "warning";
export type CheckRequest = { readonly kind: CheckKind; readonly repo: RepositoryName; readonly digest: Digest };

/** What the decisions of one policy on one day share. */
type Epoch = {
  readonly policy: Policy;
  readonly day: number;
  readonly key: string;
  readonly byRepository: LRUCache<RepositoryName, Readonly<Record<"enforced" | "warning", GateRules>>>;
};

const PASSED: Decision = { violation: undefined, awaited: [], manifestsRead: 0 };

type GateDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly rows: RowSource;
  readonly policy: Pick<PolicyView, "current">;
  readonly upstreamBlocks: Pick<UpstreamBlocks, "of" | "find" | "isKnownToPass" | "isEmpty">;
  readonly verifier: SignatureVerifier;
  readonly classifier: Classifier;
  readonly firstScans: FirstScans;
  /** Nothing can be scanned in rescue mode, and the policy cannot be changed, so no image is held back. */
  readonly isRescue: boolean;
  /** Called when an image is held back, and no node can scan its repository. */
  readonly onUnscannable: (repo: RepositoryName) => void;
};

export class Gate {
  readonly #deps: GateDeps;
  readonly #decisions: QueryCache<Decision>;
  readonly #running = new Map<string, Promise<Decision>>();
  #epoch: Epoch | undefined;

  constructor(deps: GateDeps) {
    this.#deps = deps;
    this.#decisions = new QueryCache(deps.rows, CACHE);
  }

  /** `false` if there is no rule, no ban and no block by an upstream. */
  get mayRefuse(): boolean {
    return hasGates(this.#deps.policy.current()) || !this.#deps.upstreamBlocks.isEmpty;
  }

  /** Answers synchronously from the cache. `false` may mean unknown, so call `check` then. */
  isKnownToPass(kind: "manifest" | "blob", repo: RepositoryName, digest: Digest): boolean {
    if (!this.#deps.upstreamBlocks.isKnownToPass(kind, repo, digest)) return false;
    const decision = this.#known({ kind, repo, digest });
    return decision !== undefined && decision.violation === undefined;
  }

  /** Returns why the read is refused. For `warning`, returns what to warn of: also a block that is still to come. */
  async check(kind: CheckKind, repo: RepositoryName, digest: Digest): Promise<Violation | undefined> {
    const coming = kind === "warning" ? await this.comingBlock("manifest", repo, digest) : undefined;
    const found = coming ?? (await this.#withUpstream({ kind, repo, digest })).violation;
    return found?.reason === "pending" ? this.#explainPending(repo, found) : found;
  }

  /** Returns the violation for which a read that passes now will be refused when its grace period ends. */
  async comingBlock(kind: CheckKind, repo: RepositoryName, digest: Digest): Promise<Violation | undefined> {
    const { violation, inGrace } = await this.#withUpstream({ kind, repo, digest });
    return violation === undefined ? inGrace : undefined;
  }

  /** Like `check`, but first waits up to `waitMs` for pending first scans, which it moves to the front. */
  async checkAfterScan(request: CheckRequest, waitMs: number): Promise<Violation | undefined> {
    const { kind, repo, digest } = request;
    await this.#deps.firstScans.waitFor(repo, async () => (await this.#withUpstream(request)).awaited, waitMs);
    return await this.check(kind, repo, digest);
  }

  /** Returns why these bans of digests, which need not be the policy's, would refuse a manifest. */
  async checkBans(
    image: ManifestName,
    digest: GateRules["bans"]["digest"],
    signal: AbortSignal,
  ): Promise<Violation | undefined> {
    const deps = { ...this.#deps, reader: new MetadataReader(this.#deps.rows.view) };
    const rules = { rules: [], bans: { digest, vulnerability: new Map() }, nowMs: deps.clock.wallMs() };
    return (await evaluate(deps, { ...image, kind: "manifest" }, rules, signal)).violation;
  }

  /** Like `check` for a warning, but synchronous. Returns `undefined` on a cache miss. */
  cachedWarning(repo: RepositoryName, digest: Digest): Pick<Decision, "violation"> | undefined {
    if (this.#deps.upstreamBlocks.of(repo, digest) !== undefined) return undefined;
    const enforced = this.#known({ kind: "manifest", repo, digest });
    if (enforced?.inGrace !== undefined && enforced.violation === undefined) return { violation: enforced.inGrace };
    return enforced && this.#known({ kind: "warning", repo, digest });
  }

  /** Counts a violation that is not enforced yet, and returns the warning for the client. */
  warn(violation: Violation | undefined): string | undefined {
    if (violation === undefined) return undefined;
    this.#deps.telemetry.count("meridian_gate_warnings_total", { reason: violation.reason });
    return warningOf(violation);
  }

  /** @throws {RegistryError} `DENIED`, or `UNAVAILABLE` if the signature is unreachable or a client's scan is pending. */
  enforce(violation: Violation | undefined, recipient?: Recipient): void {
    if (violation === undefined) return;
    this.#deps.telemetry.count("meridian_gate_refusals_total", { reason: violation.reason });
    throw refusalOf(violation, recipient);
  }

  #explainPending(repo: RepositoryName, pending: Violation): Violation {
    const state = this.#deps.firstScans.scannerState(repo);
    if (state === "none") {
      this.#deps.onUnscannable(repo);
      return scanHindered("stalled", "no member that may hold it has a scanner");
    }
    const isCutOff = state === "unreachable" && pending.scan === "queued";
    return isCutOff ? scanHindered("delayed", "this node reaches no working scanner") : pending;
  }

  #known(request: CheckRequest): Decision | undefined {
    const policy = this.#deps.policy.current();
    if (!hasGates(policy)) return policy.isUnknown ? undefined : PASSED;
    const nowMs = this.#deps.clock.wallMs();
    const epoch = this.#epochOf(policy, nowMs);
    if (demandsNothing(this.#rulesFor(epoch, request))) return PASSED;
    const key = keyOf(epoch, request);
    const decision = this.#decisions.peek(key);
    if (nowMs < (decision?.inGrace?.graceEndsMs ?? Infinity)) return decision;
    this.#decisions.delete(key);
    return undefined;
  }

  /** An upstream's blocks are in memory, so only the decision by the own policy is cached. */
  async #withUpstream(request: CheckRequest): Promise<Decision> {
    const { upstreamBlocks } = this.#deps;
    const { kind, repo, digest } = request;
    const block =
      kind === "warning" || upstreamBlocks.isEmpty ? undefined : await upstreamBlocks.find(kind, repo, digest);
    if (block === undefined) return await this.#decision(request);
    const found = upstreamViolation(block);
    if (found.graceEndsMs === undefined) return { ...PASSED, violation: found };
    const own = await this.#decision(request);
    return (own.inGrace?.graceEndsMs ?? Infinity) < found.graceEndsMs ? own : { ...own, inGrace: found };
  }

  /** Concurrent callers share one check. */
  async #decision(request: CheckRequest): Promise<Decision> {
    const policy = this.#deps.policy.current();
    expectPolicyKnown(policy);
    const known = this.#known(request);
    if (known !== undefined) return known;

    const epoch = this.#epochOf(policy, this.#deps.clock.wallMs());
    const key = keyOf(epoch, request);
    // Do not reuse a check in flight, which may predate a write. Wait for it: a still valid decision gets cached.
    const earlier = this.#running.has(key) ? await this.#running.get(key) : undefined;
    if (earlier?.violation?.reason === "unverified") return earlier;
    return await singleFlight(this.#running, key, () => this.#decide(key, this.#rulesFor(epoch, request), request));
  }

  async #decide(key: string, rules: GateRules, { kind, repo, digest }: CheckRequest): Promise<Decision> {
    const { clock, timers } = this.#deps;
    const read = { kind: kind === "warning" ? "manifest" : kind, repo, digest };
    let decision = PASSED;
    const cached = await this.#decisions.get(key, async (reader) => {
      decision = await withTimeout(
        timers,
        kind === "warning" ? WARNING_TIMEOUT_MS : SIGNATURE_FETCH_MS_MAX,
        async (signal) => await evaluate({ ...this.#deps, reader }, read, { ...rules, nowMs: clock.wallMs() }, signal),
      );
      // Do not cache "unverified": no row would invalidate it when the signature's holder is reachable again.
      return decision.violation?.reason === "unverified" ? undefined : decision;
    });
    return cached ?? decision;
  }

  #epochOf(policy: Policy, nowMs: number): Epoch {
    const day = dayOf(nowMs);
    if (this.#epoch?.policy !== policy || this.#epoch.day !== day) {
      const byRepository: Epoch["byRepository"] = new LRUCache({
        maxSize: SELECTED_ITEMS_MAX,
        sizeCalculation: ({ enforced: { bans } }) => 10 + bans.vulnerability.size + bans.digest.size,
      });
      this.#epoch = { policy, day, key: `${gateFingerprint(policy).hash} ${day}`, byRepository };
    }
    return this.#epoch;
  }

  #rulesFor({ policy, day, byRepository }: Epoch, { kind, repo }: CheckRequest): GateRules {
    let selected = byRepository.get(repo);
    if (selected === undefined) {
      const enforced = gateRulesFor(policy, repo, day);
      selected = {
        enforced: this.#deps.isRescue ? withoutWaiting(enforced) : enforced,
        warning: warningRulesFor(policy, repo),
      };
      byRepository.set(repo, selected);
    }
    return kind === "warning" ? selected.warning : selected.enforced;
  }
}

function keyOf({ key }: Epoch, { kind, repo, digest }: CheckRequest): string {
  return `${key} ${kind} ${repo}@${digest}`;
}
