/** What a drill finds out and shows before it changes anything, and when it refuses to begin. */
import { ACCOUNTS_API } from "../../../shared/api/accounts.ts";
import type { ClusterJson } from "../../../shared/api/cluster.ts";
import { POLICIES_API } from "../../../shared/api/policies.ts";
import { REGION_LOSS_API, type RegionLossJson, type SelectionJson } from "../../../shared/api/region-loss.ts";
import { formatDuration, pluralize } from "../../../shared/format.ts";
import { isFormerMember } from "../../../shared/status/members.ts";
import { RemoteError } from "../../platform/registry-client/remote-error.ts";
import type { ManagementClient } from "../remote/management-client.ts";
import { CliError, EXIT, usageError } from "../terminal/cli-error.ts";
import type { CountLine } from "../terminal/progress.ts";
import type { Plan } from "./report/observations.ts";
import type { ReportFiles } from "./report/report-files.ts";

/** @throws {CliError} usage, unless `region` has a member. */
export function expectRegion({ members }: ClusterJson, region: string): void {
  const regions = new Set(members.flatMap((member) => (isFormerMember(member) ? [] : (member.region ?? []))));
  if (regions.has(region)) return;
  throw usageError(`no member is in the region ${region}`, `write one of ${[...regions].toSorted().join(", ")}`);
}

/** @throws {CliError} if no image is selected. */
export async function assessLoss(
  server: ManagementClient,
  query: SelectionJson,
  progress: CountLine,
  signal: AbortSignal,
): Promise<RegionLossJson> {
  const loss = await server.request(REGION_LOSS_API.assess, { query, progress }, signal).catch((cause: unknown) => {
    throw cause instanceof RemoteError && cause.status === 400 ? usageError(cause.message, cause.hint) : cause;
  });
  if (loss.selected > 0) return loss;
  const hint = "meridian repos lists the repositories; prod/** matches all that are below prod";
  throw new CliError({ exitCode: EXIT.notFound, what: `${loss.images} selects no image`, hint });
}

/** The verdict of `--dry-run`. @throws {CliError} unless every selected image is known to survive. */
export function expectNoLoss({ lost, region, complete, unreachable }: RegionLossJson): void {
  if (lost.count > 0) {
    const what = `${pluralize(lost.count, "image")} would be lost with ${region}`;
    throw new CliError({ exitCode: EXIT.partial, what, hint: "meridian replication IMAGE says where it is, and why" });
  }
  if (complete) return;
  const what = `the loss may be greater, because ${unreachable.join(", ")} could not be asked`;
  throw new CliError({ exitCode: EXIT.unreachable, what, hint: "see meridian status" });
}

/** Returns who runs the drill, and under which policy. @throws {CliError} denied, unless that is an administrator. */
export async function readAuthority(
  server: ManagementClient,
  signal: AbortSignal,
): Promise<Pick<Plan, "operator" | "hasAccounts" | "policy">> {
  const { name, accounts, admin } = await server.request(ACCOUNTS_API.whoami, {}, signal);
  if (accounts && !admin) {
    const hint = "log in as an administrator; --dry-run needs only view";
    throw new CliError({ exitCode: EXIT.denied, what: `${name} may not run a drill`, where: server.host, hint });
  }
  return {
    operator: name,
    hasAccounts: accounts,
    policy: (await server.request(POLICIES_API.state, {}, signal)).current,
  };
}

/** Returns why the drill must not begin. The nodes check again for another drill, and for a healthy region. */
export function refusalOf({ region, cluster, loss }: Plan, isForced: boolean): CliError | undefined {
  const refuse = (what: string, hint: string) => new CliError({ exitCode: EXIT.conflict, what, hint });
  if (cluster.drill !== undefined) {
    const { actor = "somebody", region: drilled } = cluster.drill;
    return refuse(`${actor} is running a drill of ${drilled}`, "wait for it, or end it with meridian members undrain");
  }
  if (!loss.survivors.some(({ healthy }) => healthy)) {
    return refuse(`no healthy region could take the clients of ${region}`, "see meridian status");
  }
  if (isForced) return undefined;
  // A node that is only cut off from the others passes its health check, so a load balancer would send it clients.
  const silent = loss.unreachable.filter((node) => !loss.nodes.includes(node));
  if (silent.length > 0) {
    return refuse(
      `${silent.join(", ")} could not be asked, and may get the clients of ${region} without having their images`,
      "see meridian status; add --force if the load balancers cannot reach them either",
    );
  }
  if (loss.refused.length === 0) return undefined;
  const globs = loss.refused.map(({ match }) => match).join(", ");
  return refuse(
    `the policy would refuse pulls and pushes of ${globs} for the clients that leave ${region}`,
    "add --force if those may fail during the drill",
  );
}

export function stepLines(plan: Plan, through: string | undefined, files: ReportFiles): readonly string[] {
  const { region, isDrain, loss, cluster } = plan;
  const [nodes, span] = [loss.nodes.join(", "), formatDuration(plan.forMs)];
  const steps = [
    isDrain
      ? `drain ${nodes} for ${span}, and longer if the check of the images takes longer; real clients move to another region`
      : `drain nothing, and measure for ${span}, while you stop ${nodes}`,
    through === undefined
      ? "measure no client, and so no RTO, because --through is missing"
      : `push and pull an image of its own at ${through}, and remove it afterwards`,
    `check ${pluralize(loss.selected, "image")} at nodes outside ${region}`,
    ...(isDrain ? [`undrain ${region}${through === undefined ? "" : ", and wait until the clients are back"}`] : []),
    `write ${files.html} and ${files.json}${files.replaced.length === 0 ? "" : `, which replaces ${files.replaced.join(" and ")}`}`,
  ];
  return [`In the cluster ${cluster.cluster}, the drill will:`, ...steps.map((step) => `  - ${step}`)];
}
