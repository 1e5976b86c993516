/** Three regions that collect garbage with the shortest periods, and next to no pause between cycles. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../cluster-sim/lab/mesh.ts";
import { type } from "../support/clients/cli-session.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";

export const WITHIN_MS = 90_000;
/** Large enough to be a file. */
export const LAYER_BYTES = 20_000;

type CollectingLab = {
  readonly lab: Lab;
  /** Types a command that must succeed at eu, and returns its output. */
  readonly meridian: (...words: readonly string[]) => Promise<string>;
  /** Counts the files of these layers on all disks. */
  readonly filesOf: (layers: readonly Buffer[]) => Promise<number>;
  readonly expectPulledEverywhere: (repo: string, reference: string, layers: readonly Buffer[]) => Promise<void>;
};

/** The lab lasts until the end of the test file. */
export async function startCollectingLab(): Promise<CollectingLab> {
  const gc = { grace: "1s", trash: "500ms", interval: "50ms" };
  const lab = await startLab({ latencies: "none", configuration: { gc } });
  afterAll(async () => await lab.stop());
  await isMeshedWithin(lab.nodes, WITHIN_MS);
  return {
    lab,
    meridian: async (...words) => {
      const { exitCode, out, err } = await type([...words, "--server", `http://${lab.node("eu").registry}`]);
      expect(exitCode, out + err).toBe(0);
      return out;
    },
    filesOf: async (layers) => {
      const listing = lab.nodes.map(
        async ({ name }) => await readdir(join(lab.dataDirectory, name, "blobs"), { recursive: true }),
      );
      const endings = new Set(layers.map((layer) => sha256(layer).slice(-32)));
      return (await Promise.all(listing)).flat().filter((path) => endings.has(path.slice(-32))).length;
    },
    expectPulledEverywhere: async (repo, reference, layers) => {
      for (const client of lab.nodes.map((node) => new RegionClient(node))) {
        expect(await client.digestOf(repo, reference)).toBeDefined();
        for (const layer of layers) expect((await client.pullBlob(repo, sha256(layer))).isIntact).toBe(true);
      }
    },
  };
}
