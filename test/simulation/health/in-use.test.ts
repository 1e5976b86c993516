import { expect, test } from "vitest";
import { BlobStoreUnavailableError } from "../../../shared/disk-errors.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { manifestOf, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { layerOf, pull, push, twoNodes } from "./two-nodes.ts";

const VIEWER = { caller: { name: "ada", may: () => true, isClusterAdmin: () => true }, host: "registry.test" };

test("a region that cannot read its layers is not said to be able to start its images", async () => {
  const { eu, us, world, faulty } = await twoNodes("disk");
  const layer = layerOf("running");
  await world.run(push(eu, layer));
  const images = [{ reference: `${VIEWER.host}/app@${digestOf(manifestOf([layer]))}` }];
  const request = { list: "prod", region: "eu", images, caller: VIEWER.caller, hosts: [VIEWER.host] } as const;
  await eu.run(async ({ reportInUse }) => await reportInUse(request, SIGNAL));
  const listAtUs = async () =>
    await us.run(async ({ describeInUse }) => await describeInUse.one("prod", VIEWER, SIGNAL));
  await world.runFor(3_000);
  expect(await listAtUs()).toMatchObject({ canStart: "yes" });

  faulty.fail((method) => method === "BlobStore.open", new BlobStoreUnavailableError("it does not answer"));
  for (let attempt = 0; attempt < 10; attempt += 1) {
    await world.run(pull(eu, layer).catch(() => undefined));
    await world.runFor(1_000);
  }

  expect(await listAtUs()).toMatchObject({
    canStart: "unknown",
    images: [{ reason: "eu-1 cannot read a stored layer" }],
  });
});
