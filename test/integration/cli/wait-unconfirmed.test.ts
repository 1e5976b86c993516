import { expect, onTestFinished, test } from "vitest";
import { startLab } from "../../../cluster-sim/lab/lab.ts";
import { type } from "../../support/clients/cli-session.ts";

test("wait names the members of its regions that it could not confirm, and keeps its exit code", async () => {
  const lab = await startLab({ regions: ["eu", "us:2"], latencies: "none" });
  onTestFinished(async () => await lab.stop());
  const image = `${lab.node("eu").registry}/app:v1`;
  await lab.node("us-2").kill();
  await type(["push", "-q", "sample:hello", image]);

  // It returns when us-2 has been declared dead.
  const all = await type(["wait", image, "--timeout", "2m", "--format", "json"]);
  const quiet = await type(["wait", image, "--quiet"]);
  const eu = await type(["wait", image, "--regions", "eu", "--format", "json"]);

  expect([all.exitCode, JSON.parse(all.out)]).toMatchObject([0, { reached: true, unconfirmed: ["us-2"] }]);
  expect(quiet).toMatchObject({ exitCode: 0, err: expect.stringContaining("could not confirm us-2") });
  expect([JSON.parse(eu.out), eu.err]).toMatchObject([{ unconfirmed: [] }, expect.not.stringContaining("us-2")]);
});
