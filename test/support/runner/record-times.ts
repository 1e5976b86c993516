/** `make test-times`: takes the times of the last run into the recorded ones. Files that did not run keep theirs. */
import { existsSync } from "node:fs";
import process from "node:process";
import { filesIn } from "./budget.ts";
import { LAST_RUN, nameOf, RECORDED, readTimes, writeTimes } from "./file-seconds.ts";

const measured = existsSync(LAST_RUN) ? readTimes(LAST_RUN) : [];
if (measured.length === 0) {
  process.stderr.write("make test-times: no file passed in full in the last run\ntry: make test FILES=PATH\n");
  process.exit(1);
}
const latest = new Map([...readTimes(RECORDED), ...measured].map((time) => [nameOf(time), time]));
writeTimes(
  RECORDED,
  filesIn("all").flatMap((file) => latest.get(nameOf(file)) ?? []),
);
process.stdout.write(`Recorded the times of ${measured.length} files.\n`);
