/** Brings a node from `pending` to `ready`, then keeps its htpasswd users and OIDC rules published. Idle while accounts are off. */

import { PROVIDERS, SIGNING_KEY_NAME, SIGNING_KEYS, type SigningKey } from "../../../shared/auth/account.ts";
import { RETIRED_CREDENTIALS } from "../../../shared/auth/removal.ts";
import type { NodeConfig } from "../../../shared/config/sections.ts";
import { hasLiveVersion } from "../../../shared/crdt/document.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { NodeInfo } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Random } from "../../ports/random.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { HealthCheck } from "../health/health-checks.ts";
import type { Membership } from "../membership/membership.ts";
import { isReachable, type PeerDirectory } from "../membership/peer-directory.ts";
import { Tasks } from "../runtime/tasks.ts";
import { AccountDirectory } from "./account-directory.ts";
import { AuditLog } from "./audit-log.ts";
import type { AccountsPhase, Enforcement } from "./enforcement.ts";
import { FirstCatchUp } from "./first-catch-up.ts";
import { isPeerListenerOpen, NEEDS_PEER_TLS } from "./guard-peers.ts";

const PENDING_POLL_MS = 200;
const READY_WAIT_MS = 2_000;
const READY_POLL_MS = 1_000;

export type AccountsDeps = Pick<Ports, "clock" | "timers" | "random" | "telemetry"> & {
  readonly config: NodeConfig;
  readonly self: () => NodeInfo;
  readonly metadata: Metadata;
  readonly enforcement: Enforcement;
  readonly directory: PeerDirectory;
  readonly membership: Membership;
};

export class Accounts {
  readonly directory: AccountDirectory;
  readonly auditLog: AuditLog;
  readonly #deps: AccountsDeps;
  readonly #catchUp: FirstCatchUp;
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();
  #problem: string | undefined;

  private constructor(deps: AccountsDeps, directory: AccountDirectory) {
    this.#deps = deps;
    this.directory = directory;
    this.auditLog = new AuditLog(deps);
    this.#catchUp = new FirstCatchUp(deps);
    deps.directory.onChanged((peers) => {
      if (peers.some((peer) => isReachable(peer) && peer.nodeInfo.accounts !== undefined)) deps.enforcement.turnOn();
    });
  }

  static async open(deps: AccountsDeps): Promise<Accounts> {
    return new Accounts(deps, await AccountDirectory.open({ ...deps, auth: deps.config.auth }, deps.enforcement.keys));
  }

  get phase(): AccountsPhase {
    return this.#deps.enforcement.phase;
  }

  start(): void {
    const { turnedOn } = this.#deps.enforcement;
    const begin = (): void => this.#tasks.begin(async () => await this.#run(this.#stopping.signal));
    if (turnedOn.aborted) begin();
    else turnedOn.addEventListener("abort", begin);
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error("the node is shutting down"));
    await this.#tasks.ended();
  }

  /** @throws {RegistryError} `UNSUPPORTED` (409) while accounts are off, `UNAVAILABLE` before the first catch-up. */
  expectReady(): void {
    if (this.phase === "ready") return;
    if (this.phase === "pending") {
      throw new RegistryError("UNAVAILABLE", undefined, { message: this.#whyPending(), retryAfterSeconds: 1 });
    }
    const message = "accounts are off; set auth.adminPasswordFile in a node's configuration to turn them on";
    throw new RegistryError("UNSUPPORTED", undefined, { status: 409, message });
  }

  /** Like `expectReady`, but gives a node that has just started a moment. */
  async awaitReady(): Promise<void> {
    for (let waitedMs = 0; this.phase === "pending" && waitedMs < READY_WAIT_MS; waitedMs += PENDING_POLL_MS) {
      await this.#deps.timers.sleep(PENDING_POLL_MS);
    }
    this.expectReady();
  }

  /** A node that waits for absent peers is ready, because they may be started only when it is. */
  checks(): readonly HealthCheck[] {
    const name = "accounts";
    if (this.phase === "off") return [];
    if (isPeerListenerOpen(this.#deps.config)) return [{ name, isPassing: false, reason: NEEDS_PEER_TLS }];
    if (this.phase === "ready") return [{ name, isPassing: true }];
    return [{ name, isPassing: false, isTrafficOnly: this.#catchUp.awaited().length > 0, reason: this.#whyPending() }];
  }

  /** Ends every issued token. Returns the ID of the new key. */
  async rotateKey(actor: string): Promise<string> {
    this.expectReady();
    const key = newSigningKey(this.#deps.random);
    await this.#deps.metadata.transact(actor, async (transaction) => {
      await transaction.putDocument(SIGNING_KEYS, SIGNING_KEY_NAME, key);
      await this.auditLog.append(transaction, { action: "key.rotate", subject: key.id });
    });
    return key.id;
  }

  #whyPending(): string {
    const awaited = this.#catchUp.awaited();
    const reason = awaited.length > 0 ? `it waits for ${awaited.join(", ")}` : (this.#problem ?? "it is catching up");
    return `this node does not know the cluster's accounts yet: ${reason}`;
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { timers, telemetry, directory, self } = this.#deps;
    // Not within the directory's or the writer's callback that turned accounts on.
    await Promise.resolve();
    directory.introduce(self());
    while (!signal.aborted) {
      try {
        await (this.phase === "ready" ? this.#publish() : this.#prepare(signal));
        this.#problem = undefined;
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
        const problem = messageOf(cause);
        if (problem !== this.#problem) telemetry.log("warn", "cannot store account settings yet", { problem });
        this.#problem = problem;
      }
      await timers.sleep(this.phase === "ready" ? READY_POLL_MS : PENDING_POLL_MS, signal).catch(() => undefined);
    }
  }

  async #prepare(signal: AbortSignal): Promise<void> {
    const { config, metadata, enforcement, random, telemetry } = this.#deps;
    const { node } = metadata.self;
    await enforcement.store("pending");
    if (!config.forceSolo && !(await this.#catchUp.isDone(signal))) return;

    await metadata.transact(node, async (transaction) => {
      if (hasLiveVersion(await transaction.document(SIGNING_KEYS, SIGNING_KEY_NAME))) return;
      await transaction.putDocument(SIGNING_KEYS, SIGNING_KEY_NAME, newSigningKey(random));
    });
    await enforcement.store("ready");
    telemetry.log("info", "this node enforces the cluster's accounts");
    await this.auditLog.record(node, { action: "member.join", subject: node });
    await this.#publish();
  }

  async #publish(): Promise<void> {
    const { metadata } = this.#deps;
    const { node } = metadata.self;
    await this.auditLog.retry();
    const providers = this.directory.unpublished();
    if (providers === undefined) return;
    await metadata.transact(node, async (transaction) => {
      const detail = `htpasswd users: ${providers.htpasswd.length}, OIDC rules: ${providers.oidc.length}`;
      const dropped = this.directory.droppedBy(providers);
      for (const id of dropped) await transaction.putDocument(RETIRED_CREDENTIALS, id, {});
      await transaction.putDocument(PROVIDERS, node, providers);
      // Then only the record of the password file has changed.
      if (dropped.length + providers.htpasswd.length + providers.oidc.length === 0) return;
      await this.auditLog.append(transaction, { action: "providers.change", subject: node, detail });
    });
  }
}

function newSigningKey(random: Random): SigningKey {
  const draw = (bytes: number): string => Buffer.from(random.bytes(bytes)).toString("base64url");
  return { id: draw(9), secret: draw(32) };
}
