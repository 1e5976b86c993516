/** A node that is killed while it copies an upload, whose digest it does not know yet. */
import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { bytesOf } from "../../support/simulated/pulling-node.ts";
import { manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { EAGER, tag } from "./placing.ts";

const MIB = 1024 * 1024;
const LAYER = bytesOf(32 * MIB);
const repo = parseRepositoryName("app");

/** The client sends 1 MiB a second. The streamer is killed when it has half of the layer. */
async function killedHalfway() {
  const cluster = await SimCluster.start(["eu-1", "us-1"], { wan: { bytesPerSecond: 4 * MIB } });
  await cluster.apply({ replication: [{ ...EAGER, writeConcern: { regions: 2 } }] });
  const [{ world }, eu, us] = [cluster, cluster.at("eu-1"), cluster.at("us-1")];
  const body = async function* (): AsyncGenerator<Uint8Array> {
    for (let offset = 0; offset < LAYER.length; offset += MIB / 4) {
      await world.delay(250);
      yield LAYER.subarray(offset, offset + MIB / 4);
    }
  };
  const { id } = await eu.run(async ({ uploads }) => await uploads.start(repo, "test"));
  const request = { repo, id, range: undefined, signal: SIGNAL, digest: digestOf(LAYER), actor: "test" };
  const uploading = eu.node.operations.uploads.finish({ ...request, body: body() });
  await world.runFor(16_000);
  expect(cluster.wanBytes("eu", "us") / MIB).toBeGreaterThan(14);
  await us.kill();
  return { cluster, world, eu, us, uploading };
}

test.each([
  { when: "while the upload runs", downMs: 2_000 },
  { when: "after the upload has ended", downMs: 120_000 },
])("a streamer that restarts $when resumes its copy", async ({ downMs }) => {
  const { cluster, world, eu, us, uploading } = await killedHalfway();

  await world.runFor(downMs);
  await us.start();
  await world.run(uploading);

  expect(await tag(eu, "app:v1", manifestOf([LAYER]))).toBeUndefined();
  expect(cluster.holders(LAYER)).toEqual(["eu-1", "us-1"]);
  expect(cluster.wanBytes("eu", "us") / MIB).toBeLessThan(34);
  expect(await us.disk.staged()).toEqual([]);
});

test("a streamer removes the bytes of an upload that it hears no more of", async () => {
  const { cluster, world, us, uploading } = await killedHalfway();
  await world.run(uploading);
  await us.start();
  await world.runFor(60_000);
  expect(await us.disk.staged()).toHaveLength(1);

  await cluster.suspendFor(3_600_000);

  expect(await us.disk.staged()).toEqual([]);
});
