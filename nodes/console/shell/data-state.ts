import type { FreshnessJson } from "../../../shared/api/freshness.ts";
import { spacedDuration } from "../../../shared/format.ts";

/** How current the displayed data is: the header's badge, and the notice above the page. */
export type DataState = {
  readonly label: string;
  readonly tone: "good" | "warn" | "bad";
  readonly notice?: { readonly title: string; readonly text: string };
};

const LISTED_NODES_MAX = 4;

export function offlineState(host: string): DataState {
  const text = "What you see may be out of date. The console keeps trying, and every other node serves it too.";
  return { label: "Offline", tone: "bad", notice: { title: `${host} is unreachable.`, text } };
}

export function dataStateOf({ node, state, stalenessMs, unreachable = [] }: FreshnessJson): DataState {
  if (state === "current") return { label: "Live", tone: "good" };
  if (state === "catching-up") {
    const text = "Until it finishes, this page may lack what other nodes show.";
    return { label: "Catching up", tone: "warn", notice: { title: `${node} is catching up.`, text } };
  }
  const when = stalenessMs === undefined ? "" : ` in the last ${spacedDuration(Math.ceil(stalenessMs / 1000) * 1000)}`;
  const text =
    unreachable.length === 0
      ? `${node} may lack changes made at other nodes${when}.`
      : `${node} cannot reach ${namesOf(unreachable)}. Changes made there${when} may be missing, and those made here arrive there later.`;
  return { label: "May be behind", tone: "warn", notice: { title: "This page may be behind.", text } };
}

function namesOf(nodes: readonly string[]): string {
  const named = nodes.toSorted().slice(0, LISTED_NODES_MAX).join(", ");
  return nodes.length > LISTED_NODES_MAX ? `${named} and ${nodes.length - LISTED_NODES_MAX} more` : named;
}
