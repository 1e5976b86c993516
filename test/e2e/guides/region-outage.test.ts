import { test } from "vitest";
import { typePage } from "../../support/manual/typed-page.ts";

test("a hotfix is released while one of two regions is down, as the guide shows", { timeout: 300_000 }, async () => {
  await typePage("docs/region-outage.md", { demo: "make demo REGIONS=eu,us" });
});
