/** The lab's startup banner and help text. `fronts` are the per-region load balancers. */

import { dirname, relative } from "node:path";
import { fileURLToPath } from "node:url";
import type { FrontStatus } from "../../../cluster-sim/lab/front/front.ts";
import { LAB_COMMANDS } from "../../../cluster-sim/lab/lab-command.ts";
import { WAN } from "../../../cluster-sim/lab/network.ts";
import { packageFile } from "../../../shared/package-files.ts";
import { whyConsoleIsMissing } from "../../http/site/console-build.ts";
import { shellWord } from "../terminal/shell-word.ts";
import { LabAccess } from "./lab-access.ts";
import { describeBackends } from "./lab-status-text.ts";

const LAUNCHER = fileURLToPath(packageFile("nodes/cli/meridian"));

type Node = { readonly name: string; readonly region: string; readonly registry: string };

export type Banner = {
  readonly nodes: readonly Node[];
  readonly fronts?: readonly FrontStatus[];
  readonly dataDirectory: string;
  readonly isKept: boolean;
  readonly latency: "wan" | "none";
  /** host:port of the lab's control API. */
  readonly control: string;
  /** Offset added to the default ports when one of them is in use. */
  readonly portOffset: number;
};

export function bannerText({
  nodes,
  fronts = [],
  dataDirectory,
  isKept,
  latency,
  control,
  portOffset,
}: Banner): string {
  const access = new LabAccess(dataDirectory);
  const network = Object.entries(WAN).map(([pair, ms]) => `${pair.replace("-", "⇄")} ${ms} ms`);
  return [
    ...nodeLines(nodes, access),
    ...balancerLines(fronts, access),
    "",
    consoleLine(nodes, access),
    `  network  ${latency === "wan" ? network.join(", ") : "no latency"}`,
    `  data     ${dataDirectory}${isKept ? "" : " (deleted when the lab stops)"}`,
    `  control  http://${control}`,
    ...(portOffset === 0 ? [] : [`  ports    moved by ${portOffset}, because a default port is in use`]),
    "",
    "Type in another terminal:",
    ...nextCommands(fronts[0]?.address ?? nodes[0]?.registry, access),
    "",
    "Type here: cut eu us, lag, heal, status, load 5/s, help, quit",
    "",
  ].join("\n");
}

/** Returns the banner for `lab up --detach`. */
export function detachedText({
  nodes,
  fronts = [],
  dataDirectory,
}: Pick<Banner, "nodes" | "fronts" | "dataDirectory">): string {
  const access = new LabAccess(dataDirectory);
  const program = programName();
  return [
    ...nodeLines(nodes, access),
    ...balancerLines(fronts, access),
    "",
    consoleLine(nodes, access),
    "",
    "Try next:",
    ...nextCommands(fronts[0]?.address ?? nodes[0]?.registry, access),
    "",
    `${program} lab status shows more; ${program} lab down stops it`,
    "",
  ].join("\n");
}

export function helpText(): string {
  const commands = [
    ...LAB_COMMANDS,
    { form: "status", summary: "nodes, links, and what each node knows" },
    { form: "lag", summary: "replication lag between nodes" },
    { form: "quit", summary: "stop the lab and clean up" },
  ];
  const width = Math.max(...commands.map(({ form }) => form.length));
  return commands.map(({ form, summary }) => `  ${form.padEnd(width)}  ${summary}\n`).join("");
}

function nodeLines(nodes: readonly Node[], access: LabAccess): readonly string[] {
  return nodes.map(
    ({ name, region, registry }) => `  ${region.padEnd(4)} ${name.padEnd(6)} ${access.urlOf(registry).origin}`,
  );
}

function balancerLines(fronts: readonly FrontStatus[], access: LabAccess): readonly string[] {
  const lines = fronts.map(
    (balancer) =>
      `  clients in ${balancer.region.padEnd(4)} ${access.urlOf(balancer.address).origin} → ${describeBackends(balancer)}`,
  );
  return lines.length === 0 ? [] : ["", ...lines];
}

function consoleLine([first]: readonly Node[], access: LabAccess): string {
  const url = first === undefined ? "" : access.urlOf(first.registry).href;
  const missing = whyConsoleIsMissing();
  return `  console  ${url}${missing === undefined ? "" : ` (${missing})`}`;
}

function nextCommands(registry: string | undefined, access: LabAccess): readonly string[] {
  const image = `${registry}/hello:v1`;
  const login = [
    `  export MERIDIAN_CA_FILE=${shellWord(access.caFile)}`,
    `  ${programName()} login ${registry} -u admin --password-stdin < ${shellWord(access.passwordFile)}`,
  ];
  return [
    ...(access.isSecure ? login : []),
    `  ${programName()} push sample:hello ${image}`,
    `  ${programName()} wait ${image} --regions all`,
  ];
}

/** How to call this program from the user's working directory. */
function programName(): string {
  const path = relative(process.cwd(), LAUNCHER);
  const isOnPath = (process.env["PATH"] ?? "").split(":").includes(dirname(LAUNCHER));
  return isOnPath || path.startsWith("..") ? "meridian" : path;
}
