/** The default target of a rollback. The node, the CLI and the console derive it from a history, newest move first. */

type Move<Target> = {
  readonly from?: Target | undefined;
  readonly to?: Target | undefined;
  readonly outcome: "current" | "replaced" | "conflict-lost";
  readonly followsGap?: boolean;
  readonly isRollback?: boolean;
};

/** `conflict`: there is a previous manifest, but going there would undo somebody's rollback. */
export type NoTarget = { readonly kind: "notFound" | "conflict"; readonly problem: string; readonly hint: string };

const HINT = "name a manifest with --to; meridian history lists the moves";

/**
 * Skips repeated pushes of the current manifest, deletes, and the losers of conflicts. After a move back there is no
 * default: the previous manifest is the one that was rolled back, and skipping it would make a repeat go two releases back.
 */
export function previousTarget<Target extends string>(
  name: string,
  moves: readonly Move<Target>[],
): { readonly digest: Target } | NoTarget {
  if (undoneMove(moves) !== undefined) {
    const problem = `${name} was not moved, because its last move already went back to an earlier image`;
    return { kind: "conflict", problem, hint: HINT };
  }
  const current = currentTarget(moves);
  let previous: Target | undefined;
  for (const { to, from, outcome, followsGap } of moves) {
    const isEarlier = (digest: Target | undefined): digest is Target =>
      outcome !== "conflict-lost" && digest !== undefined && digest !== current;
    if (isEarlier(to)) {
      // A removed tag has no move back to undo, so what came before its last image does not matter.
      if (current === undefined) return { digest: to };
      if (previous !== undefined && to !== previous) break;
      previous = to;
    }
    // A gap just before the previous manifest may hide that the tag had the current one then.
    if (followsGap === true) {
      const problem = `this node may lack moves of ${name}, so it cannot tell where a rollback should go`;
      return { kind: "notFound", problem, hint: HINT };
    }
    if (isEarlier(from)) previous ??= from;
  }
  if (previous !== undefined) return { digest: previous };
  return { kind: "notFound", problem: `${name} has no earlier manifest on record`, hint: HINT };
}

/**
 * If the last change went back to an earlier target, returns the move that it has undone. Any way back counts: a rollback,
 * a push, the restore of a removed tag, or the choice of a conflict's loser.
 */
export function undoneMove<One extends Move<string>>(moves: readonly One[]): One | undefined {
  const current = currentTarget(moves);
  const at = moves.findIndex(({ to, outcome }) => outcome !== "conflict-lost" && to !== current);
  if (current === undefined || at < 0) return undefined;
  if (moves.slice(0, at).some(({ to, isRollback }) => isRollback === true && to === current)) return moves[at];
  // With a skewed clock, the current move can be listed after the one that it replaced.
  const earlier = moves.slice(at).filter(({ outcome }) => outcome !== "current");
  return earlier.some(({ from, to }) => from === current || to === current) ? moves[at] : undefined;
}

/** Returns the digest of the tag's last write; `undefined` if the tag was removed. */
export function currentTarget<Target extends string>(moves: readonly Move<Target>[]): Target | undefined {
  return moves.find(({ outcome }) => outcome === "current")?.to;
}
