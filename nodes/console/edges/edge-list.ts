import type { EdgeJson } from "../../../shared/api/edges.ts";

const PAGE_SIZE = 100;
/** The states that need attention come first. */
const ORDER: readonly EdgeJson["state"][] = ["silent", "failing", "behind", "unknown", "current"];

export function countByState(edges: readonly EdgeJson[]): Readonly<Record<string, number>> {
  return Object.fromEntries(ORDER.map((state) => [state, edges.filter((edge) => edge.state === state).length]));
}

/** `last` is the offset of the page. */
export function pageOfEdges(
  edges: readonly EdgeJson[],
  { text, last }: { readonly text: string; readonly last: string },
): { readonly shown: readonly EdgeJson[]; readonly next: string | undefined } {
  const found = edges
    .filter(({ name }) => name.includes(text.trim().toLowerCase()))
    .toSorted((left, right) => ORDER.indexOf(left.state) - ORDER.indexOf(right.state));
  const start = /^\d+$/.test(last) ? Number(last) : 0;
  const end = start + PAGE_SIZE;
  return { shown: found.slice(start, end), next: end < found.length ? String(end) : undefined };
}
