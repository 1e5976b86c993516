import { expect, test } from "vitest";
import { explainStartFailure } from "../../../cluster-sim/lab/start-failure.ts";

const INFO = JSON.stringify({ level: "info", event: "the store is open" });
const CRASH = JSON.stringify({ level: "error", event: "internal error", error: { message: "no such row" } });

test.for([
  ["meridian serve: the port is in use", [INFO, "meridian serve: the port is in use", "  try:   another", INFO]],
  ["internal error: no such row", [INFO, CRASH, INFO]],
  ["SyntaxError [ERR_SYNTAX]: expected }", ["file:///main.ts:1", "^", "SyntaxError [ERR_SYNTAX]: expected }"]],
  ["SIGKILL", [INFO, '{"level":"err']],
  ["SIGKILL", []],
] as const)("the explanation of a failed start begins with its cause: %s", ([cause, lines]) => {
  expect(explainStartFailure(lines.join("\n"), "SIGKILL").split("\n")[0]).toBe(cause);
});
