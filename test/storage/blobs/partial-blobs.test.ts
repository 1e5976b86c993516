import { expect, test } from "vitest";
import { PARTIAL_TTL_MS, PartialBlobs } from "../../../nodes/storage/blobs/partial-blobs.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { PullingNode } from "../../support/simulated/pulling-node.ts";

test("the bytes of a copy that nobody resumes are removed in time, also by a later process", async () => {
  const node = await PullingNode.start({ holders: [] });
  const { world, disk } = node;
  const first = new PartialBlobs(node);
  const staging = await world.run(first.stage(digestOf(Buffer.from("large")), 2 ** 20, true));
  await world.run(staging.append(Buffer.from("la")));
  await world.run(first.release(staging, true));
  await first.stop();

  new PartialBlobs(node).start();
  await world.runFor(PARTIAL_TTL_MS - 1_000);
  expect(await world.run(disk.staged())).toEqual([{ name: staging.name, size: 2 }]);

  await world.runFor(2_000);
  expect(await world.run(disk.staged())).toEqual([]);
});
