/** Catches up on the cluster's accounts (phase `pending` to `ready`), then publishes local htpasswd and OIDC users. */

import type { ExpiringRobotJson } from "../../shared/api/cluster.ts";
import { ACCOUNTS, ADMIN, PROVIDERS, SIGNING_KEY_NAME, SIGNING_KEYS } from "../../shared/auth/account.ts";
import { DROPPED_NAMES, RETIRED_CREDENTIALS } from "../../shared/auth/removal.ts";
import { hashSecret } from "../../shared/auth/secret-hash.ts";
import { DOMAIN_NAME, DOMAINS, isDomainId, NO_DOMAIN } from "../../shared/auth/trust-domain.ts";
import { isInCluster } from "../../shared/cluster/member.ts";
import { needsPeerTls } from "../../shared/config/peer-tls.ts";
import type { NodeConfig } from "../../shared/config/sections.ts";
import { hasLiveVersion } from "../../shared/crdt/document.ts";
import { isLoopbackHost } from "../../shared/host-port.ts";
import { messageOf, RegistryError } from "../../shared/oci/errors.ts";
import type { NodeInfo, PeerService } from "../ports/peers.ts";
import type { Ports } from "../ports/ports.ts";
import type { AgeClock } from "../storage/expiry/age-clock.ts";
import type { Metadata } from "../storage/metadata/metadata.ts";
import type { RestoredNode } from "../storage/metadata/restored-node.ts";
import { AccountDirectory } from "./accounts/account-directory.ts";
import { AuditLog } from "./accounts/audit-log.ts";
import { EndedTokens } from "./accounts/ended-tokens.ts";
import { type AccountsPhase, type Enforcement, legacyDomainId } from "./accounts/enforcement.ts";
import { FailedLogins } from "./accounts/failed-logins.ts";
import { guardPeers, NEEDS_PEER_TLS } from "./accounts/guard-peers.ts";
import { IssuerKeys } from "./accounts/issuer-keys.ts";
import { KeyRenewal } from "./accounts/key-renewal.ts";
import { KnownTokens } from "./accounts/known-tokens.ts";
import { LoginReplication } from "./accounts/login-replication.ts";
import { PersonLogins } from "./accounts/person-logins.ts";
import { expiringRobots, measureRobotExpiry } from "./accounts/robot-expiry.ts";
import { SigningKeys } from "./accounts/signing-keys.ts";
import { Admission } from "./admission/admission.ts";
import { guardDomain } from "./admission/guard-domain.ts";
import { Inspector } from "./admission/inspector.ts";
import { JoinDomain } from "./admission/join-domain.ts";
import type { UntrustedNodes } from "./admission/untrusted-nodes.ts";
import type { HealthCheck } from "./health/health-checks.ts";
import type { WatchClock } from "./health/watch-clock.ts";
import type { Membership } from "./membership/membership.ts";
import { otherMembers } from "./membership/other-members.ts";
import type { PeerDirectory } from "./membership/peer-directory.ts";
import type { Paths } from "./paths/paths.ts";
import { FirstCatchUp } from "./replication/first-catch-up.ts";
import { pause } from "./runtime/deadline.ts";
import type { Workers } from "./runtime/worker.ts";
import type { KeyRing } from "./secrets/key-ring.ts";
import type { Secrets } from "./secrets/secrets.ts";

const PENDING_POLL_MS = 200;
const READY_WAIT_MS = 2_000;
const READY_POLL_MS = 1_000;
const LOGIN_EXPIRY_PERIOD_MS = 10 * 60_000;

export type AccountsDeps = Pick<Ports, "clock" | "timers" | "random" | "telemetry" | "peers" | "httpFetch"> & {
  readonly config: NodeConfig;
  readonly ownInfo: () => NodeInfo;
  readonly metadata: Metadata;
  readonly ageClock: AgeClock;
  readonly watchClock: Pick<WatchClock, "clusterTime">;
  readonly enforcement: Enforcement;
  readonly untrustedNodes: UntrustedNodes;
  readonly restored: RestoredNode;
  readonly directory: PeerDirectory;
  readonly paths: Pick<Paths, "reachable">;
  readonly membership: Membership;
  readonly workers: Workers;
  readonly keyRing: KeyRing;
  readonly secrets: Secrets;
  readonly isRescue: boolean;
};

export class Accounts {
  readonly directory: AccountDirectory;
  readonly auditLog: AuditLog;
  readonly signingKeys: SigningKeys;
  readonly keyRenewal: KeyRenewal;
  readonly knownTokens: KnownTokens;
  readonly issuerKeys: IssuerKeys;
  readonly failedLogins: FailedLogins;
  readonly admission: Admission;
  readonly personLogins: PersonLogins;
  readonly endedTokens: EndedTokens;
  readonly loginReplication: LoginReplication;
  /** Initial `admin` password hash. Stored only with the first signing key, so it never overwrites a later password. */
  initialAdminHash: string | undefined;
  readonly #inspector: Inspector;
  readonly #joinDomain: JoinDomain;
  readonly #deps: AccountsDeps;
  readonly #catchUp: FirstCatchUp;
  #failure: string | undefined;

  private constructor(
    deps: AccountsDeps,
    directory: AccountDirectory,
    issuerKeys: IssuerKeys,
    tokens: { readonly ended: EndedTokens; readonly known: KnownTokens },
  ) {
    this.endedTokens = tokens.ended;
    this.knownTokens = tokens.known;
    this.#deps = deps;
    this.issuerKeys = issuerKeys;
    this.directory = directory;
    this.auditLog = new AuditLog(deps);
    this.signingKeys = new SigningKeys({ ...deps, accounts: directory, auditLog: this.auditLog });
    this.keyRenewal = new KeyRenewal({ ...deps, accounts: directory, signingKeys: this.signingKeys });
    this.failedLogins = new FailedLogins({ ...deps, auditLog: this.auditLog });
    this.personLogins = new PersonLogins({ ...deps, directory, auditLog: this.auditLog });
    this.loginReplication = new LoginReplication({ ...deps, accounts: directory, auditLog: this.auditLog });
    // A peer whose accounts are still off has no phase, and may accept more anonymous pushes.
    this.#catchUp = new FirstCatchUp(deps, { phaseOf: ({ nodeInfo }) => nodeInfo.accounts });
    this.#inspector = new Inspector({ ...deps, accounts: directory });
    const parts = { ...deps, inspector: this.#inspector, auditLog: this.auditLog };
    this.#joinDomain = new JoinDomain(parts);
    this.admission = new Admission({ ...parts, joinDomain: this.#joinDomain });
    deps.enforcement.onDomainChanged(() => {
      this.#catchUp.reset();
      deps.directory.updateHandshake(deps.ownInfo());
      deps.directory.reconnect();
    });
    const { turnedOn } = deps.enforcement;
    if (turnedOn.aborted) this.#addWorker();
    else turnedOn.addEventListener("abort", () => this.#addWorker());
  }

  static async open(deps: AccountsDeps): Promise<Accounts> {
    const directory = await AccountDirectory.open(deps, deps.enforcement.keys);
    const tokens = {
      ended: await EndedTokens.open(deps),
      known: await KnownTokens.open({ ...deps, accounts: directory }),
    };
    return new Accounts(deps, directory, await IssuerKeys.open(deps), tokens);
  }

  get phase(): AccountsPhase {
    return this.#deps.enforcement.phase;
  }

  /** The ID of the trust domain. It keys the opaque labels of metrics, so clients must not learn it. */
  get domain(): string {
    return this.#deps.enforcement.domain;
  }

  /** Wraps the peer service so that it rejects peers through which accounts could be bypassed. */
  guard(service: PeerService): PeerService {
    const parts = { ...this.#deps, inspector: this.#inspector, admission: this.admission };
    return guardPeers(guardDomain(service, parts), this.#deps);
  }

  /** @throws {RegistryError} `UNSUPPORTED` (409) while accounts are off, `UNAVAILABLE` before the first catch-up. */
  expectReady(): void {
    if (this.phase === "ready") return;
    if (this.phase === "pending") {
      throw new RegistryError("UNAVAILABLE", undefined, { message: this.#pendingReason(), retryAfterSeconds: 1 });
    }
    const message = "accounts are off; set auth.adminPasswordFile in a node's configuration to turn them on";
    throw new RegistryError("UNSUPPORTED", undefined, { status: 409, message });
  }

  /** Like `expectReady`, but waits up to `READY_WAIT_MS` for the first catch-up, and briefly for a new signing key. */
  async awaitReady(): Promise<void> {
    for (let waitedMs = 0; this.phase === "pending" && waitedMs < READY_WAIT_MS; waitedMs += PENDING_POLL_MS) {
      await this.#deps.timers.sleep(PENDING_POLL_MS);
    }
    await this.keyRenewal.awaitKeys();
    this.expectReady();
  }

  /** Waiting for absent peers does not fail readiness: they may be started only after this node is ready. */
  checks(): readonly HealthCheck[] {
    const name = "accounts";
    if (this.phase === "off") return [];
    if (this.#lacksPeerTls()) return [{ name, isPassing: false, reason: NEEDS_PEER_TLS }];
    if (this.#deps.enforcement.storedPhase === "ready") return [{ name, isPassing: true }];
    const isTrafficOnly = this.#catchUp.awaitedAddresses().length > 0 && this.admission.waitingReason() === undefined;
    return [{ name, isPassing: false, isTrafficOnly, reason: this.#pendingReason() }];
  }

  expiringRobots(): readonly ExpiringRobotJson[] {
    const nowMs = this.#deps.clock.wallMs();
    return expiringRobots(this.directory.current, nowMs).map(({ name, expiresMs }) => ({
      name,
      expires: new Date(expiresMs).toISOString(),
      expired: expiresMs <= nowMs,
    }));
  }

  /** Invalidates every issued token. Returns the ID of the new key. */
  async rotateKey(actor: string): Promise<string> {
    this.expectReady();
    const { metadata } = this.#deps;
    const { result: keyId } = await metadata.transact(
      actor,
      async (transaction) => await this.signingKeys.rotate(transaction),
    );
    return keyId;
  }

  /** Whether this node refuses peers although it is meant to have some. A lone node on loopback is not, nor is an edge. */
  #lacksPeerTls(): boolean {
    const { config, membership } = this.#deps;
    if (!needsPeerTls(config) || config.follow !== undefined) return false;
    const hasMembers = membership.members().some(({ isSelf, status }) => !isSelf && isInCluster(status));
    return hasMembers || config.join.length > 0 || !isLoopbackHost(config.listen.peer.host);
  }

  #pendingReason(): string {
    if (this.#lacksPeerTls()) return NEEDS_PEER_TLS;
    const waiting = this.admission.waitingReason();
    if (waiting !== undefined) return `this node is not admitted: ${waiting}`;
    const awaited = this.#catchUp.awaitedAddresses();
    const { restored, directory, membership } = this.#deps;
    const reason =
      restored.waitingReason(otherMembers(directory, membership)) ??
      (awaited.length > 0
        ? `it waits for ${awaited.join(", ")}`
        : (this.#failure ?? "it has to catch up with a member"));
    const problem = this.admission.inspectionProblem();
    return `this node does not know the cluster's accounts yet: ${reason}${problem === undefined ? "" : ` (${problem})`}`;
  }

  #addWorker(): void {
    const { workers, timers, directory, untrustedNodes, ownInfo } = this.#deps;
    const pollMs = (): number => (this.phase === "ready" ? READY_POLL_MS : PENDING_POLL_MS);
    let isHandshakeUpdated = false;
    workers.add({
      name: "accounts",
      work: async (signal) => {
        // Yield, so this does not run inside the peer directory's or writer's callback that turned accounts on.
        await Promise.resolve();
        if (!isHandshakeUpdated) directory.updateHandshake(ownInfo());
        isHandshakeUpdated = true;
        await this.#step(signal).catch((cause: unknown) => {
          this.#failure = messageOf(cause);
          throw cause;
        });
        this.#failure = undefined;
        return "idle";
      },
      waitForWork: async (signal) => await untrustedNodes.changed.nextWithin(timers, pollMs(), signal),
      retryMs: pollMs,
      close: async () => await this.failedLogins.write(),
    });
    this.keyRenewal.addWorker();
    this.knownTokens.addWorker();
    this.issuerKeys.addWorker(this.directory);
    const canWrite = (): boolean => this.phase === "ready" && this.auditLog.isWritable;
    const eraseExpired = async (): Promise<boolean> =>
      (await this.personLogins.eraseExpired()) || (await this.endedTokens.eraseExpired());
    workers.add({
      name: "login-expiry",
      work: async () => (canWrite() && (await eraseExpired()) ? "busy" : "idle"),
      waitForWork: async (signal) => await pause(timers, canWrite() ? LOGIN_EXPIRY_PERIOD_MS : READY_POLL_MS, signal),
    });
  }

  async #step(signal: AbortSignal): Promise<void> {
    const { config, enforcement, clock, telemetry } = this.#deps;
    measureRobotExpiry(this.directory.current, clock.wallMs(), telemetry);
    await enforcement.store();
    if (enforcement.storedPhase === "pending" && config.forceSolo && !enforcement.hasLeftDomain) {
      await this.#becomeReady(isDomainId(enforcement.domain) ? enforcement.domain : this.#deriveDomainId([]));
    }
    await this.#joinDomain.step(signal);
    this.admission.log();
    const domain = enforcement.storedPhase === "pending" ? await this.#caughtUpDomain(signal) : undefined;
    if (domain !== undefined) await this.#becomeReady(domain);
    if (this.phase !== "ready") return;
    await this.signingKeys.rotateIfExposed();
    await this.#publishProviders();
    if (this.auditLog.isWritable) await this.personLogins.recordAdmissions();
    await this.failedLogins.writeIfDue();
    const { overflow } = this.directory;
    if (overflow !== undefined) throw new Error(`${overflow}, so additions hold only at this node`);
  }

  /** Returns the trust domain that this node has caught up with; `undefined` if it cannot become ready yet. */
  async #caughtUpDomain(signal: AbortSignal): Promise<string | undefined> {
    const { enforcement, metadata, untrustedNodes } = this.#deps;
    const sources = await this.#catchUp.pollSources(signal);
    if (sources === undefined) return undefined;
    const { domain } = enforcement;
    const ready = sources.find(({ accounts }) => accounts === "ready");
    if (ready === undefined) {
      return domain === NO_DOMAIN && untrustedNodes.all().length === 0 ? this.#deriveDomainId(sources) : undefined;
    }
    if (isDomainId(domain)) return domain;
    return ready.domain === undefined ? await legacyDomainId(metadata) : undefined;
  }

  /** Derives a trust domain ID from the nonces, so nodes that turn accounts on together get the same one. */
  #deriveDomainId(others: readonly NodeInfo[]): string {
    const nonces = new Set([this.#deps.ownInfo(), ...others].map(({ nonce }) => nonce));
    return hashSecret([...nonces].toSorted().join());
  }

  async #becomeReady(domain: string): Promise<void> {
    const { metadata, enforcement, telemetry } = this.#deps;
    const { node } = metadata.self;
    await enforcement.store("ready", domain, async (transaction) => {
      if (!hasLiveVersion(await transaction.document(DOMAINS, DOMAIN_NAME))) {
        await transaction.putDocument(DOMAINS, DOMAIN_NAME, { id: domain });
      }
      if (hasLiveVersion(await transaction.document(SIGNING_KEYS, SIGNING_KEY_NAME))) return;
      await this.signingKeys.createFirst(transaction);
      const hash = this.initialAdminHash;
      if (hash !== undefined) await transaction.putDocument(ACCOUNTS, ADMIN, { kind: "user", hash });
    });
    telemetry.log("info", "this node enforces the cluster's accounts");
    await this.auditLog.record(node, { action: "member.join", subject: node });
  }

  async #publishProviders(): Promise<void> {
    const { metadata } = this.#deps;
    const { node } = metadata.self;
    await this.auditLog.retry();
    const providers = this.directory.unpublishedProviders();
    if (providers === undefined) return;
    await metadata.transact(node, async (transaction) => {
      const token = providers.jobsToken === undefined ? "" : ", the Jobs' token";
      const detail = `htpasswd users: ${providers.htpasswd.length}, OIDC rules: ${providers.oidc.length}${token}`;
      const dropped = this.directory.credentialsDroppedBy(providers);
      for (const id of dropped) await transaction.putDocument(RETIRED_CREDENTIALS, id, {});
      for (const name of this.directory.droppedNames()) await transaction.putDocument(DROPPED_NAMES, name, {});
      await transaction.putDocument(PROVIDERS, node, providers);
      // No audit entry is needed if only the password file's record has changed.
      if (dropped.length + providers.htpasswd.length + providers.oidc.length === 0 && token === "") return;
      await this.auditLog.append(transaction, { action: "providers.change", subject: node, detail });
    });
  }
}
