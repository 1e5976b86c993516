import { CLUSTER_API, type ClusterJson } from "../../../shared/api/cluster.ts";
import { LAB_API, type LabJson } from "../../../shared/api/lab.ts";
import { type ConflictsJson, REPOSITORIES_API } from "../../../shared/api/repositories.ts";
import { apiErrorOf, call } from "../api/http.ts";
import type { LagEntry } from "./topology.ts";

type Overview = {
  readonly cluster: ClusterJson;
  readonly lag: readonly LagEntry[];
  readonly conflicts: ConflictsJson;
  readonly lab: LabJson | undefined;
};

/** Loads the parts of the overview together, so that they agree. It asks for a lab until the node says there is none. */
export class OverviewLoader {
  #mayHaveLab = true;

  async load(isAdmin: boolean): Promise<Overview> {
    const [cluster, { entries }, conflicts, lab] = await Promise.all([
      call(CLUSTER_API.status, {}),
      call(CLUSTER_API.lag, {}),
      call(REPOSITORIES_API.conflicts, { query: { n: "10" } }),
      isAdmin && this.#mayHaveLab ? this.#lab() : undefined,
    ]);
    return { cluster, lag: entries, conflicts, lab };
  }

  async #lab(): Promise<LabJson | undefined> {
    try {
      return await call(LAB_API.status, {});
    } catch (cause) {
      this.#mayHaveLab = !apiErrorOf(cause).isRefusal;
      return undefined;
    }
  }
}
