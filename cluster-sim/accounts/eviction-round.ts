/** The last round of the scenario `accounts`: evicts a running node while links are cut, nodes crash and keys rotate. */
import { ADMIN } from "../../shared/auth/account.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Prng } from "../prng.ts";
import type { StepRun } from "../steps/step-run.ts";

const STEPS = 12;
const SIGNAL = new AbortController().signal;

export class EvictionRound {
  readonly evicted: NodeHost;
  readonly #members: readonly NodeHost[];
  readonly #run: StepRun;
  readonly #prng: Prng;
  /** The IDs of the keys that the evicted node has held. */
  readonly #known = new Set<string>();
  #newKeys: readonly string[] = [];

  /** `hosts` are the running nodes. The first one stays. */
  constructor(run: StepRun, hosts: readonly NodeHost[]) {
    this.#run = run;
    this.#prng = run.deps.world.prngFor("eviction");
    this.evicted = this.#prng.pick(hosts.slice(1));
    this.#members = hosts.filter((host) => host !== this.evicted);
  }

  /** Ends with all links healed. Returns false if the evicting node reported that it could not rotate the key. */
  async play(): Promise<boolean> {
    const { world, network, note } = this.#run.deps;
    const operator = this.#prng.pick(this.#members);
    // A simulated node would pass on the news of its own eviction, as no thief does, so it must not hear it first.
    network.cut(operator.name, this.evicted.name);
    for (const { name } of this.#members.filter((host) => host !== operator && this.#prng.chance(0.8))) {
      network.cut(operator.name, name);
    }
    this.#noteKnownKeys();
    note(operator.name, `evicts ${this.evicted.name}`);
    const eviction = { node: this.evicted.name, actor: ADMIN, keepKey: false };
    const removal = await operator.ask(async ({ operations }) => await operations.evictMember.run(eviction, SIGNAL));
    this.#newKeys = keysOf(operator);
    if (removal.unconfirmed.length > 0) this.#run.count("evicted across a cut");

    for (let step = 0; step < STEPS; step += 1) {
      await this.#disturb(this.#prng.pick(this.#members));
      await world.delay(this.#prng.integer(1, 1_500));
      this.#noteKnownKeys();
    }
    for (const host of this.#members) this.#run.heal(host);
    return removal.rotationProblem === undefined;
  }

  /** Checks the healed cluster. */
  check(): void {
    const { findings } = this.#run;
    this.#noteKnownKeys();
    for (const id of [...this.#newKeys, ...this.#members.flatMap(keysOf)]) {
      this.#run.count("keys after an eviction examined");
      findings.expect(
        !this.#known.has(id),
        "ended access stays ended",
        () => `${this.evicted.name} knows the key ${id}`,
      );
    }
  }

  async #disturb(host: NodeHost): Promise<void> {
    const kind = this.#prng.pick(["wait", "wait", "wait", "heal", "crash", "rotate-key"] as const);
    this.#run.deps.note(host.name, kind);
    if (kind === "heal") for (const { name } of this.#members) this.#run.deps.network.heal(host.name, name);
    if (kind === "crash") {
      host.kill("power");
      await host.start();
    }
    if (kind !== "rotate-key") return;
    try {
      await host.ask(async ({ operations }) => await operations.accounts.rotateKey(ADMIN));
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      this.#run.count("refused");
    }
  }

  #noteKnownKeys(): void {
    for (const id of keysOf(this.evicted)) this.#known.add(id);
  }
}

function keysOf({ node }: NodeHost): readonly string[] {
  return node?.operations.accounts.directory.current.keys.map(({ id }) => id) ?? [];
}
