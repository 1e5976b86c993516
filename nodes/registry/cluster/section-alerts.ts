import type { AlertJson } from "../../../shared/api/cluster.ts";
import { distinctContents, SECTION_NAMES } from "../../../shared/auth/sections.ts";
import type { AccountDirectory } from "../../cluster/accounts/account-directory.ts";

export function sectionAlerts(directory: Pick<AccountDirectory, "section">): readonly AlertJson[] {
  return SECTION_NAMES.filter((name) => distinctContents(directory.section(name)).length > 1).map((name) => ({
    severity: "warning",
    kind: "access-section-conflict",
    summary: `the ${name} section has several versions, and only those whom all of them admit can log in`,
    cause: "it was applied on both sides of a partition, or has changed since the snapshot that was restored",
    advice: "run meridian access apply with the file as it should be",
  }));
}
