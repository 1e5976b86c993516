/** The RTO and the RPO that a drill's report states. The tests share one cluster and run in order. */
import { glob, readFile, writeFile } from "node:fs/promises";
import { afterAll, beforeEach, expect, test } from "vitest";
import { VERSION } from "../../../../shared/version.ts";
import { startDrilledCluster } from "../../../support/drilled-cluster.ts";
import { config, image, layer } from "../../../support/fixtures/oci-fixtures.ts";

const cluster = await startDrilledCluster();
afterAll(async () => await cluster[Symbol.asyncDispose]());
beforeEach(cluster.untilSettled);

test("a sound cluster passes, with the shared name as the only address, and keeps nothing of the probe", async () => {
  const { exitCode, out, err } = await cluster.drill(`--yes --for 8s --through ${cluster.through()}`, {
    environment: {},
  });

  const report = await cluster.report();
  expect([exitCode, out], err).toEqual([
    0,
    expect.stringMatching(/^RTO .* planned failover[^]*drill of eu: passed\n$/m),
  ]);
  expect(report).toMatchObject({
    result: "passed",
    operator: "anonymous",
    audited: false,
    policy: { version: 1 },
    versions: { cli: VERSION, nodes: ["ap", "eu", "us"].map((region) => ({ region, version: VERSION })) },
    rto: { of: "planned failover", ms: expect.any(Number) },
    rpo: expect.arrayContaining([expect.objectContaining({ images: 1, lost: 0, rpoMs: 0 })]),
    failures: [],
    check: { read: { images: 1 } },
    clients: { movedTo: [{ node: "us-1", region: "us" }], backAtMs: expect.any(Number) },
  });
  expect(await readFile(cluster.html, "utf8")).toContain("<title>Failover drill of eu: passed</title>");
  expect([await cluster.isGreen("eu"), await cluster.lastEnd()]).toEqual([true, "passed"]);
  expect(await cluster.run("repos")).not.toContain("probe");
});

test("the RPO is unknown if the check finds that copies on which it relied are corrupt", async () => {
  const parts = [config("corrupt"), layer("corrupt", 2 ** 20)] as const;
  await cluster.nodes.eu.client.pushManifest("prod/db", "v1", image({ config: parts[0], layers: [parts[1]] }), parts);
  await cluster.run(`wait ${cluster.addressOf("eu")}/prod/db:v1 --regions all --level resident`);
  const sound = await cluster.drill("--yes --for 0s");
  for (const { dataFolder } of [cluster.nodes.us, cluster.nodes.ap]) {
    const [file = ""] = await Array.fromAsync(glob(`${dataFolder}/**/*${parts[1].digest.slice(-32)}`));
    await writeFile(file, Buffer.alloc(parts[1].bytes.length));
  }

  const corrupt = await cluster.drill("--yes --for 0s");

  expect([sound.exitCode, sound.out]).toEqual([0, expect.stringMatching(/^RPO +\d/m)]);
  expect([corrupt.exitCode, corrupt.out]).toEqual([1, expect.stringMatching(/^RPO +unknown +the check found/m)]);
  expect(await readFile(cluster.html, "utf8")).toMatch(/prod\/\*\*\)(?:<[^>]+>|\d|\s)+unknown/);
});
