import { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { putMark } from "../../../nodes/storage/metadata/node-marks.ts";
import type { Member, SimCluster } from "./sim-cluster.ts";

/** Changes a mark in the data directory of a stopped member. */
export async function setMark(
  { world }: SimCluster,
  { kv, clock, telemetry, node }: Member,
  name: Parameters<typeof putMark>[1],
  value: number,
): Promise<void> {
  const write = async (): Promise<void> => {
    const metadata = await Metadata.open({ kv, clock, telemetry, random: world.prngFor("mark") }, node.self);
    await metadata.transact("test", async (transaction) => putMark(transaction, name, value));
    await metadata.close();
  };
  await world.run(write());
  kv.reopen();
}
