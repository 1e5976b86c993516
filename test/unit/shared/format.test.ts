import { expect, test } from "vitest";
import { formatAge, pluralize } from "../../../shared/format.ts";

test("An age is shown in its largest unit, and a negative one as the future", () => {
  expect([59_999, 320_000, -7_200_000].map(formatAge)).toEqual(["just now", "5 min ago", "in 2 h"]);
});

test("Only a count of one is singular", () => {
  expect([0, 1, 12_000].map((count) => pluralize(count, "tag"))).toEqual(["0 tags", "1 tag", "12,000 tags"]);
});
