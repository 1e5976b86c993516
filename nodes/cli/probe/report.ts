/** Result types of a probe, as printed by `--format json`, and their text form. */
import { formatDuration } from "../../../shared/format.ts";
import { formatLines } from "../terminal/table.ts";

export type StepName =
  | "tls"
  | "node"
  | "login"
  | "chunked-upload"
  | "whole-upload"
  | "range"
  | "manifest"
  | "pull"
  | "api"
  | "regions"
  | "health"
  | "clean-up";

/** `not used`: the cluster has the feature off, such as accounts. `left`: the clean-up could not remove everything. */
export type StepResult = "passed" | "failed" | "not examined" | "not used" | "left";

export type Step = {
  readonly step: StepName;
  readonly result: StepResult;
  /** The nodes that answered the step's requests. */
  readonly nodes: readonly string[];
  readonly tookMs: number;
  /** What was seen, or the cause of the failure. */
  readonly detail: string;
  readonly where?: string | undefined;
  readonly hint?: string | undefined;
};

const RESULT_WIDTH = 14;
const STEP_WIDTH = 16;

/** Formats one step. Not a table, because steps are printed as they finish, and errors are long. */
export function stepText({ step, result, nodes, tookMs, detail, where, hint }: Step): string {
  const by = nodes.length === 0 ? "" : ` [${nodes.join(", ")}; ${formatDuration(tookMs)}]`;
  const indent = " ".repeat(RESULT_WIDTH + STEP_WIDTH);
  const lines = [
    `${result.padEnd(RESULT_WIDTH)}${step.padEnd(STEP_WIDTH)}${detail}${by}`,
    ...(where === undefined ? [] : [`${indent}where: ${where}`]),
    ...(hint === undefined ? [] : [`${indent}try:   ${hint}`]),
  ];
  return formatLines(lines);
}
