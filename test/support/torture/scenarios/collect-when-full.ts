/** Frees a disk that has no byte left by deleting and purging, at a node that has a healthy peer. */
import { mkdir, statfs, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { startLab } from "../../../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../../../cluster-sim/lab/mesh.ts";
import { ReserveFiles } from "../../../../nodes/platform/blobs/reserve-files.ts";
import { UPLOAD_FREE_BYTES_MIN } from "../../../../shared/limits.ts";
import { type } from "../../clients/cli-session.ts";
import { RegionClient } from "../../clients/region-client.ts";
import { eventually } from "../../eventually.ts";
import { BYTES } from "../harness/ballast.ts";

const WITHIN_MS = 60_000;

export type CollectWhenFullReport = { readonly freeBlocksWhenFull: number; readonly purged: string };

/** `place/eu-1` must be a small file system. @throws when a command fails, or pushes do not resume. */
export async function collectWhenFull(place: string, isRestarted: boolean): Promise<CollectWhenFullReport> {
  await using cleanUp = new AsyncDisposableStack();
  const lab = await startLab({ regions: ["eu", "us"], latencies: "none", dataDirectory: place });
  cleanUp.defer(async () => await lab.stop());
  const eu = lab.node("eu");
  const [folder, client] = [join(place, eu.name), new RegionClient(eu)];
  const meridian = async (...words: readonly string[]): Promise<string> => {
    const { exitCode, out, err } = await type(words, { environment: { MERIDIAN_SERVER: `http://${eu.registry}` } });
    if (exitCode !== 0) throw new Error(`${words.join(" ")}: ${out}${err}`);
    return out.trim();
  };
  const restartAfter = async (work: () => Promise<unknown>): Promise<void> => {
    await eu.kill();
    await work();
    await eu.restart();
    await isMeshedWithin(lab.nodes, WITHIN_MS);
  };
  const isReady = async (): Promise<boolean> => (await fetch(`http://${eu.ops}/readyz`)).ok;

  // The node itself would take 18 seconds.
  await restartAfter(async () => {
    const reserve = await ReserveFiles.open(folder);
    while (!reserve.isFullyAllocated()) await reserve.take();
  });
  await writeFile(join(place, "policy.yaml"), 'replication: [{ match: "**", minRegions: 1 }]');
  await meridian("policy", "apply", join(place, "policy.yaml"));
  await client.pushImage("app", ["large"], [Buffer.alloc(UPLOAD_FREE_BYTES_MIN)]);
  const image = `app@${await meridian("digest", "app:large")}`;

  await BYTES.fill(folder);
  // A change from the peer makes the node release most of its reserve, and whoever fills the disk takes that too.
  await new RegionClient(lab.node("us")).pushImage("other", ["v1"], [Buffer.from("layer")]);
  await eventually(async () => !(await isReady()), WITHIN_MS);
  await mkdir(join(folder, "more"));
  await BYTES.fill(join(folder, "more"));
  const { bavail: freeBlocksWhenFull } = await statfs(folder);
  if (isRestarted) await restartAfter(async () => {});

  await meridian("rm", image);
  await meridian("gc", "run");
  const purged = await meridian("gc", "purge", "--trash");
  await eventually(isReady, WITHIN_MS);
  await client.pushImage("app", ["next"], [Buffer.alloc(100_000)]);
  return { freeBlocksWhenFull, purged };
}
