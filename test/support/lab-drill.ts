/**
 * Runs cycles of cuts, kills and heals on a lab of real processes, under clients that record their answers. The
 * simulator's oracle and checkers judge the result. The oracle learns what was written, and what each writer had seen,
 * from the nodes' own logs, read from their disks after they have stopped.
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Answered, checkHistory } from "../../cluster-sim/checkers/history.ts";
import type { Lab, LabNode } from "../../cluster-sim/lab/lab.ts";
import { Findings } from "../../cluster-sim/model/findings.ts";
import { keyNameOf, nameOf, Oracle, opsInRow } from "../../cluster-sim/model/oracle.ts";
import { Prng } from "../../cluster-sim/prng.ts";
import { openDataDirectory } from "../../nodes/platform/data-directory/data-directory.ts";
import { parseRepositoryName, parseTag } from "../../shared/oci/reference.ts";
import { RecordingClient, type Target } from "./clients/recording-client.ts";
import { RegionClient } from "./clients/region-client.ts";
import { SILENT } from "./fixtures/metadata-fixture.ts";

const REPO = "shop/drill";
const TAGS = 4;
const CLIENTS = 4;
const REQUESTS_A_CYCLE = 6;
/** Maximum time for all nodes to agree after a heal, with room for a busy machine. */
const AGREE_MS_MAX = 20_000;
const POLL_MS = 25;
const LOG_LETTER = "q".charCodeAt(0);

export type DrillOutcome = {
  readonly findings: Findings;
  readonly cycles: number;
  readonly kills: number;
  /** Requests about tags whose answers were judged. */
  readonly answered: number;
  readonly ops: number;
  /** Milliseconds from each heal, or the restart after it, until all nodes had the same state, in ascending order. */
  readonly agreedMs: readonly number[];
};

/** Runs `cycles` cycles, stops the lab, and checks the result. `lab` must keep its data directory. */
export async function holdLabDrill(lab: Lab, cycles: number, seed: number): Promise<DrillOutcome> {
  const findings = new Findings(() => undefined);
  const history: Answered[] = [];
  const prng = new Prng(seed);
  const killed = new Set<LabNode>();
  const targets = lab.nodes.map((node) => targetOf(node, killed));
  const clients = Array.from(
    { length: CLIENTS },
    (_, index) => new RecordingClient(`client ${index}`, history, findings),
  );
  const agreedMs: number[] = [];
  let kills = 0;
  for (let cycle = 0; cycle < cycles && findings.all.length === 0; cycle += 1) {
    await cut(lab, prng);
    await Promise.all([
      ...clients.map(async (client, index) => await work(client, targets, prng.branch(`${cycle} ${index}`))),
      killSomeone(lab, prng, killed),
    ]);
    kills += killed.size;
    await lab.heal();
    for (const node of killed) {
      const problem = await node.restart();
      findings.expect(problem === undefined, "I21 availability", () => `${node.name} is not ready: ${problem}`);
    }
    killed.clear();
    const tookMs = await untilEqual(lab, AGREE_MS_MAX);
    const what = (): string => `cycle ${cycle}: no common state after ${AGREE_MS_MAX} ms`;
    findings.expect(tookMs !== undefined, "I1 convergence", what);
    if (tookMs !== undefined) agreedMs.push(tookMs);
  }

  const shown = await shownEverywhere(lab);
  await lab.stop();
  const oracle = new Oracle();
  for (const { name } of lab.nodes) await learn(oracle, join(lab.dataDirectory, name), findings);
  checkHistory(history, oracle, findings);
  for (const one of shown) checkShown(one, oracle, findings);
  return {
    findings,
    cycles: agreedMs.length,
    kills,
    answered: history.length,
    ops: oracle.size,
    agreedMs: agreedMs.toSorted((left, right) => left - right),
  };
}

/** A killed node is down from the kill on, although its process ends a moment later. */
function targetOf(node: LabNode, killed: ReadonlySet<LabNode>): Target {
  const { name, registry, pid } = node;
  return { name, registry, isUp: () => pid() !== undefined && !killed.has(node) };
}

async function cut(lab: Lab, prng: Prng): Promise<void> {
  const [one, other, third] = lab.nodes
    .map((node) => ({ node, place: prng.fraction() }))
    .toSorted((left, right) => left.place - right.place)
    .map(({ node }) => node);
  if (one === undefined || other === undefined || third === undefined) throw new Error("a drill needs three nodes");
  switch (prng.integer(1, 4)) {
    case 1:
      await lab.cut(one.name, other.name);
      await lab.cut(one.name, third.name);
      break;
    case 2:
      await lab.cut(one.name, other.name);
      break;
    case 3:
      await lab.cut(one.name, other.name, { oneWay: true });
      break;
    default:
      await lab.silence(one.name, other.name);
  }
}

/** In a third of the cycles, kills a node at a random moment of the clients' work. */
async function killSomeone(lab: Lab, prng: Prng, killed: Set<LabNode>): Promise<void> {
  if (!prng.chance(1 / 3)) return;
  const victim = prng.pick(lab.nodes);
  await sleep(prng.integer(0, 200));
  killed.add(victim);
  await victim.kill();
}

async function work(client: RecordingClient, targets: readonly Target[], prng: Prng): Promise<void> {
  for (let request = 0; request < REQUESTS_A_CYCLE; request += 1) {
    const target = prng.pick(targets.filter(({ isUp }) => isUp()));
    const tag = `v${prng.integer(1, TAGS)}`;
    switch (prng.integer(1, 6)) {
      case 1:
      case 2:
      case 3:
        await client.push(target, REPO, tag, `image ${prng.integer(1, 1_000)}`);
        break;
      case 4:
        await client.remove(target, REPO, tag);
        break;
      default:
        // Only some reads demand what the client has seen: behind a cut, each of those waits in vain for a while.
        await client.read(target, REPO, tag, prng.chance(0.3));
    }
  }
}

/** Waits until all nodes have the same state. Returns the time it took, or `undefined` after `withinMs`. */
export async function untilEqual(lab: Lab, withinMs: number): Promise<number | undefined> {
  const regions = lab.nodes.map((node) => new RegionClient(node));
  const startedMs = performance.now();
  while (performance.now() - startedMs < withinMs) {
    const hashes = await Promise.all(regions.map(async (region) => await region.stateHash().catch(() => undefined)));
    const [first] = hashes;
    if (first !== undefined && hashes.every((hash) => hash === first)) return performance.now() - startedMs;
    await sleep(POLL_MS);
  }
  return undefined;
}

type Shown = {
  readonly node: string;
  readonly stateHash: string;
  readonly tags: ReadonlyMap<string, string | undefined>;
};

async function shownEverywhere(lab: Lab): Promise<readonly Shown[]> {
  return await Promise.all(
    lab.nodes.map(async (node) => {
      const region = new RegionClient(node);
      const tags = new Map<string, string | undefined>();
      for (let tag = 1; tag <= TAGS; tag += 1) tags.set(`v${tag}`, await region.digestOf(REPO, `v${tag}`));
      return { node: node.name, stateHash: await region.stateHash(), tags };
    }),
  );
}

async function learn(oracle: Oracle, directory: string, findings: Findings): Promise<void> {
  const { kv, close } = await openDataDirectory(directory, SILENT);
  try {
    const log = { from: Uint8Array.of(LOG_LETTER), to: Uint8Array.of(LOG_LETTER + 1) };
    for await (const group of kv.entries(log)) {
      for (const op of group.flatMap(({ key, value }) => opsInRow(key, value))) {
        const { dot, isSame } = oracle.learn(Uint8Array.from(op));
        findings.expect(isSame, "I4 dot uniqueness", () => `${directory} has another op for ${nameOf(dot)}`);
      }
    }
  } finally {
    await close();
  }
}

/** Checks that the final state of a node is what all ops together result in (I1, I2). */
function checkShown({ node, stateHash, tags }: Shown, oracle: Oracle, findings: Findings): void {
  const expected = oracle.stateHash();
  findings.expect(
    stateHash === expected,
    "I2 strong eventual consistency",
    () => `${node} holds ${stateHash}, and all ops come to ${expected}`,
  );
  for (const [tag, digest] of tags) {
    const key = { kind: "tag", repo: parseRepositoryName(REPO), tag: parseTag(tag) } as const;
    const version = oracle.shown(key);
    const right = version?.value.kind === "tag" ? version.value.digest : undefined;
    const what = (): string => `${node} shows ${digest ?? "nothing"} for ${keyNameOf(key)}, and should show ${right}`;
    findings.expect(digest === right, "I1 convergence", what);
  }
}
