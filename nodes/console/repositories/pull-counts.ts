import { TRAFFIC_API } from "../../../shared/api/traffic.ts";
import { call } from "../api/http.ts";

/** `byName` has repositories, and namespaces such as `team/`. */
export type PullCounts = { readonly byName: ReadonlyMap<string, number>; readonly isPartial: boolean };

export async function loadPullCounts(): Promise<PullCounts> {
  const { rows, unanswered } = await call(TRAFFIC_API.get, { query: { since: "7d" } });
  const byName = new Map<string, number>();
  for (const { repository, pulls } of rows) {
    const namespace = repository.slice(0, repository.indexOf("/") + 1);
    for (const name of [repository, namespace]) byName.set(name, (byName.get(name) ?? 0) + pulls);
  }
  return { byName, isPartial: unanswered.length > 0 };
}
