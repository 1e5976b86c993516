/**
 * Inspects untrusted nodes (compares their data with ours), and joins their trust domain per `protocol/admission.ts`.
 *
 * A node joins in two steps. First it stops accepting writes from clients and peers. Only an inspection that began
 * after that shows all the data that it would add to the domain, so only such an inspection lets it join.
 */

import { SIGNING_KEY_NAME, SIGNING_KEYS } from "../../../shared/auth/account.ts";
import { DOMAIN_NAME, DOMAINS, NO_DOMAIN, WAITING } from "../../../shared/auth/trust-domain.ts";
import { backoffMs } from "../../../shared/backoff.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { type Collection, hasLiveVersion } from "../../../shared/crdt/document.ts";
import type { Ports } from "../../ports/ports.ts";
import { type AdmissionFacts, mayJoin, mustDropAccounts } from "../../protocol/admission.ts";
import { unlinkUploads } from "../../storage/blobs/unlink-uploads.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Enforcement } from "../accounts/enforcement.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { type Inspector, isOlder, type Side, type Sides } from "./inspector.ts";
import type { UntrustedNode, UntrustedNodes } from "./untrusted-nodes.ts";

/**
 * Each inspection opens new connections, which takes a dozen round trips through a tunnel. A node that has to join would
 * repeat that in vain on a slow link or a busy machine, so its timeout grows after each late answer.
 */
const INSPECTION_TIMEOUT = { firstMs: 10_000, maxMs: 40_000 };
const INSPECTION_PERIOD_MS = 2_000;
const INSPECTION_CONCURRENCY = 8;

export type JoinDomainDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly enforcement: Enforcement;
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly untrustedNodes: UntrustedNodes;
  readonly inspector: Inspector;
};

type InspectionResult = Sides & { readonly meeting: AdmissionFacts };
export type Inspection = { readonly found?: InspectionResult; readonly problem?: string };
type CachedInspection = Inspection & {
  readonly nodeInfo: UntrustedNode["nodeInfo"];
  readonly ownDomain: Enforcement["domain"];
  readonly atMs: number;
  /** How many inspections in a row have timed out. */
  readonly timeouts: number;
};

export class JoinDomain {
  readonly #deps: JoinDomainDeps;
  readonly #inspections = new Map<NodeId, CachedInspection>();

  constructor(deps: JoinDomainDeps) {
    this.#deps = deps;
  }

  /** Returns the last inspection, unless either side has restarted or changed its domain since. */
  inspectionOf(untrusted: UntrustedNode): CachedInspection | undefined {
    const last = this.latestInspectionOf(untrusted);
    const { domain, accounts } = untrusted.nodeInfo;
    if (last === undefined) return undefined;
    return last.nodeInfo.domain === domain && last.nodeInfo.accounts === accounts ? last : undefined;
  }

  /** Like `inspectionOf`, but also if the other node has changed its domain since, as each does before it waits. */
  latestInspectionOf({ nodeInfo: { node, nonce } }: UntrustedNode): CachedInspection | undefined {
    const last = this.#inspections.get(node);
    return last?.ownDomain === this.#deps.enforcement.domain && last.nodeInfo.nonce === nonce ? last : undefined;
  }

  /** Must not run concurrently with anything else that changes the phase or the domain. */
  async step(signal: AbortSignal): Promise<void> {
    const { enforcement, untrustedNodes } = this.#deps;
    if (enforcement.domain === NO_DOMAIN && untrustedNodes.all().length > 0) await this.#leaveDomain();

    const { domain } = enforcement;
    const inspected = await Promise.all(
      this.#dueForInspection().map(async (untrusted) => await this.#inspect(untrusted, signal)),
    );
    const all = inspected.flatMap(({ found }) => found ?? []);
    for (const found of all.toSorted((left, right) => (isOlder(left.theirs, right.theirs) ? -1 : 1))) {
      if (enforcement.domain === domain) await this.#actOn(found);
    }
  }

  #dueForInspection(): readonly UntrustedNode[] {
    const all = this.#deps.untrustedNodes.all();
    const names = new Set(all.map(({ nodeInfo }) => nodeInfo.node));
    for (const node of this.#inspections.keys()) if (!names.has(node)) this.#inspections.delete(node);
    const lastMs = (untrusted: UntrustedNode): number => this.inspectionOf(untrusted)?.atMs ?? Number.MIN_SAFE_INTEGER;
    return all
      .filter((untrusted) => untrusted.lastSeenMs >= lastMs(untrusted) + INSPECTION_PERIOD_MS)
      .toSorted((left, right) => lastMs(left) - lastMs(right))
      .slice(0, INSPECTION_CONCURRENCY);
  }

  async #inspect(untrusted: UntrustedNode, signal: AbortSignal): Promise<Inspection> {
    const { inspector, clock, enforcement } = this.#deps;
    const examine = async (sides: Sides): Promise<InspectionResult> => ({
      ...sides,
      meeting: await inspector.compare(sides),
    });
    const timeouts = enforcement.storedPhase === "ready" ? 0 : (this.latestInspectionOf(untrusted)?.timeouts ?? 0);
    const options = { timeoutMs: backoffMs(INSPECTION_TIMEOUT, timeouts + 1), signal };
    const { answer, failure } = await inspector.inspect(inspector.endpointOf(untrusted), options, examine);
    const inspection: Inspection = failure === undefined ? { found: answer } : { problem: failure.error.message };
    this.#inspections.set(untrusted.nodeInfo.node, {
      ...inspection,
      nodeInfo: untrusted.nodeInfo,
      ownDomain: enforcement.domain,
      atMs: clock.monotonicMs(),
      timeouts: failure?.reason === "late" ? timeouts + 1 : 0,
    });
    return inspection;
  }

  async #actOn({ own, theirs, meeting }: InspectionResult): Promise<void> {
    const { enforcement, directory, metadata, telemetry } = this.#deps;
    const { node: peer, domain } = theirs.nodeInfo;
    if (domain === enforcement.domain) return;
    if (enforcement.storedPhase === "ready") {
      // The other node may have seen writes made here since the inspection, and then both would leave their domains.
      const isCurrent = own.held.covers(metadata.versionVector());
      const party = isCurrent ? meeting.own : { ...meeting.own, hasChanges: true, isAdmitted: false };
      if (mustDropAccounts({ ...meeting, own: party })) await this.#leaveDomain();
      return;
    }

    const isCatchingUp = directory.reachable().some(({ nodeInfo }) => nodeInfo.accounts === "ready");
    if (isCatchingUp || !mayJoin(meeting)) return;
    if (enforcement.domain !== WAITING) return await this.#leaveDomain();
    await this.#dropOwnState(theirs);
    await enforcement.store("pending", domain);
    telemetry.log("info", "this node joins a cluster with accounts", { peer });
  }

  async #leaveDomain(): Promise<void> {
    await this.#deps.enforcement.isolate();
    this.#deps.untrustedNodes.changed.notify();
  }

  /** Drops this node's own signing key, domain record and uploads, which must not be valid in the new domain. */
  async #dropOwnState({ held }: Side): Promise<void> {
    const { metadata } = this.#deps;
    await unlinkUploads(metadata);
    await metadata.transact(metadata.self.node, async (transaction) => {
      const drop = async (collection: Collection<unknown>, name: string): Promise<void> => {
        const document = await transaction.document(collection, name);
        const isShared = document.versions.some(({ dot }) => held.includes(dot));
        if (hasLiveVersion(document) && !isShared) await transaction.deleteDocument(collection, name);
      };
      await drop(SIGNING_KEYS, SIGNING_KEY_NAME);
      await drop(DOMAINS, DOMAIN_NAME);
    });
  }
}
