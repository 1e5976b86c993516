/**
 * One run of the scenario `accounts`. Accounts, groups and grants change while nodes are cut off, crash, lose their disks and
 * join. After each healing, nodes that accepted nothing must join by themselves, and the others must be kept out. Those
 * are then admitted or wiped. Before and after that, nothing that was ended may work. At the end, a node is evicted.
 *
 * It has a runner of its own because the checkers of `runner/run.ts` require every acknowledged op to reach every node.
 */
import type { Node } from "../../nodes/node.ts";
import { ADMIN } from "../../shared/auth/account.ts";
import { invariant } from "../../shared/invariant.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { type NodeHost, reportOf } from "../host/node-host.ts";
import { NAMES, NEWCOMER, REPOS } from "../model/account-plan.ts";
import type { AccountStep, Setup } from "../model/account-step.ts";
import type { RunOutcome, Telling } from "../report/outcome.ts";
import { StepRun } from "../steps/step-run.ts";
import type { Story } from "../stories/story.ts";
import type { World } from "../world.ts";
import { AccessOracle } from "./access-oracle.ts";
import { AccountRequests, FOUNDER, isMember } from "./account-requests.ts";
import { EvictionRound } from "./eviction-round.ts";

const LIVENESS_MS_MAX = 90_000;
const SLICE_MS = 250;
/** Time in which a node that ought to stay out would get in. */
const EXPOSURE_MS = 4_000;
/** A group that no step changes. */
const FOUNDERS = "founders";
const AUTH = { adminPasswordFile: "password" };
/** No file is read. With `peers.tls`, nodes enforce evictions. */
const PEERS = { tls: { caFile: "ca", certFile: "cert", keyFile: "key", renew: false } };

export class AccountsRun {
  readonly #run: StepRun;
  readonly #world: World;
  readonly #hosts: readonly NodeHost[];
  readonly #requests: AccountRequests;
  readonly #oracle = new AccessOracle();
  #agreedAfterMs: number | undefined;
  #ops = 0;

  constructor(story: Story, telling: Telling) {
    this.#run = new StepRun(story, telling);
    this.#world = this.#run.deps.world;
    this.#requests = new AccountRequests(this.#oracle, this.#world);
    this.#hosts = this.#run.createCluster();
  }

  mistake(what: string, cause: unknown): void {
    this.#run.mistake(what, cause);
  }

  async play(): Promise<RunOutcome> {
    const outcome = await this.#run.outcomeOf(this.#phases());
    return { ...outcome, ops: this.#ops, agreedAfterMs: this.#agreedAfterMs };
  }

  async #phases(): Promise<void> {
    if (!(await this.#found())) return;
    const { accountSteps = [], safetyMs } = this.#run.deps.settings;
    let lastMs = 0;
    for (const step of accountSteps.filter(({ atMs }) => atMs < safetyMs)) {
      await this.#world.delay(step.atMs - lastMs);
      lastMs = step.atMs;
      await (step.kind === "check" ? this.#healAndCheck() : this.#perform(step));
      if (!this.#run.isClean()) return;
    }
    await this.#healAndCheck();
    if (this.#run.isClean()) await this.#evictAndCheck();
    await Promise.all(this.#hosts.map(async (host) => await host.stop()));
  }

  async #evictAndCheck(): Promise<void> {
    const running = this.#hosts.filter(({ node }) => node !== undefined);
    if (running.length < 2) return;
    // A node that has just joined may not be in every member list yet.
    await this.#world.delay(EXPOSURE_MS);
    const round = new EvictionRound(this.#run, running);
    const isStaying = (host: NodeHost): boolean => host !== round.evicted;
    if (!(await round.play()) || !(await this.#agree(isStaying))) return;
    await this.#world.delay(EXPOSURE_MS);
    if (await this.#agree(isStaying)) round.check();
  }

  async #healAndCheck(): Promise<void> {
    this.#run.deps.note("run", "everything is healed");
    const healedMs = this.#world.nowMs;
    for (const host of this.#hosts) this.#run.heal(host);
    if (this.#oracle.outside.length > 0) await this.#world.delay(EXPOSURE_MS);
    if (!(await this.#agree((host) => !this.#isKeptOut(host)))) return;
    this.#agreedAfterMs = this.#world.nowMs - healedMs;
    this.#checkNothingEntered();
    await this.#checkAccess();
    if (this.#run.isClean() && this.#oracle.outside.length > 0) {
      await this.#admitOrDiscard();
      this.#oracle.outside.length = 0;
      if (await this.#agree(() => true)) await this.#checkAccess();
    }
    if (!this.#run.isClean()) return;
    const examined = await this.#requests.files.applyAndCheck(this.#first(), this.#run.findings);
    if (examined > 0) this.#run.count("ended file lines examined");
  }

  /** Starts the cluster, retires the first password, and adds the first accounts. */
  async #found(): Promise<boolean> {
    await Promise.all(this.#founders().map(async (host) => await this.#startEmpty(host, "auth and join")));
    if (!(await this.#until("the first node is ready", () => this.#first().operations.accounts.phase === "ready"))) {
      return false;
    }
    await this.#requests.atMember(this.#first(), "passwd", ADMIN);
    for (const name of [FOUNDER, ...NAMES]) {
      await this.#requests.atMember(this.#first(), "add", name);
      await this.#requests.atMember(this.#first(), "grant", name, REPOS[0]);
      await this.#requests.atMember(this.#first(), "group-add", name);
    }
    await this.#first().operations.manageGroups.add(ADMIN, FOUNDERS, [FOUNDER]);
    return await this.#agree(() => true);
  }

  async #perform(step: Exclude<AccountStep, { kind: "check" }>): Promise<void> {
    const host = this.#hosts.find(({ name }) => name === step.node);
    if (host === undefined || (host.node === undefined && step.kind !== "wipe")) return;
    if ("name" in step) return await host.ask(async (node) => await this.#request(node, step));
    if (step.kind === "wipe" && host === this.#hosts[0]) return;
    this.#run.count(host.node === undefined ? "join" : step.kind);
    this.#run.deps.note(host.name, JSON.stringify(step));
    if (step.kind === "heal") return this.#run.heal(host);
    if (step.kind === "crash") {
      host.kill("power");
      return await host.start();
    }
    for (const other of step.from) this.#run.deps.network.cut(host.name, other);
    if (step.kind === "wipe") await this.#startEmpty(host, step.setup);
  }

  async #request(node: Node, { kind, name, repo }: Extract<AccountStep, { name: string }>): Promise<void> {
    const isInside = isMember(node);
    try {
      if (isInside) await this.#requests.atMember(node, kind, name, repo);
      else if (!(await this.#requests.atOutsider(node, kind))) return;
      this.#run.count(isInside ? kind : "accepted outside");
      this.#run.deps.note(node.self.node, `${kind} ${isInside ? `${name} ${repo}` : "outside"}`);
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      this.#run.count("refused");
    }
  }

  async #startEmpty(host: NodeHost, setup: Setup): Promise<void> {
    const join = setup === "auth" ? [] : this.#founders().map(({ address }) => address);
    host.kill("power");
    host.putBack(undefined);
    host.configure({ join, peers: PEERS, auth: setup === "join" ? undefined : AUTH, forceSolo: setup === "forceSolo" });
    await host.start();
    // As the manual asks: left on, it would make a node that crashes while it catches up go by half the accounts.
    host.configure({ forceSolo: false });
  }

  /** Whether the node has a reason to stay out, and the cluster's status names it. */
  #isKeptOut(host: NodeHost): boolean {
    const unadmitted = this.#first().operations.accounts.admission.unadmitted();
    return unadmitted.some(({ node }) => node === host.name) && this.#oracle.outside.some((dot) => host.holds(dot));
  }

  #checkNothingEntered(): void {
    for (const host of this.#hosts.filter(({ node }) => node !== undefined && isMember(node))) {
      const entered = this.#oracle.outside.filter((dot) => host.holds(dot));
      this.#run.findings.expect(
        entered.length === 0,
        "nothing enters unadmitted",
        () => `${host.name} holds ${JSON.stringify(entered)}`,
      );
    }
  }

  async #checkAccess(): Promise<void> {
    const examined: string[] = [];
    for (const node of this.#hosts.flatMap((host) => host.node ?? []).filter(isMember)) {
      const { held, stateHash } = await reportOf(node);
      this.#run.deps.note(node.self.node, `is checked at ${stateHash}`);
      this.#ops = held.entries().reduce((sum, { upto }) => sum + upto, 0);
      examined.push(...this.#oracle.check(node, held, this.#run.findings));
      examined.push(...this.#requests.logouts.check(node, held, this.#run.findings).map(() => "logout"));
      const sections = this.#requests.rules.check(node, held, this.#run.findings);
      if (sections > 1) this.#run.count("concurrent sections examined");
      const { rights, keys } = node.operations.accounts.directory.current;
      const works =
        keys.length > 0 &&
        rights.find(FOUNDER, "pull", REPOS[0]) !== undefined &&
        rights.groupsOf(FOUNDER).includes(FOUNDERS);
      this.#run.findings.expect(works, "I22 liveness", () => `access that nobody ended fails at ${node.self.node}`);
    }
    for (const what of examined) this.#run.count(`ended ${what}s examined`);
    this.#run.findings.expect(examined.length > 0, "ended access stays ended", () => "nothing was examined");
  }

  async #admitOrDiscard(): Promise<void> {
    const waiting = this.#hosts.filter(({ node }) => node !== undefined && !isMember(node));
    const isAdmitted = this.#world.prngFor(`administrator at ${this.#world.nowMs}`).chance(0.7);
    if (!isAdmitted) for (const host of waiting) host.kill("power");
    for (const host of waiting) {
      this.#run.count(isAdmitted ? "admitted" : "discarded");
      this.#run.deps.note(host.name, isAdmitted ? "is admitted" : "is wiped");
      if (isAdmitted) {
        await this.#until(
          `${host.name} is admitted`,
          async () => await host.ask(async (node) => await admit(this.#first(), node)),
        );
      } else await this.#startEmpty(host, "auth and join");
    }
  }

  /** Waits until the running nodes that `isDue` selects are members with the same state. */
  async #agree(isDue: (host: NodeHost) => boolean): Promise<boolean> {
    return await this.#until("the nodes agree", async () => {
      const nodes = this.#hosts.filter(isDue).flatMap(({ node }) => node ?? []);
      if (!nodes.every(isMember)) return false;
      const { held } = await reportOf(this.#first());
      return (await Promise.all(nodes.map(reportOf))).every((report) => report.held.equals(held));
    });
  }

  async #until(what: string, isSo: () => boolean | Promise<boolean>): Promise<boolean> {
    for (let waitedMs = 0; waitedMs < LIVENESS_MS_MAX; waitedMs += SLICE_MS) {
      if (await isSo()) return true;
      await this.#world.delay(SLICE_MS);
    }
    const states = this.#hosts.map(({ name, node }) => [name, node?.self.domain, node?.operations.accounts.checks()]);
    this.#run.findings.add("I22 liveness", `it never happens that ${what}: ${JSON.stringify(states)}`);
    return false;
  }

  #founders(): readonly NodeHost[] {
    return this.#hosts.filter(({ name }) => name !== NEWCOMER);
  }

  #first(): Node {
    const node = this.#hosts[0]?.node;
    invariant(node !== undefined, "the first node runs");
    return node;
  }
}

/** Returns false when it has to be tried again. A node with accounts of its own has to admit the cluster as well. */
async function admit(member: Node, node: Node): Promise<boolean> {
  const { signal } = new AbortController();
  try {
    await member.operations.changeMember.run(node.self.node, "admit", signal, ADMIN);
    if (node.operations.accounts.phase === "ready") {
      await node.operations.changeMember.run(member.self.node, "admit", signal, ADMIN);
    }
    return true;
  } catch (cause) {
    if (!(cause instanceof RegistryError)) throw cause;
    return false;
  }
}
