/**
 * Both sides of certificate renewal: the worker of a node with `peers.tls.renew`, and the checks of a node with the
 * CA's key. A renewal keeps the private key, so it replaces one file and no crash can leave a mismatched pair.
 *
 * The issuer adds its own `advertise.shared`, never the caller's, which could otherwise obtain any name.
 *
 * A node with `peers.tls.selfIssue` asks nobody, so its key is never recorded and revokes no other. A second node that
 * is given the same name by mistake thus cannot lock out the first. Revocation would protect nothing there: whoever has
 * such a node's files can certify a newer key.
 */
import type { CertificateJson } from "../../../shared/api/cluster.ts";
import { CA_KEY_FEATURE, type ClusterMember, isInCluster } from "../../../shared/cluster/member.ts";
import {
  BACKDATE_MS,
  KeyRevokedError,
  lifetimeMsOf,
  type NodeCertificate,
} from "../../../shared/cluster/node-certificate.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { hostnameOf } from "../../../shared/host-port.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { RENEWAL_WORKER } from "../../../shared/status/certificates.ts";
import type { Pki } from "../../ports/pki.ts";
import type { Ports } from "../../ports/ports.ts";
import type { AuditLog } from "../accounts/audit-log.ts";
import type { Membership } from "../membership/membership.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { NewNode } from "../replication/new-node.ts";
import { withTimeout } from "../runtime/deadline.ts";
import { RETRY_PAUSE_MS_MAX, type Workers } from "../runtime/worker.ts";
import type { MemberKeys } from "./member-keys.ts";

const POLL_MS = 1_000;
const REQUEST_TIMEOUT_MS = 10_000;
/** Shortens the backoff of short-lived certificates. */
const RETRIES_PER_LIFETIME_MIN = 30;

type RenewalDeps = Pick<Ports, "clock" | "timers"> & {
  readonly config: NodeConfig;
  readonly pki: Pki;
  readonly memberKeys: MemberKeys;
  readonly membership: Pick<Membership, "members">;
  readonly directory: Pick<PeerDirectory, "peer">;
  readonly newNode: Pick<NewNode, "isWaiting">;
  readonly accounts: { readonly auditLog: Pick<AuditLog, "isWritable"> };
  readonly health: { readonly revocation: string | undefined } | undefined;
  readonly workers: Workers;
};

export class Renewal {
  readonly #deps: RenewalDeps;

  constructor(deps: RenewalDeps) {
    this.#deps = deps;
    const { renew = false, selfIssue = false } = deps.config.peers?.tls ?? {};
    if (!renew && !selfIssue) return;
    const retryMs = Math.ceil(lifetimeMsOf(deps.pki.ownCertificate()) / RETRIES_PER_LIFETIME_MIN);
    deps.workers.every(POLL_MS, {
      name: RENEWAL_WORKER,
      work: async (signal) => await (selfIssue ? this.#selfIssueIfDue() : this.#renewIfDue(signal)),
      retry: { firstMs: POLL_MS, maxMs: Math.max(POLL_MS, Math.min(RETRY_PAUSE_MS_MAX, retryMs)) },
    });
  }

  /** Returns the members that have the CA's key, this node first. */
  issuers(): readonly ClusterMember[] {
    const members = this.#deps.membership.members();
    return members.filter(({ status, features }) => isInCluster(status) && features.includes(CA_KEY_FEATURE));
  }

  /** Adds the state of renewal to the peer certificate among `certificates`. */
  annotate(certificates: readonly CertificateJson[]): readonly CertificateJson[] {
    const worker = this.#deps.workers.status().find(({ name }) => name === RENEWAL_WORKER);
    if (worker === undefined) return certificates;
    const renewal = worker.failures > 0 && worker.lastError ? { problem: worker.lastError.message } : {};
    return certificates.map((one) => (one.listener === "peer" && one.role === "leaf" ? { ...one, renewal } : one));
  }

  /**
   * Keeps the key, names and lifetime of `certificate`, and the caller must have proved that it holds that key.
   * @throws with the reason of a refusal, as for a node that has left, or was evicted or replaced.
   */
  async reissue(certificate: NodeCertificate): Promise<string> {
    const { membership, memberKeys, newNode, pki } = this.#deps;
    const member = membership.members().find(({ node }) => node === certificate.node);
    if (member === undefined) throw new Error(`${certificate.node} is not a member`);
    const { node, status, isSelf } = member;
    if (memberKeys.isRevoked(certificate)) {
      throw new KeyRevokedError(`${node} was replaced by a machine with a newer key`);
    }
    if (!isInCluster(status)) throw new Error(`${node} ${status === "left" ? "has left" : "was evicted"}`);
    // A node that has lost its data knows no revocations yet. It may need its own certificate to catch up.
    if (!newNode.isWaiting) await memberKeys.recordIfNew(certificate);
    else if (!isSelf) throw new Error("it has not caught up with the cluster yet");
    return await pki.reissue(node, certificate, sharedHostOf(this.#deps.config));
  }

  async #selfIssueIfDue(): Promise<void> {
    const { pki, clock, config } = this.#deps;
    await pki.issueOwnIfNeeded(config.node);
    const own = pki.ownCertificate();
    if (isDue(own, clock.wallMs())) await pki.install(await pki.reissue(config.node, own, undefined));
  }

  async #renewIfDue(signal: AbortSignal): Promise<void> {
    const { pki, clock, memberKeys, accounts, health } = this.#deps;
    // A replaced node with the CA's key could renew its own certificate, which would end its stored revocation.
    if (health?.revocation !== undefined) return;
    const own = pki.ownCertificate();
    // Recorded early, so that the others know the key's age even if this node later renews during a partition.
    if (accounts.auditLog.isWritable) await memberKeys.recordIfNew(own);
    if (isDue(own, clock.wallMs())) return await this.#renew(own, undefined, signal);
    const missingHost = this.#missingSharedHost(own);
    if (missingHost !== undefined) await this.#renew(own, missingHost, signal);
  }

  /** Only a certificate that clients see needs the shared name. */
  #missingSharedHost(own: NodeCertificate): string | undefined {
    const { config, pki } = this.#deps;
    const host = sharedHostOf(config);
    if (host === undefined || config.tls?.certFile !== config.peers?.tls?.certFile) return undefined;
    return pki.isValidForHost(own.pem, host) ? undefined : host;
  }

  async #renew(own: NodeCertificate, requiredHost: string | undefined, signal: AbortSignal): Promise<void> {
    const { pki, clock } = this.#deps;
    const problems: string[] = [];
    for (const issuer of this.issuers()) {
      try {
        const renewed = await (issuer.isSelf ? this.reissue(own) : requestRenewal(this.#deps, issuer, signal));
        if (requiredHost !== undefined && !pki.isValidForHost(renewed, requiredHost)) {
          throw new Error(`it does not add ${requiredHost}: give it the same advertise.shared and release`);
        }
        return await pki.install(renewed);
      } catch (cause) {
        signal.throwIfAborted();
        problems.push(`through ${issuer.node}: ${messageOf(cause)}`);
      }
    }
    if (problems.length === 0) problems.push("no member has the CA's key");
    if (clock.wallMs() > own.expiryMs) {
      problems.push(
        `it has expired, so run meridian members invite ${own.node} --replace and join again, which keeps the data`,
      );
    }
    throw new Error(problems.join("; "));
  }
}

function isDue(certificate: NodeCertificate, nowMs: number): boolean {
  const ageMs = nowMs - certificate.issuedMs;
  // A certificate that is not valid yet was signed while the issuer's clock was ahead.
  return ageMs >= lifetimeMsOf(certificate) / 3 || ageMs < -BACKDATE_MS;
}

function sharedHostOf({ advertise }: NodeConfig): string | undefined {
  return advertise.shared === undefined ? undefined : hostnameOf(new URL(advertise.shared));
}

export async function requestRenewal(
  { pki, timers, directory }: Pick<RenewalDeps, "pki" | "timers" | "directory">,
  { node, address }: ClusterMember,
  signal: AbortSignal,
): Promise<string> {
  const request = async (deadline: AbortSignal): Promise<string> =>
    await pki.requestRenewal(node, directory.peer(node)?.address ?? address, deadline);
  return await withTimeout(timers, REQUEST_TIMEOUT_MS, request, signal);
}
