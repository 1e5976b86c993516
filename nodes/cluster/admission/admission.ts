/** What an administrator sees of the nodes that are kept out of the trust domain, and how one is let in. */

import type { AcceptedChange, AdmissionReviewJson, UnadmittedJson } from "../../../shared/api/admission.ts";
import { ACCOUNTS, ADMIN } from "../../../shared/auth/account.ts";
import { hashSecret } from "../../../shared/auth/secret-hash.ts";
import { ADMISSIONS, DOMAIN_NAME, DOMAINS } from "../../../shared/auth/trust-domain.ts";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { hasLiveVersion } from "../../../shared/crdt/document.ts";
import { encodeVersionVector } from "../../../shared/crdt/version-vector.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { AuditLog } from "../accounts/audit-log.ts";
import { within } from "../runtime/deadline.ts";
import { isAudited, isExpiredAuditEntry } from "./accepted-changes.ts";
import { changesBeyond, isOlder, opsOf, type Sides } from "./inspector.ts";
import type { Inspection, JoinDomain, JoinDomainDeps } from "./join-domain.ts";

const VISIT_TIMEOUT_MS = 60_000;
/** For each action, so that many pushes cannot hide one grant. */
const LISTED_MAX = 1_000;

type Deps = JoinDomainDeps & { readonly joinDomain: JoinDomain; readonly auditLog: AuditLog };

export class Admission {
  readonly #deps: Deps;
  #logged = new Set<string>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  isStranger(node: string): boolean {
    return this.#deps.strangers.all().some(({ nodeInfo }) => nodeInfo.node === node);
  }

  /** Leaves out the strangers that are joining by themselves. */
  unadmitted(): UnadmittedJson[] {
    const { strangers, joinDomain, inspector, metadata } = this.#deps;
    return strangers.all().flatMap((stranger) => {
      const { node } = stranger.nodeInfo;
      const reason = whyKeptOut(node, metadata.self.node, joinDomain.inspectionOf(stranger) ?? {});
      return reason === undefined ? [] : { node, address: inspector.addressOf(stranger), reason };
    });
  }

  /** Why a cluster that this node has met does not let it in. */
  whyWaiting(): string | undefined {
    const { strangers, joinDomain, metadata } = this.#deps;
    const found = strangers.all().flatMap((stranger) => joinDomain.inspectionOf(stranger)?.found ?? []);
    const refusing = found.filter(({ meeting }) => meeting.stranger.isReady && !meeting.own.isAdmitted);
    if (refusing.length === 0) return undefined;
    const where =
      refusing.find(({ theirs }) => theirs.nodeInfo.domain !== undefined)?.theirs.nodeInfo.node ?? "an upgraded member";
    return `it accepted changes before it met the cluster; run \`meridian members admit ${metadata.self.node}\` at ${where}, or empty its data directory to discard them`;
  }

  /** Logs each reason once. */
  log(): void {
    const { enforcement, telemetry } = this.#deps;
    const isReady = enforcement.phase === "ready";
    const reasons = new Set(
      isReady ? this.unadmitted().map(({ node, reason }) => `${node}: ${reason}`) : [this.whyWaiting() ?? []].flat(),
    );
    for (const reason of reasons.difference(this.#logged)) {
      telemetry.log("warn", isReady ? "a node is not admitted" : "this node is not admitted", { reason });
    }
    this.#logged = reasons;
  }

  /** Lists what `admit` would merge. @throws {RegistryError} */
  async review(node: string, signal: AbortSignal): Promise<AdmissionReviewJson> {
    return await this.#visit(node, signal, async ({ own, theirs }) => {
      // Whoever knows the first password is an administrator at a new node, and must not read the cluster from there.
      if (isOlderCluster({ own, theirs })) {
        const message = `${node} had accounts before this cluster did; log in there to see what it holds`;
        throw new RegistryError("DENIED", { node }, { message });
      }
      const byAction = new Map<string, AcceptedChange[]>();
      let count = 0;
      let audited = 0;
      let hasExpiredEntries = false;
      for await (const change of changesBeyond(theirs, own)) {
        if (isExpiredAuditEntry(change)) {
          hasExpiredEntries = true;
          continue;
        }
        if (isAudited(change)) audited += 1;
        count += 1;
        const listed = byAction.getOrInsert(change.action, []);
        if (listed.length < LISTED_MAX) listed.push(change);
      }
      const changes = [...byAction.values()].flat();
      if (hasExpiredEntries) return { node, count, changes };
      return { node, count: count - audited, changes: changes.filter((change) => !isAudited(change)) };
    });
  }

  /** Lets in what the node holds now, whichever node brings it. Durable when it resolves. @throws {RegistryError} */
  async admit(node: string, actor: string, signal: AbortSignal): Promise<void> {
    const { metadata, enforcement, auditLog } = this.#deps;
    const by = enforcement.domain;
    await this.#visit(node, signal, async ({ own, theirs }) => {
      await this.#expectAdminKept({ own, theirs });
      const held = Buffer.from(encodeVersionVector(opsOf(theirs).tellable())).toString("base64");
      const admitted = {
        by,
        from: theirs.nodeInfo.domain ?? "",
        held,
        evictions: theirs.domainReport?.evictions ?? {},
      };
      await metadata.transact(actor, async (transaction) => {
        // The node may bring older audit entries, from which members that upgrade later would derive another ID.
        await transaction.putDocument(DOMAINS, DOMAIN_NAME, { id: by });
        await transaction.putDocument(ADMISSIONS, hashSecret(JSON.stringify(admitted)), admitted);
        await auditLog.append(transaction, {
          action: "member.admit",
          subject: node,
          detail: "with what it accepted before it met the cluster",
        });
      });
    });
  }

  /** A stored password of `admin` stays after an admission, but a password file would lose to the node's password. */
  async #expectAdminKept({ own, theirs }: Sides): Promise<void> {
    if (isOlderCluster({ own, theirs })) return;
    if (hasLiveVersion(await this.#deps.metadata.reader.document(ACCOUNTS, ADMIN))) return;
    const { node } = theirs.nodeInfo;
    for await (const { action, subject } of changesBeyond(theirs, own)) {
      if (action !== `${ACCOUNTS.name}.set` || subject !== ADMIN) continue;
      const message = `the password that was set for ${ADMIN} at ${node} would replace this cluster's password file; run \`meridian user passwd ${ADMIN}\` here first`;
      throw new RegistryError("UNSUPPORTED", { node }, { status: 409, message });
    }
  }

  async #visit<Result>(node: string, signal: AbortSignal, look: (sides: Sides) => Promise<Result>): Promise<Result> {
    const { strangers, inspector, timers } = this.#deps;
    const stranger = strangers.all().find(({ nodeInfo }) => nodeInfo.node === node);
    if (stranger === undefined) {
      throw new RegistryError("NAME_UNKNOWN", undefined, {
        message: "no running node of this name waits for admission here",
      });
    }
    if (stranger.nodeInfo.domain === undefined) {
      throw new RegistryError(
        "UNSUPPORTED",
        { node },
        { status: 409, message: `${node} is too old to be admitted; upgrade it` },
      );
    }
    try {
      return await within(
        timers,
        VISIT_TIMEOUT_MS,
        async (limit) => await inspector.visit(stranger, limit, look),
        signal,
      );
    } catch (cause) {
      if (!(cause instanceof PeerError)) throw cause;
      throw new RegistryError(
        "UNAVAILABLE",
        { node },
        { message: `cannot ask ${node} what it holds: ${cause.message}` },
      );
    }
  }
}

function isOlderCluster({ own, theirs }: Sides): boolean {
  return theirs.nodeInfo.accounts === "ready" && isOlder(theirs, own);
}

function whyKeptOut(node: string, self: string, { found, problem }: Inspection): string | undefined {
  if (problem !== undefined) return `it cannot be asked what it holds: ${problem}`;
  if (found === undefined || !found.meeting.stranger.hasChanges) return undefined;
  const { isReady, isAdmitted } = found.meeting.stranger;
  const what = "what it accepted before it met this cluster takes no effect here";
  if (found.theirs.nodeInfo.domain === undefined) {
    return `${what}; upgrade it and admit it, or empty its data directory`;
  }
  if (isReady) {
    return `it has accounts of its own, and ${what}; to merge, run \`meridian members admit ${node}\` here and \`meridian members admit ${self}\` there`;
  }
  if (isAdmitted) return undefined;
  return `${what}; \`meridian members admit ${node}\` merges it (--dry-run lists it), and emptying its data directory discards it`;
}
