import { describe, test } from "vitest";
import { typePage } from "../../support/manual/typed-page.ts";
import { needs } from "../../support/runner/requirements.ts";

describe("the commands work as written, and print what the guide shows", needs("curl"), () => {
  test("upstreams", async () => await typePage("docs/upstreams.md", { demo: "make demo" }));

  test("edges", async () => await typePage("docs/edges.md", { demo: "make demo SECURE=1" }));

  test("moving-from-harbor", async () => await typePage("docs/moving-from-harbor.md", { demo: "make demo" }));
});
