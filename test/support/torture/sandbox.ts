/**
 * Runs a scenario in a process with namespaces of its own, so that its mounts and child processes end with it, however
 * it ends. `enter-sandbox.ts` starts it with the name of a scenario and its options; the report goes to standard output.
 *
 *   sandbox.ts SCENARIO JSON
 */
import process from "node:process";

import { type Options, SCENARIOS } from "./scenarios/scenarios.ts";

const [name = "", json = "{}"] = process.argv.slice(2);
const options: Options = JSON.parse(json);
const scenario = SCENARIOS.get(name);
if (scenario === undefined) throw new Error(`no such scenario: ${name}`);

// The parent holds the other end of standard input; when it is gone, nobody wants the report.
process.stdin.on("end", () => process.exit(1)).resume();

const report = await scenario(options);
process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit(0));
