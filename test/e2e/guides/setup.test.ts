import { describe, test } from "vitest";
import { PROJECT } from "../../support/deploy/programs.ts";
import { typePage } from "../../support/manual/typed-page.ts";
import { needs } from "../../support/runner/requirements.ts";

describe("the commands work as written, and print what the guide shows", needs("curl"), () => {
  test("tutorial", async () => await typePage("docs/tutorial.md", { cwd: PROJECT }));

  test("deployment by hand", async () => await typePage("docs/reference/deployment.md"));

  test("one-name", async () => await typePage("docs/one-name.md", { demo: "make demo FRONT=1" }));
});
