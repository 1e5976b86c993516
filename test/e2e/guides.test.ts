/** Types each guide into a shell, and compares what each block prints with the output that follows it. */
import { describe, test } from "vitest";
import { PROJECT } from "../support/deploy/programs.ts";
import { typePage } from "../support/manual/typed-page.ts";
import { needs } from "../support/runner/requirements.ts";
import { keepCosignOffline } from "../support/security/offline-cosign.ts";

describe("the commands work as written, and print what the guide shows", needs("curl"), () => {
  test("tutorial", async () => await typePage("docs/tutorial.md", { cwd: PROJECT }));

  test("deployment", async () => await typePage("docs/deployment.md"));

  test("one-name", async () => await typePage("docs/one-name.md", { demo: "make demo FRONT=1" }));

  test("policy", async () => await typePage("docs/policy.md", { demo: "make demo" }));

  test("clean-up", async () => await typePage("docs/clean-up.md", { demo: "make demo" }));

  test("pipelines", async () => await typePage("docs/pipelines.md", { demo: "make demo SECURE=1" }));

  test("accounts", async () => await typePage("docs/accounts.md", { demo: "make demo SECURE=1" }));

  test("scanning", needs("cosign"), async () => {
    await keepCosignOffline();
    await typePage("docs/scanning.md", { demo: "make demo" });
  });

  test("upstreams", async () => await typePage("docs/upstreams.md", { demo: "make demo" }));

  test("edges", async () => await typePage("docs/edges.md", { demo: "make demo SECURE=1" }));

  test("moving-from-harbor", async () => await typePage("docs/moving-from-harbor.md", { demo: "make demo" }));

  test("backup", async () => await typePage("docs/backup.md", { demo: "make demo" }));

  test("on-call", async () => await typePage("docs/on-call.md", { demo: "make demo" }));

  test("drills", async () => await typePage("docs/drills.md", { demo: "make demo" }));
});
