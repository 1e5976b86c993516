/**
 * Checks I2 for the histories of tags, when everything is healed: all nodes show the same moves, however late they
 * joined and however long they were away. Unless a disk was lost, these are the last writes that the oracle knows, and
 * no node claims a gap. A write that only a lost disk had may be missing, but then the history says so.
 * If a tag was pushed again while its delete was being forgotten, some nodes may still show its earlier moves.
 */
import type { Node } from "../../nodes/node.ts";
import { TAG_HISTORY_MOVES_MAX } from "../../shared/limits.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import { hasSeen, keyNameOf, nameOf, type Oracle, type TagKey } from "../model/oracle.ts";
import type { World } from "../world.ts";

const LOOK_EVERY_MS = 500;
/** A node with gaps asks its peers again at least once a minute. */
const COPIED_MS_MAX = 90_000;

type TagHistoriesDeps = {
  readonly world: World;
  readonly hosts: readonly NodeHost[];
  readonly oracle: Oracle;
  readonly findings: Findings;
  readonly hasLost: boolean;
};

type Moves = Awaited<ReturnType<Node["operations"]["listHistory"]>>;
type Shown = { readonly name: string; readonly lines: readonly string[] };

export async function checkTagHistories(deps: TagHistoriesDeps): Promise<void> {
  let faults = await faultsIn(deps);
  for (let waitedMs = 0; faults.length > 0 && waitedMs < COPIED_MS_MAX; waitedMs += LOOK_EVERY_MS) {
    await deps.world.delay(LOOK_EVERY_MS);
    faults = await faultsIn(deps);
  }
  for (const fault of faults) deps.findings.add("I2 strong eventual consistency", fault);
}

async function faultsIn(deps: TagHistoriesDeps): Promise<readonly string[]> {
  const faults: string[] = [];
  const { oracle } = deps;
  for (const key of oracle.tagKeys().filter((one) => oracle.movesOf(one).length > 0)) {
    const forgotten = oracle.writesTo(key).filter((write) => oracle.isForgotten(write));
    let first: Shown | undefined;
    for (const { name, node } of deps.hosts) {
      if (node === undefined) continue;
      const listed = await node.operations.listHistory(key.repo, key.tag);
      const moves = listed.filter(({ at }) => !forgotten.some(({ version }) => version.hlc === at));
      const lines = moves.map(({ at, author, from, to, outcome }) =>
        [at, author.node, to, ...(forgotten.length === 0 ? [from, outcome] : [])].join(" "),
      );
      first ??= { name, lines };
      const fault =
        differenceOf(lines, first) ?? disorderOf(deps, key, moves) ?? faultOf(deps, key, byTimestamp(moves));
      if (fault !== undefined) faults.push(`${name}: the history of ${keyNameOf(key)} ${fault}`);
    }
  }
  return faults;
}

function differenceOf(lines: readonly string[], other: Shown): string | undefined {
  for (let at = 0; at < Math.max(lines.length, other.lines.length); at += 1) {
    if (lines[at] === other.lines[at]) continue;
    return `has ${lines[at] ?? "nothing"} as move ${at}, where ${other.name} has ${other.lines[at] ?? "nothing"}`;
  }
  return undefined;
}

function byTimestamp(moves: Moves): Moves {
  return moves.toSorted((left, right) => Number(right.at - left.at));
}

/** Finds a move that is listed as older than one that it had seen, whatever the clocks said. */
function disorderOf({ oracle, hasLost }: TagHistoriesDeps, key: TagKey, moves: Moves): string | undefined {
  // The moves that outlive a disk may overstate what they had seen.
  if (hasLost) return undefined;
  const all = oracle.writesTo(key);
  const writes = moves.flatMap(
    ({ at, author }) => all.find(({ version }) => version.hlc === at && version.author.node === author.node) ?? [],
  );
  const misplaced = writes.find((write, index) =>
    writes.slice(0, index).some((newer) => newer !== write && hasSeen(write, newer.version.dot)),
  );
  return misplaced && `lists ${nameOf(misplaced.version.dot)} before a move that it had seen`;
}

function faultOf({ oracle, hasLost }: TagHistoriesDeps, key: TagKey, moves: Moves): string | undefined {
  // In a full history, a move may have replaced one that is no longer kept.
  const isFull = moves.length === TAG_HISTORY_MOVES_MAX;
  const hasGap = moves.some(({ followsGap, from }) => followsGap && !(isFull && from === undefined));
  // A forgotten tag loses its history, and a later move that had seen it rightly says so.
  const hasForgotten = oracle.writesTo(key).some((write) => oracle.isForgotten(write));
  if (hasGap && !hasLost && !hasForgotten) return "has a gap, although no disk was lost";
  const writes = oracle.movesOf(key, ({ hlc, author }) =>
    moves.some((move) => move.at === hlc && move.author.node === author.node),
  );
  let shown = 0;
  for (const [index, { version }] of writes.entries()) {
    if (shown === TAG_HISTORY_MOVES_MAX) return undefined;
    // A move that a peer had copied outlives the disks that held its op.
    while ((moves[shown]?.at ?? 0n) > version.hlc) shown += 1;
    if (moves[shown]?.at === version.hlc && moves[shown]?.author.node === version.author.node) {
      shown += 1;
      continue;
    }
    const later = writes.slice(0, index).findLast((write) => write.version.hlc === moves[shown - 1]?.at);
    const isBetween = shown < moves.length && later !== undefined && hasSeen(later, version.dot);
    const isHidden = isBetween && moves[shown - 1]?.followsGap === false;
    if (!hasLost || isHidden) return `lacks ${nameOf(version.dot)}, and does not say so`;
  }
  return undefined;
}
