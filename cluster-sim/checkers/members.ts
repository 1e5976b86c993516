/**
 * Checks I16 and I17: what nodes believe of each other. During faults, a node may take another for dead only when a
 * fault has struck one of them, and only after a suspect has had its time to refute. Once all is healed, every living
 * node must be alive to all others, and every node that is gone for good must be dead to them, or have left.
 *
 * Which nodes a fault has struck is read from the plan of the faults, so that no part of the nodes decides what counts.
 * `membership/` measures how often living nodes are declared dead in large fleets over long times.
 */
import type { NodeId } from "../../shared/cluster/identity.ts";
import { isEvicted, type MemberStatus, type MemberUpdate } from "../../shared/cluster/member.ts";
import type { Fault } from "../faults/faults.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import type { Settings } from "../model/settings.ts";
import type { World } from "../world.ts";

/** No node may be declared dead sooner after its first trouble: a suspect has at least four probe periods to refute. */
const SUSPICION_MS_MIN = 8_000;
/** After this long without trouble every accused node has refuted, and every healthy node has heard it. */
const CALM_MS = 15_000;
const ASK_EVERY_MS = 500;
/**
 * Maximum time until all beliefs are right. The longest suspicion lasts 48 s in clusters of up to ten, and a node that
 * doubts itself probes every 18 s.
 */
const SETTLED_MS_MAX = 120_000;

export type MembersDeps = {
  readonly world: World;
  readonly hosts: readonly NodeHost[];
  readonly settings: Pick<Settings, "places">;
  readonly faults: readonly Fault[];
  readonly findings: Findings;
};

type Trouble = { readonly fromMs: number; readonly toMs: number };

export class Members {
  readonly #deps: MembersDeps;
  readonly #troubles: ReadonlyMap<NodeId, readonly Trouble[]>;

  /** The times of the faults count from `startedMs`. */
  constructor(deps: MembersDeps, startedMs: number) {
    this.#deps = deps;
    const names = deps.settings.places.map(({ name }) => name);
    const all = deps.faults.flatMap((fault) => {
      const fromMs = startedMs + fault.atMs;
      const toMs = "forMs" in fault ? fromMs + fault.forMs : fromMs;
      return struckBy(fault, names).map((name) => ({ name, fromMs, toMs }));
    });
    this.#troubles = Map.groupBy(all, ({ name }) => name);
  }

  /** Checks which nodes `observer` takes for dead. */
  async check(observer: NodeHost): Promise<void> {
    if (!this.#isCalm(observer)) return;
    const believed = await believedBy(observer);
    for (const subject of this.#deps.hosts) {
      if (subject === observer || believed.get(subject.name) !== "dead" || !this.#isCalm(subject)) continue;
      const what = `${observer.name} holds ${subject.name} for dead, and nothing that takes so long has happened to either`;
      this.#deps.findings.add("I16 accuracy", what);
    }
  }

  /** Waits until all nodes believe what is true, and reports what is still wrong in the end. */
  async settled(): Promise<void> {
    const { world, findings } = this.#deps;
    let wrong = await this.#wrongBeliefs();
    for (let waitedMs = 0; wrong.length > 0 && waitedMs < SETTLED_MS_MAX; waitedMs += ASK_EVERY_MS) {
      await world.delay(ASK_EVERY_MS);
      wrong = await this.#wrongBeliefs();
    }
    for (const { isGone, what } of wrong) findings.add(isGone ? "I17 completeness" : "I16 accuracy", what);
  }

  async #wrongBeliefs(): Promise<readonly { readonly isGone: boolean; readonly what: string }[]> {
    const living = this.#deps.hosts.filter(({ node }) => node !== undefined);
    const wrong: { readonly isGone: boolean; readonly what: string }[] = [];
    for (const observer of living) {
      const believed = await believedBy(observer);
      for (const { name, isGone } of this.#deps.hosts) {
        const status = believed.get(name);
        if (isGone ? this.#mayBeOfGone(status, living) : status === "alive") continue;
        wrong.push({ isGone, what: `${observer.name} holds ${name} for ${status ?? "nobody"}` });
      }
    }
    return wrong;
  }

  /**
   * Whether a node that is gone for good may have this status. A node may never have met it; and where there were three
   * regions, the nodes of a single one can't declare anybody dead.
   */
  #mayBeOfGone(status: MemberStatus | undefined, living: readonly NodeHost[]): boolean {
    if (status !== "suspect" && status !== "alive") return true;
    const { places } = this.#deps.settings;
    const regionOf = (host: NodeHost): string | undefined => places.find(({ name }) => name === host.name)?.region;
    const regions = new Set(places.map(({ region }) => region)).size;
    return status === "suspect" && regions > 2 && new Set(living.map(regionOf)).size < 2;
  }

  /** Whether no fault explains that others take the node for dead, or that it takes others for dead. */
  #isCalm({ name, node, isPaused, hasStorageFault, isCopied }: NodeHost): boolean {
    const { nowMs } = this.#deps.world;
    const troubles = this.#troubles.get(name) ?? [];
    const isTroubled = troubles.some(
      ({ fromMs, toMs }) => fromMs + SUSPICION_MS_MIN <= nowMs && nowMs - toMs < CALM_MS,
    );
    return node !== undefined && !isTroubled && !isPaused && !hasStorageFault && !isCopied;
  }
}

/** Nodes that the fault may keep from answering. */
function struckBy(fault: Fault, names: readonly NodeId[]): readonly NodeId[] {
  if ("node" in fault) return [fault.node];
  if ("pair" in fault) return fault.pair;
  return "lines" in fault ? names.filter((name) => fault.lines.some((line) => line.includes(name))) : names;
}

/** The status of each member in the list that the node would send to any peer, with the node itself. */
async function believedBy({ node }: NodeHost): Promise<ReadonlyMap<NodeId, MemberStatus>> {
  const question = { digest: new Uint8Array(16), news: [] };
  const calls = node?.peerService(node.self);
  const news = (await calls?.compareMembers(question, new AbortController().signal)) ?? [];
  return new Map(news.map((one) => [one.node, statusOf(one)]));
}

function statusOf(news: MemberUpdate): MemberStatus {
  return isEvicted(news) ? "evicted" : news.standing;
}
