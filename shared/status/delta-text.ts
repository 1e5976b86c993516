import type { DeltaMiss, EdgeDeltas } from "../api/edges.ts";

const CAUSES: ReadonlyMap<string, string> = new Map<DeltaMiss, string>([
  ["unsuitable", "the layers differ too much, or are not ordinary gzip"],
  ["unavailable", "the hub lacks the base or scratch space, or the edge has no account"],
  ["timeout", "the hub did not compute them in time"],
  ["overtaken", "a pull's download was faster"],
  ["no-space", "the edge lacks scratch space"],
  ["failed", "an error, which the edge's log names"],
]);

/** Describes the misses of an edge; `undefined` if it has none. */
export function deltaMissesText(deltas: EdgeDeltas | undefined): string | undefined {
  if (deltas?.mainCause === undefined) return undefined;
  const { rebuilt, missed, mainCause } = deltas;
  return `${missed} of ${rebuilt + missed} deltas missed; main cause: ${CAUSES.get(mainCause) ?? mainCause}`;
}
