import { expect, onTestFinished, test } from "vitest";
import { startLab } from "../../../cluster-sim/lab/lab.ts";
import { type } from "../../support/clients/cli-session.ts";
import { applyPolicy } from "../../support/fixtures/lazy-policy.ts";

const RATE = String.raw`[\d.]+KiB/s, about \w+ left`;

test("replication, status and wait show the rate and the time left of a layer's copy", async () => {
  const lab = await startLab({ regions: ["eu", "us"], latencies: "none" });
  onTestFinished(async () => await lab.stop());
  const { registry } = lab.node("eu");
  const image = `${registry}/model:v1`;
  await applyPolicy(registry, "replication: [{ match: '**', minRegions: 1 }]");
  await type(["push", "-q", "sample:big:16MiB", image]);
  await applyPolicy(
    registry,
    "{ replication: [{ match: '**', regions: { '*': eager } }], bandwidth: [{ from: eu, to: us, limit: 50KB/s }] }",
  );
  const outputOf = (words: string[]) => expect.poll(async () => (await type(words)).out, { timeout: 30_000 });

  await outputOf(["replication", image]).toMatch(new RegExp(`^us +pullable +1 .* it is being copied: ${RATE}$`, "m"));
  await outputOf(["status", "--server", registry]).toMatch(new RegExp(`MiB still to copy at ${RATE}`));
  const wait = ["wait", image, "--level", "resident", "--timeout", "1s"];
  const [shown, quiet] = await Promise.all([wait, [...wait, "-q"]].map((words) => type(words, { isTerminal: true })));

  expect(shown?.err).toMatch(new RegExp(`us: \\d+MiB to copy; ${RATE}`));
  expect(quiet?.err).not.toContain("to copy");
});
