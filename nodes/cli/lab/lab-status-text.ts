import type { LabStatus } from "../../../cluster-sim/lab/control.ts";
import type { FrontStatus } from "../../../cluster-sim/lab/front/front.ts";
import { formatDuration, formatSize } from "../../../shared/format.ts";
import { alignRight, formatTable } from "../terminal/table.ts";

const NODE_COLUMNS = ["REGION", "NODE", "PROCESS", "REGISTRY", "OPS", "LOG"];
const LINK_COLUMNS = ["FROM", "TO", alignRight("ONE WAY"), alignRight("BANDWIDTH"), "STATE"];
const BALANCER_COLUMNS = ["CLIENTS IN", "ADDRESS", "LEADS TO"];

type Link = LabStatus["links"][number];

export function labStatusText({ nodes, links, fronts = [], load }: LabStatus): string {
  const nodeRows = nodes.map(({ region, name, pid, state, isDiskFull, registry, ops, log }) => [
    region,
    name,
    `${pid ?? (state === "destroyed" ? state : "down")}${isDiskFull ? " (disk full)" : ""}`,
    registry,
    ops,
    log,
  ]);
  const linkRows = links.map((link) => [
    link.source,
    link.target,
    formatDuration(link.latencyMs),
    link.bytesPerSecond === undefined ? "" : `${formatSize(link.bytesPerSecond)}/s`,
    stateOf(link),
  ]);
  const balancerRows = fronts.map((balancer) => [balancer.region, balancer.address, describeBackends(balancer)]);
  const balancerText = balancerRows.length === 0 ? "" : `${formatTable(BALANCER_COLUMNS, balancerRows)}\n`;
  const loadText =
    load.acknowledged === 0
      ? ""
      : `\nload: acknowledged ${load.acknowledged}, everywhere ${load.everywhere}, lost ${load.lost}\n`;
  return `${formatTable(NODE_COLUMNS, nodeRows)}\n${balancerText}${formatTable(LINK_COLUMNS, linkRows)}${loadText}`;
}

export function describeBackends({ leadsTo, health }: FrontStatus): string {
  if (health === "silent") return "no node answers";
  return `${leadsTo.join(", ")}${health === "red" ? " (no check is green)" : ""}`;
}

function stateOf({ isCut, mode }: Link): string {
  if (isCut) return "cut";
  if (mode === "refuse") return "refused";
  return mode === "silent" ? "half-open" : "whole";
}
