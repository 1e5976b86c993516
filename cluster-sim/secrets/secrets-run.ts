/**
 * One run of the scenario `secrets`. Secrets are set and signing keys replaced while nodes are cut off, crash in the
 * middle of a command, lose their disks, are restored, leave, are evicted and return. After each healing, every member
 * must read every secret and accept the others' tokens, and no former member may have had the signing key. At the end
 * the whole cluster is lost, and restored from one backup.
 */

import type { Node } from "../../nodes/node.ts";
import { ADMIN } from "../../shared/auth/account.ts";
import { invariant, unreachable } from "../../shared/invariant.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { type HostImage, type NodeHost, reportOf } from "../host/node-host.ts";
import { restoredFrom } from "../host/restored-image.ts";
import type { SecretStep } from "../model/secret-steps.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import { StepRun } from "../steps/step-run.ts";
import type { Story } from "../stories/story.ts";
import { KeyLedger, valueSetBy } from "./key-ledger.ts";

const LIVENESS_MS_MAX = 120_000;
const SLICE_MS = 250;
/** Time for a replacement of the signing key that is due, and for an alert to appear. */
const SETTLE_MS = 7_000;
/** A leave that cannot reach the others would go on for a minute. */
const LEAVE_MS_MAX = 12_000;
const AUTH = { adminPasswordFile: "password" };
/** No file is read. With `peers.tls`, nodes enforce evictions. */
const PEERS = { tls: { caFile: "ca", certFile: "cert", keyFile: "key", renew: false } };
const { signal: NEVER } = new AbortController();

export class SecretsRun {
  readonly #run: StepRun;
  readonly #hosts: readonly NodeHost[];
  readonly #ledger: KeyLedger;
  readonly #backups = new Map<NodeHost, HostImage>();
  readonly #evicted = new Set<NodeHost>();
  /** The nodes that have evicted another since the last check. They stay, or the eviction could be lost in part. */
  readonly #evictors = new Set<NodeHost>();
  #sets = 0;

  constructor(story: Story, telling: Telling) {
    this.#run = new StepRun(story, telling);
    this.#hosts = this.#run.createCluster();
    this.#ledger = new KeyLedger(this.#run, this.#hosts);
  }

  mistake(what: string, cause: unknown): void {
    this.#run.mistake(what, cause);
  }

  async play(): Promise<RunOutcome> {
    return await this.#run.outcomeOf(this.#phases());
  }

  async #phases(): Promise<void> {
    const { world, settings } = this.#run.deps;
    for (const host of this.#hosts) host.configure({ peers: PEERS, auth: AUTH });
    await Promise.all(this.#hosts.map(async (host) => await host.start()));
    await this.#check();
    let lastMs = 0;
    for (const step of settings.secretSteps ?? []) {
      if (!this.#run.isClean()) return;
      await world.delay(step.atMs - lastMs);
      lastMs = step.atMs;
      await (step.kind === "check" ? this.#check() : this.#performAndCrash(step));
    }
    await this.#check();
    if (this.#run.isClean()) await this.#loseEverything();
    await Promise.all(this.#hosts.map(async (host) => await host.stop()));
  }

  async #performAndCrash(step: SecretStep): Promise<void> {
    const [host, other] = [step.node, step.other].map((name) => this.#hosts.find((one) => one.name === name));
    if (host === undefined || other === undefined || !this.#isPossible(step, host, other)) return;
    this.#run.deps.note(host.name, JSON.stringify(step));
    const performing = this.#run.attempt(step.kind, async () => await this.#perform(step, host, other));
    if (step.crashAfterMs !== undefined && ["set", "remove", "rotate-key", "leave"].includes(step.kind)) {
      await this.#run.deps.world.delay(step.crashAfterMs);
      host.kill("power");
      await host.start();
    }
    await performing;
  }

  #isPossible({ kind }: SecretStep, host: NodeHost, other: NodeHost): boolean {
    const isReady = ({ node }: NodeHost): boolean => node?.operations.accounts.phase === "ready";
    const mayCommand = isReady(other) && this.#members().includes(other);
    if (kind === "admit") return mayCommand && !this.#members().includes(host);
    if (["isolate", "cut", "heal", "crash"].includes(kind)) return true;
    if (kind === "set" || kind === "remove" || kind === "rotate-key") return isReady(host);
    if (!this.#members().includes(host)) return false;
    if (kind === "backup") return isReady(host);
    if (this.#evictors.has(host)) return false;
    return kind === "wipe" || (kind === "restore" ? this.#backups.has(host) : mayCommand && isReady(host));
  }

  async #perform({ kind, name }: SecretStep, host: NodeHost, other: NodeHost): Promise<unknown> {
    const { network } = this.#run.deps;
    switch (kind) {
      case "set":
        return await host.ask(async (node) => await this.#set(node, name));
      case "remove":
        return await host.ask(async ({ operations }) => await operations.manageSecrets.remove(ADMIN, name));
      case "rotate-key":
        return await host.ask(async ({ operations }) => await operations.accounts.rotateKey(ADMIN));
      case "backup":
        return this.#backups.set(host, await this.#backUp(host));
      case "isolate":
      case "cut":
        for (const peer of kind === "cut" ? [other] : this.#hosts) if (peer !== host) network.cut(host.name, peer.name);
        return undefined;
      case "heal":
      case "check":
        return this.#run.heal(host);
      case "crash":
        host.kill("power");
        return await host.start();
      case "wipe":
      case "restore":
        return await this.#replaceDisk(host, kind === "wipe" ? undefined : this.#backups.get(host));
      case "leave":
        return await this.#leave(host, other);
      case "evict":
        return await this.#evict(host, other);
      case "admit":
        return await this.#admit(host, other);
      default:
        return unreachable(kind);
    }
  }

  async #set({ operations }: Node, name: string): Promise<readonly string[]> {
    this.#sets += 1;
    const actor = `admin-${this.#sets}`;
    return await operations.manageSecrets.set({ actor, name, value: valueSetBy(actor) }, NEVER);
  }

  async #backUp(host: NodeHost): Promise<HostImage> {
    const backup = await restoredFrom(host.image());
    this.#ledger.checkBackup(backup);
    return backup;
  }

  /** Without `auth`, the node takes the cluster's accounts, and never makes its own. */
  async #replaceDisk(host: NodeHost, backup: HostImage | undefined): Promise<void> {
    host.kill("power");
    this.#ledger.excuseKeysOf(host, this.#members());
    host.putBack(backup);
    host.configure({ auth: undefined });
    await host.start();
  }

  async #leave(host: NodeHost, at: NodeHost): Promise<void> {
    const { world } = this.#run.deps;
    const patience = new AbortController();
    const leave = { node: host.name, actor: ADMIN, isForced: true };
    const leaving = at.ask(async ({ operations }) => await operations.changeMember.leave(leave, patience.signal));
    await Promise.race([Promise.allSettled([leaving]), world.delay(LEAVE_MS_MAX)]);
    patience.abort(new RegistryError("UNAVAILABLE", undefined, { message: "the operator has given up" }));
    // The node may still be finishing a leave whose caller is gone.
    await Promise.allSettled([leaving, world.delay(2_000)]);
    await leaving;
  }

  async #evict(host: NodeHost, at: NodeHost): Promise<void> {
    const eviction = { node: host.name, actor: ADMIN, keepKey: false };
    const evict = async () => await at.ask(async ({ operations }) => await operations.evictMember.run(eviction, NEVER));
    let removal = await evict();
    this.#evicted.add(host);
    this.#evictors.add(at);
    if (removal.rotationProblem === undefined) return;
    // As the command tells the operator to.
    for (const one of this.#hosts) this.#run.heal(one);
    await this.#until(async () => {
      removal = await evict();
      return removal.rotationProblem;
    });
  }

  /** Heals first, because an admission that overtakes the eviction or the leave would change nothing. */
  async #admit(host: NodeHost, at: NodeHost): Promise<void> {
    await this.#check();
    await at.ask(async ({ operations }) => await operations.changeMember.run(host.name, "admit", NEVER, ADMIN));
    this.#evicted.delete(host);
    await this.#check();
  }

  #members(): readonly NodeHost[] {
    return this.#hosts.filter((host) => !this.#evicted.has(host) && !hasLeft(host));
  }

  async #check(): Promise<void> {
    const { world, note } = this.#run.deps;
    note("run", "everything is healed");
    for (const host of this.#hosts) this.#run.heal(host);
    if (!(await this.#converge())) return;
    await world.delay(SETTLE_MS);
    if (!(await this.#converge())) return;
    this.#evictors.clear();
    for (const { node } of this.#members()) {
      invariant(node !== undefined, "a member that has converged runs");
      this.#ledger.checkValues(node);
      for (const former of this.#hosts.filter((host) => !this.#members().includes(host))) {
        this.#ledger.checkShutOut(former, this.#evicted.has(former) ? "evicted" : "left", node);
      }
    }
  }

  async #converge(): Promise<boolean> {
    return await this.#until(async () => {
      for (const host of this.#evicted) this.#ledger.excuseKeysOf(host, this.#members());
      const nodes = this.#members().flatMap(({ node }) => node ?? []);
      const waiting = nodes.find(({ operations }) => operations.accounts.phase !== "ready");
      if (waiting !== undefined) return `${waiting.self.node} is not ready: ${JSON.stringify(waiting.health().checks)}`;
      const reports = await Promise.all(nodes.map(reportOf));
      if (new Set(reports.map(({ stateHash }) => stateHash)).size > 1) return "the members' registers differ";
      return this.#ledger.divergenceOf(nodes);
    });
  }

  async #loseEverything(): Promise<void> {
    const [first] = this.#hosts;
    invariant(first !== undefined, "a cluster has a node");
    await first.ask(async (node) => await this.#set(node, "last"));
    const backup = await this.#backUp(first);
    const earlier = new Set(this.#hosts.flatMap(({ keyFiles }) => [...keyFiles.written.keys()]));
    for (const host of this.#hosts) host.kill("power");
    await this.#replaceDisk(first, backup);
    const { node } = first;
    invariant(node !== undefined, "the restored node runs");
    const { restored, accounts, secrets } = node.operations;
    restored.declareTotalLoss();
    if (!(await this.#until(async () => (accounts.phase === "ready" ? undefined : "the restored node waits")))) return;

    const { keys, keyRecords } = accounts.directory.current;
    const isNew = keyRecords.every(({ id, clusterKey = "" }) => !earlier.has(clusterKey) && keys[0]?.id === id);
    const isEmpty = secrets.list().every(({ isReadable }) => !isReadable);
    this.#run.findings.expect(isNew && isEmpty, "no backup has a key", () => "a key has survived a total loss");
    this.#ledger.checkValues(node);
  }

  /** Waits until `findProblem` returns none. */
  async #until(findProblem: () => Promise<string | undefined>): Promise<boolean> {
    let problem = await findProblem();
    for (let waitedMs = 0; problem !== undefined && waitedMs < LIVENESS_MS_MAX; waitedMs += SLICE_MS) {
      await this.#run.deps.world.delay(SLICE_MS);
      problem = await findProblem();
    }
    if (problem !== undefined) this.#run.findings.add("secrets converge", problem);
    return problem === undefined;
  }
}

function hasLeft({ node }: NodeHost): boolean {
  return node?.membership.members().some(({ isSelf, status }) => isSelf && status === "left") === true;
}
