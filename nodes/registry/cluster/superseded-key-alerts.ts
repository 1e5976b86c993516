/** Tells of the members' keys that a section has superseded: see `shared/config/superseded/`. */
import type { AlertJson } from "../../../shared/api/cluster.ts";
import { fingerprintOf } from "../../../shared/auth/oidc-in-force.ts";
import { isInCluster } from "../../../shared/cluster/member.ts";
import { rulesIn } from "../../../shared/config/superseded/published-oidc.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { AccountDirectory } from "../../cluster/accounts/account-directory.ts";
import type { MemberDescription } from "./describe-members.ts";

type Deps = {
  readonly accounts: { readonly directory: Pick<AccountDirectory, "section" | "providersByNode"> };
  readonly policy: Pick<PolicyView, "hasHadWebhooks">;
};

const KEYS = ["auth.oidc", "auth.sso", "webhooks"] as const;
type Key = (typeof KEYS)[number];

/** Whether no node goes by this configuration key, or a key below it, any more. */
export function isIgnoredKey({ accounts: { directory }, policy }: Deps, key: string): boolean {
  if (key === "auth.oidc") return directory.section("oidc") !== undefined;
  if (key === "webhooks") return policy.hasHadWebhooks();
  return isBelow(key, "auth.sso") && directory.section("sso") !== undefined;
}

export function supersededKeyAlerts(deps: Deps, members: readonly MemberDescription[]): readonly AlertJson[] {
  return KEYS.flatMap((key) => [...alertsFor(key, valuesOf(deps, members, key), isIgnoredKey(deps, key))]);
}

/** `values` has a text for each member that is known to have the key, and an empty one for each that lacks it. */
function* alertsFor(key: Key, values: ReadonlyMap<string, string>, isIgnored: boolean): Generator<AlertJson> {
  const nodes = [...values.keys()].toSorted();
  const having = nodes.filter((node) => values.get(node) !== "").join(", ");
  if (having === "") return;
  if (isIgnored) {
    const keepAuth = key === "webhooks" ? "" : "; if nothing else under auth turns accounts on, write required: true";
    const summary = `${key} is ignored in the configuration of ${having}`;
    const cause = "the cluster has a section for that";
    yield { severity: "warning", kind: "superseded-key-ignored", summary, cause, advice: `delete the key${keepAuth}` };
    return;
  }

  const home = key === "webhooks" ? "the policy" : "the access file";
  const advice = `move it to ${home} once all members are upgraded; meridian config migrate prints the section`;
  const groups = [...Map.groupBy(nodes, (node) => values.get(node))];
  if (groups.length > 1) {
    const sides = groups.map(([value, group]) => `${group.join(", ")}${value === "" ? " (none)" : ""}`);
    const summary = `the nodes differ in ${key}: ${sides.join(" against ")}`;
    const cause = key === "auth.oidc" ? "every member accepts the rules of every other" : "each node goes by its own";
    yield { severity: "warning", kind: "superseded-key-differs", summary, cause, advice };
  }
  yield { severity: "warning", kind: "superseded-key", summary: `${key} is still set per node, at ${having}`, advice };
}

/** OIDC rules are replicated, and so known also of a member that is down. The other keys are in its report. */
function valuesOf({ accounts }: Deps, members: readonly MemberDescription[], key: Key): ReadonlyMap<string, string> {
  const providers = accounts.directory.providersByNode();
  const values = new Map<string, string>();
  for (const { node, status, report } of members) {
    if (node === undefined || (status !== undefined && !isInCluster(status))) continue;
    if (key === "auth.oidc") {
      const rules = [...rulesIn(providers.get(node) ?? { oidc: [] })];
      values.set(node, rules.map(({ rule }) => fingerprintOf(rule)).join());
    } else if (report?.settings !== undefined) {
      const set = Object.entries(report.settings).filter(([name, value]) => isBelow(name, key) && value !== "");
      // Each region may have its own console.
      const compared = set.filter(([name]) => name !== "auth.sso.consoleUrls").map((pair) => pair.join());
      values.set(node, compared.toSorted().join());
    }
  }
  return values;
}

function isBelow(name: string, key: Key): boolean {
  return name === key || name.startsWith(`${key}.`);
}
