/**
 * Issues and redeems the tokens with which new nodes obtain their certificates. Only the node that issued a token
 * redeems it, so a mutex is enough to make it single-use.
 *
 * If two issuers redeem tokens for one name concurrently, the later machine replaces the earlier.
 */

import type {
  InvitationJson,
  InviteJson,
  JoinCheckedJson,
  JoinCheckJson,
  RedeemedJson,
  RedeemJson,
} from "../../../shared/api/invitations.ts";
import { INVITATIONS, type Invitation } from "../../../shared/auth/enrollment.ts";
import { honouredKeyIds } from "../../../shared/auth/known-tokens.ts";
import { hashSecret } from "../../../shared/auth/secret-hash.ts";
import { isNodeId, isRegion, type NodeId } from "../../../shared/cluster/identity.ts";
import { findInbound, seedOf } from "../../../shared/cluster/inbound.ts";
import {
  formatToken,
  type InvitationToken,
  isCertifiableHost,
  type PeerMode,
  parseToken,
} from "../../../shared/cluster/invitation-token.ts";
import { isInCluster } from "../../../shared/cluster/member.ts";
import { keyFingerprintOf, lifetimeMsOf } from "../../../shared/cluster/node-certificate.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { refusesInvitations } from "../../../shared/config/sections/tls.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { accountOfActor } from "../../../shared/crdt/token-subjects.ts";
import { isFutureDated } from "../../../shared/future-dated.ts";
import { hostnameOf } from "../../../shared/host-port.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { MemberKeys } from "../../cluster/certificates/member-keys.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import { awaitReplication, type SyncBarrierDeps } from "../../cluster/replication/sync-barrier.ts";
import type { Secrets } from "../../cluster/secrets/secrets.ts";
import type { NodeInfo } from "../../ports/peers.ts";
import type { CertificateRequest, Pki } from "../../ports/pki.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

const LIFETIME_MS_DEFAULT = 3_600_000;
const WEEK_MS = 7 * 86_400_000;
const SECRET_BYTES = 24;
const INVITE_AGAIN = "get a new token with meridian members invite";

type InvitationsDeps = SyncBarrierDeps &
  Pick<Ports, "clock" | "random"> & {
    readonly config: NodeConfig;
    readonly ownInfo: () => NodeInfo;
    readonly pki: Pki;
    readonly metadata: Metadata;
    readonly membership: Membership;
    readonly secrets: Pick<Secrets, "recordStolen">;
    readonly memberKeys: MemberKeys;
    readonly accounts: Accounts;
  };

/** A token that this node has issued, with its document and the document's name. */
type IssuedToken = InvitationToken & { readonly id: string; readonly invitation: Invitation };

export class Invitations {
  readonly #deps: InvitationsDeps;
  readonly #redeeming = new Mutex();

  constructor(deps: InvitationsDeps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} `UNSUPPORTED`, with status 400 for bad input and 409 for a conflict. */
  async invite(request: InviteJson, actor: string): Promise<InvitationJson> {
    const { config, ownInfo, pki, metadata, membership, memberKeys, accounts, clock, random } = this.#deps;
    const { node, region, expiresInMs = LIFETIME_MS_DEFAULT, withCaKey = false, replace = false } = request;
    const keepKey = request.keepKey === true;
    const host = request.host.toLowerCase();
    const url = ownInfo().advertise.registry;
    if (!isNodeId(node) || !isRegion(region)) {
      throw refusal(400, "the name of the node or region is invalid", "use lower-case letters, digits and hyphens");
    }
    if (!isCertifiableHost(host)) {
      throw refusal(400, "the host is invalid", "give one DNS name or IP address, without a port");
    }
    if (expiresInMs > WEEK_MS) throw refusal(400, "an invitation lasts at most 7d", "shorten --expires");
    if (config.tls === undefined || !url.startsWith("https:")) {
      throw refusal(
        409,
        `${config.node} does not serve HTTPS itself`,
        "give it tls, and an https:// advertise.registry",
      );
    }
    const isTaken = this.#isMember(node) || memberKeys.newestMs(node) > 0;
    if (isTaken && !replace) throw refusal(409, `${node} is the name of a member`, "choose another, or add --replace");
    if (!isTaken && replace) throw refusal(409, `there is no member ${node} to replace`, "meridian members lists them");
    if (request.peerMode === "dialOut") this.#expectNoOtherDialsOut(node, region);

    const secret = Buffer.from(random.bytes(SECRET_BYTES)).toString("base64url");
    const token = formatToken({
      issuer: config.node,
      url,
      caFingerprint: pki.caFingerprint(),
      secret,
      node,
      region,
      host,
      peerMode: request.peerMode ?? this.#peerModeOf(region),
    });
    const nowMs = clock.wallMs();
    const times = { createdMs: Math.max(nowMs, memberKeys.newestMs(node)), expiresMs: nowMs + expiresInMs };
    const authorization = {
      author: accountOfActor(actor),
      signingKeyId: accounts.directory.current.keyRecords[0]?.id ?? "",
    };
    const invitation = {
      ...times,
      ...authorization,
      withCaKey,
      replace,
      keepKey,
      readmits: membership.isEvicted(node),
    };
    const earlier = await Array.fromAsync(metadata.reader.documents(INVITATIONS));
    await metadata.transact(actor, async (transaction) => {
      // Expired invitations stay for a week, so that a late joiner gets the right reason.
      for (const { name, value } of earlier) {
        if (value !== undefined && value.expiresMs + WEEK_MS < nowMs) {
          await transaction.deleteDocument(INVITATIONS, name);
        }
      }
      await transaction.putDocument(INVITATIONS, hashSecret(token), invitation);
      const detail = auditDetail({ region, host, invitation });
      await accounts.auditLog.append(transaction, { action: "member.invite", subject: node, detail });
    });
    return { token, expires: new Date(times.expiresMs).toISOString() };
  }

  /** Changes nothing. @throws {RegistryError} `DENIED` if `redeem` would. */
  async check({ token, csr, peerPort, nonce }: JoinCheckJson): Promise<JoinCheckedJson> {
    const { config, pki, clock } = this.#deps;
    const issued = await this.#find(token);
    const request = csr === undefined ? undefined : await this.#authorizeCsr(csr, issued);
    this.#expectRedeemable(issued, request && keyFingerprintOf(request.publicKey));
    // The nodes of one region connect to each other's peer port in every mode.
    const isDialled = issued.peerMode === undefined || issued.region === config.region;
    const dialProblem = isDialled ? await pki.dialBack({ host: issued.host, port: peerPort }, nonce) : undefined;
    const checked = {
      time: new Date(clock.wallMs()).toISOString(),
      replace: issued.invitation.replace,
      ...this.#shared(),
    };
    return dialProblem === undefined ? checked : { ...checked, dialProblem };
  }

  /**
   * Signs the joiner's request, so its private key never leaves its machine. The certificate covers the node's name,
   * its host and this node's `advertise.shared`, and has the lifetime of this node's own. The call may be repeated
   * with the same key until the token expires.
   * @throws {RegistryError} `DENIED`
   */
  async redeem({ token, csr }: RedeemJson, signal: AbortSignal): Promise<RedeemedJson> {
    const { config, pki, membership } = this.#deps;
    return await this.#redeeming.run(async () => {
      const issued = await this.#find(token);
      const request = await this.#authorizeCsr(csr, issued);
      const keyFingerprint = keyFingerprintOf(request.publicKey);
      this.#expectRedeemable(issued, keyFingerprint);
      const { caKey, ...signed } = await pki
        .sign(request, lifetimeMsOf(pki.ownCertificate()))
        .catch((cause: unknown) => {
          throw refusal(409, `${config.node} cannot sign: ${messageOf(cause)}`, "check its peers.tls.caKeyFile");
        });
      await this.#markUsed(issued, keyFingerprint, signal);
      const others = membership.members().filter(({ node, status }) => node !== issued.node && isInCluster(status));
      const redeemed = {
        ...signed,
        ...this.#shared(),
        cluster: config.cluster,
        join: others.map(({ address }) => address),
        seeds: [...new Set(others.map((member) => seedOf(member, issued.region)))],
      };
      return issued.invitation.withCaKey ? { ...redeemed, caKey } : redeemed;
    });
  }

  /** Revokes the key of a machine that has redeemed a token but never connected. Returns false for any other name. */
  async revokeIfUnconnected(node: NodeId, actor: string, signal: AbortSignal): Promise<boolean> {
    const { metadata, memberKeys, accounts, clock } = this.#deps;
    if (this.#isMember(node) || memberKeys.newestMs(node) === 0) return false;
    const issuedMs = Math.max(clock.wallMs(), memberKeys.newestMs(node) + 1);
    await metadata.transact(actor, async (transaction) => {
      // A newer record that matches no key revokes all earlier ones.
      await memberKeys.put(transaction, { node, keyFingerprint: "none", issuedMs });
      await accounts.auditLog.append(transaction, { action: "member.evict", subject: node });
    });
    await awaitReplication(this.#deps, signal);
    return true;
  }

  async #markUsed(issued: IssuedToken, keyFingerprint: string, signal: AbortSignal): Promise<void> {
    const { metadata, memberKeys, membership, accounts, clock } = this.#deps;
    const { id, node, invitation } = issued;
    let used = { ...invitation, usedBy: keyFingerprint };
    if (invitation.usedBy === undefined) {
      const issuedMs = Math.max(clock.wallMs(), invitation.createdMs + 1);
      await metadata.transact(node, async (transaction) => {
        await transaction.putDocument(INVITATIONS, id, used);
        await memberKeys.put(transaction, { node, keyFingerprint, issuedMs });
        await accounts.auditLog.append(transaction, {
          action: "member.redeem",
          subject: node,
          detail: auditDetail(issued),
        });
      });
    }
    // The members must revoke the old key before they get a new signing key, or readmit its name.
    await awaitReplication(this.#deps, signal);
    if (invitation.replace && invitation.keepKey !== true) {
      await metadata.transact(node, async (transaction) => {
        // A rotation during the wait has withdrawn the token, and this one must not revive it.
        this.#expectCurrentKey(invitation);
        const signingKeyId = await accounts.signingKeys.rotate(transaction, memberKeys.recordsOf(node));
        await this.#deps.secrets.recordStolen(transaction, { evictions: {}, memberKeys: memberKeys.recordsOf(node) });
        // Bound to the new key, the token stays repeatable while all others end.
        used = { ...used, signingKeyId, keepKey: true };
        await transaction.putDocument(INVITATIONS, id, used);
      });
      await awaitReplication(this.#deps, signal);
    }
    if (!invitation.readmits) return;
    await membership.setEvicted(node, false);
    await metadata.transact(node, async (transaction) => {
      await transaction.putDocument(INVITATIONS, id, { ...used, readmits: false });
    });
  }

  async #find(text: string): Promise<IssuedToken> {
    const { config, metadata, accounts, clock } = this.#deps;
    let token: InvitationToken;
    try {
      token = parseToken(text);
    } catch (cause) {
      throw refusal(403, messageOf(cause), "copy the whole line that meridian members invite printed");
    }
    const id = hashSecret(text);
    const { value: invitation, versions } = await metadata.reader.document(INVITATIONS, id);
    if (invitation === undefined) throw refusal(403, "this cluster does not know the token", INVITE_AGAIN);
    if (token.issuer !== config.node) {
      throw refusal(403, `only ${token.issuer} redeems this token`, "its advertise.registry must lead to it alone");
    }
    if (refusesInvitations(config.peers?.tls)) {
      throw refusal(403, `${config.node} no longer issues invitations`, INVITE_AGAIN);
    }
    if (clock.wallMs() >= invitation.expiresMs) {
      throw refusal(403, `the token expired at ${new Date(invitation.expiresMs).toISOString()}`, INVITE_AGAIN);
    }
    if (versions.some(({ hlc }) => isFutureDated(wallMsOf(hlc), clock.wallMs()))) {
      throw refusal(403, `the clock of ${config.node} was set back since it issued the token`, INVITE_AGAIN);
    }
    const { rights: permissions } = accounts.directory.current;
    if (!permissions.isClusterAdmin(invitation.author)) {
      throw refusal(403, "the token's author is no longer an administrator", INVITE_AGAIN);
    }
    this.#expectCurrentKey(invitation);
    return { ...token, id, invitation };
  }

  /** A further node, or a replacement, is reached in the same way as its region. */
  #peerModeOf(region: string): PeerMode | undefined {
    const members = this.#deps.membership.members().filter((member) => member.region === region);
    const modes = members.filter(({ status }) => isInCluster(status)).map(({ features }) => findInbound(features));
    if (modes.includes("dial-out")) return "dialOut";
    return modes.includes("tunnel") ? "tunnel" : undefined;
  }

  #expectNoOtherDialsOut(node: NodeId, region: string): void {
    const others = this.#deps.membership.members().filter((member) => member.node !== node && member.region !== region);
    const other = others.find(({ status, features }) => isInCluster(status) && findInbound(features) === "dial-out");
    if (other === undefined) return;
    const message = `the region ${other.region} dials out already, and two such regions could not reach each other`;
    throw refusal(409, message, "use --tunnel, or make the site an edge");
  }

  #expectCurrentKey({ signingKeyId }: Invitation): void {
    if (honouredKeyIds(this.#deps.accounts.directory.current.keyRecords).includes(signingKeyId)) return;
    throw refusal(
      403,
      "the token was withdrawn by an eviction, a replacement or meridian access rotate-key",
      INVITE_AGAIN,
    );
  }

  /** Returns the CSR's key with the invitation's names. */
  async #authorizeCsr(csr: string, { node, host }: IssuedToken): Promise<CertificateRequest> {
    const { shared } = this.#shared();
    const hosts = [node, host, ...(shared === undefined ? [] : [hostnameOf(new URL(shared))])];
    const request = await this.#deps.pki.verifyCsr(csr).catch((cause: unknown) => {
      throw refusal(403, `the signing request is invalid: ${messageOf(cause)}`, "use meridian join");
    });
    if (request.node === node && request.hosts.every((name) => hosts.includes(name))) return { ...request, hosts };
    throw refusal(403, `the token is only for the names ${hosts.join(", ")}`, "request no others");
  }

  #expectRedeemable({ node, invitation }: IssuedToken, keyFingerprint: string | undefined): void {
    const { config, memberKeys, membership } = this.#deps;
    const { usedBy, createdMs, replace, readmits } = invitation;
    if (usedBy !== undefined && usedBy !== keyFingerprint) {
      throw refusal(403, "the token was already used", INVITE_AGAIN);
    }
    const isSuperseded =
      usedBy === undefined
        ? memberKeys.newestMs(node) > createdMs || (!replace && this.#isMember(node))
        : memberKeys.isRevoked({ node, keyFingerprint: usedBy, issuedMs: createdMs });
    const hint = `${INVITE_AGAIN} --replace`;
    if (isSuperseded) throw refusal(403, `another machine has joined as ${node} since the invitation`, hint);
    if (membership.isEvicted(node) && !readmits) {
      throw refusal(403, `${node} has left or was evicted after the invitation`, hint);
    }
    if (membership.isEvicted(config.node)) throw refusal(403, `the issuer ${config.node} was evicted`, INVITE_AGAIN);
  }

  #isMember(name: NodeId): boolean {
    return this.#deps.membership.members().some(({ node }) => node === name);
  }

  #shared(): { readonly shared?: string } {
    const { shared } = this.#deps.config.advertise;
    return shared === undefined ? {} : { shared };
  }
}

function auditDetail({ region, host, invitation }: Pick<IssuedToken, "region" | "host" | "invitation">): string {
  const { replace, withCaKey } = invitation;
  return `in ${region} at ${host}${replace ? ", as a replacement" : ""}${withCaKey ? ", with the CA's key" : ""}`;
}

function refusal(status: 400 | 403 | 409, message: string, hint: string): RegistryError {
  return new RegistryError(status === 403 ? "DENIED" : "UNSUPPORTED", { hint }, { status, message });
}
