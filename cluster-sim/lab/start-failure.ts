import { isJsonObject } from "../../shared/encoding/json.ts";

const TAIL_LINES = 5;

export class NodeStartError extends Error {
  override readonly name = "NodeStartError";
}

/**
 * Explains why a node ended, from what it wrote since its start. The first line is the cause: the command's own error,
 * else the last error in the log, else `ending`, which says how the process ended.
 */
export function explainStartFailure(output: string, ending: string): string {
  const lines = output.split("\n").filter((line) => line.trim() !== "");
  // The second form is Node's own, for an error before the command runs.
  const message = lines.findIndex((line) => /^(?:meridian serve|\w*Error(?: \[\w+\])?):/.test(line));
  if (message >= 0) return lines.slice(message).join("\n");
  const logged = lines.map(errorIn).findLast((error) => error !== undefined);
  return [logged ?? ending, ...lines.slice(-TAIL_LINES)].join("\n");
}

function errorIn(line: string): string | undefined {
  const entry = parsed(line);
  if (!isJsonObject(entry) || (entry["level"] !== "error" && entry["level"] !== "fatal")) return undefined;
  const { event, error, problem } = entry;
  const detail = isJsonObject(error) ? error["message"] : problem;
  return [event, detail].filter((part) => typeof part === "string").join(": ");
}

function parsed(line: string): unknown {
  try {
    return JSON.parse(line);
  } catch {
    return undefined;
  }
}
