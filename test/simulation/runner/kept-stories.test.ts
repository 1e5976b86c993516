/** Replays the stories that once failed. The field `found` of each file says how. */
import { readdirSync } from "node:fs";
import { expect, test } from "vitest";
import { findingsOf, KEPT_STORIES } from "../../support/simulated/simulate.ts";

test.for(readdirSync(KEPT_STORIES))("whole nodes keep every promise in the story %s", async (file) => {
  expect(await findingsOf(["--replay", `${KEPT_STORIES}${file}`])).toEqual([]);
});
