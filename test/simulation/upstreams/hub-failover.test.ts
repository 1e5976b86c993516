import { expect, test } from "vitest";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { built, push, statusAt } from "../../support/simulated/exporting.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";

test("an edge follows another node of its hub when the first one dies, and then serves the release offline", async () => {
  const hub = await SimCluster.start(["eu-1", "us-1"]);
  const [eu, us, release] = [hub.at("eu-1"), hub.at("us-1"), built("second")];
  const { edge, link } = await hub.startEdge("shop-1");
  await push(eu, "shop/app:stable", built("first"));
  await hub.world.runFor(10_000);
  expect(await statusAt(edge)).toMatchObject({ state: "current", copied: 1 });

  await eu.crash();
  link.balance(() => us);
  const digest = await push(us, "shop/app:stable", release);
  await hub.world.runFor(10_000);
  link.routeTo(undefined);

  const pulling = edge.node.operations.pullManifest.run(parseRepositoryName("shop/app"), parseReference("stable"));
  expect(await hub.world.run(pulling)).toMatchObject({ digest });
  for (const { bytes } of release[1]) await edge.pull("shop/app", bytes);
});
