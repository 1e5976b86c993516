/** The stages of an unreferenced blob or manifest: grace period, trash, removed. */

export type GarbageStage = "grace" | "trash" | "removed";
export type GarbageMark = { readonly stage: "grace" | "trash"; readonly sinceMs: number };
export type GarbagePeriods = { readonly graceMs: number; readonly trashMs: number };

/**
 * Returns the stage reached at `stableAtMs`, the start of the last barrier. Later time is not counted: only up to then
 * has every member seen all deletes, and this node every manifest that they accepted.
 */
export function stageAt(
  stableAtMs: number,
  mark: GarbageMark,
  pinnedUntilMs: number,
  periods: GarbagePeriods,
): GarbageStage {
  if (stableAtMs < stageEndMs(mark, pinnedUntilMs, periods)) return mark.stage;
  return mark.stage === "grace" && periods.trashMs > 0 ? "trash" : "removed";
}

export function stageEndMs(
  { stage, sinceMs }: GarbageMark,
  pinnedUntilMs: number,
  { graceMs, trashMs }: GarbagePeriods,
): number {
  return Math.max(pinnedUntilMs, sinceMs + (stage === "grace" ? graceMs : trashMs));
}
