import { CLUSTER_API } from "../../../shared/api/cluster.ts";
import { LAB_API, type LabJson } from "../../../shared/api/lab.ts";
import { REPOSITORIES_API } from "../../../shared/api/repositories.ts";
import { type ClusterFacts, CONFLICTS_QUERY } from "../../../shared/status/alerts.ts";
import { apiErrorOf, call } from "../api/http.ts";

type Overview = ClusterFacts & { readonly lab: LabJson | undefined };

/** Loads the overview's data together, so that it is consistent. Stops querying the lab once the node reports none. */
export class OverviewLoader {
  #mayHaveLab = true;

  async load(isAdmin: boolean): Promise<Overview> {
    const [cluster, { entries }, conflicts, lab] = await Promise.all([
      call(CLUSTER_API.status, {}),
      call(CLUSTER_API.lag, {}),
      // Not fatal: the page shows an alert if the tag conflicts cannot be loaded.
      call(REPOSITORIES_API.conflicts, { query: CONFLICTS_QUERY }).catch(() => undefined),
      isAdmin && this.#mayHaveLab ? this.#fetchLabStatus() : undefined,
    ]);
    return { cluster, lag: entries, conflicts, lab };
  }

  async #fetchLabStatus(): Promise<LabJson | undefined> {
    try {
      return await call(LAB_API.status, {});
    } catch (cause) {
      this.#mayHaveLab = !apiErrorOf(cause).isRefusal;
      return undefined;
    }
  }
}
