import type { HostDeps } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import type { HubHistory } from "./hub-history.ts";

/** What the checkers of the scenario `edges` share. */
export type Checking = Pick<HostDeps, "world" | "note"> & {
  readonly hub: HubHistory;
  readonly findings: Findings;
  /** Counts what was examined, for the last line of a sweep. */
  readonly count: (what: string) => void;
};
