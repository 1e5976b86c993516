import { describe, test } from "vitest";
import { typePage } from "../../support/manual/typed-page.ts";
import { needs } from "../../support/runner/requirements.ts";

describe("the commands work as written, and print what the guide shows", needs("curl"), () => {
  test("policy", async () => await typePage("docs/policy.md", { demo: "make demo" }));

  test("clean-up", async () => await typePage("docs/clean-up.md", { demo: "make demo" }));

  test("images in use", async () => await typePage("docs/images-in-use.md", { demo: "make demo" }));
});
