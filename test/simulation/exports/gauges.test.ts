import { expect, test } from "vitest";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { built, push, TO } from "../../support/simulated/exporting.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";

test("the gauges show how long a rule has been behind, and end with the rule", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const eu = cluster.at("eu-1");
  const gaugesAfter = async (ms: number) => {
    await cluster.world.runFor(ms);
    const labels = { rule: "exports[0]" };
    return {
      images: eu.telemetry.read("meridian_sync_behind_images", labels),
      minutes: Math.round(eu.telemetry.read("meridian_sync_behind_seconds", labels) / 60),
      problems: eu.telemetry.read("meridian_sync_problems", labels),
    };
  };
  cluster.target.fault = () => new UpstreamError("unreachable", "no route");
  await cluster.apply({ exports: [{ match: "prod/**", to: TO }] });
  await push(eu, "prod/app:v1", built("1"));

  const failing = await gaugesAfter(300_000);
  await cluster.apply({});

  expect(failing).toEqual({ images: 1, minutes: 5, problems: 1 });
  expect(await gaugesAfter(10_000)).toEqual({ images: 0, minutes: 0, problems: 0 });
});
