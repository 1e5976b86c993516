/** The part of `make check` that keeps the gate within its budget. */
import process from "node:process";
import { BUDGET_SECONDS, breachesOfBudget, filesIn, totalSeconds } from "./budget.ts";
import { RECORDED, readTimes } from "./file-seconds.ts";

const [files, times] = [filesIn("basic", "gate"), readTimes(RECORDED)];
const breaches = breachesOfBudget(files, times, BUDGET_SECONDS);
if (breaches.length === 0) {
  process.stdout.write(`The gate's ${files.length} files take ${totalSeconds(files, times)} of ${BUDGET_SECONDS} s.\n`);
} else {
  process.stderr.write(`${breaches.join("\n\n")}\n`);
  process.exitCode = 1;
}
