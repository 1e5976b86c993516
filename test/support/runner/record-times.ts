/** `make test-times`: takes the times of the last run into the recorded ones. Files that did not run keep theirs. */
import { existsSync } from "node:fs";
import { LAST_RUN, RECORDED, readSeconds, writeSeconds } from "./file-seconds.ts";

/** The order of shorter files does not matter, and their times would only churn. */
const SECONDS_MIN = 3;

const merged = new Map([...readSeconds(RECORDED), ...readSeconds(LAST_RUN)]);
writeSeconds(
  RECORDED,
  new Map(merged.entries().filter(([file, { seconds }]) => seconds >= SECONDS_MIN && existsSync(file))),
);
