/** Two nodes send eight layers to two nodes that both keep them, under a bandwidth limit. */
import { RegionClient } from "../../support/clients/region-client.ts";
import { eventually } from "../../support/eventually.ts";
import { applyPolicy } from "../../support/fixtures/lazy-policy.ts";
import { pause } from "../harness/contestants.ts";
import { atMost, type Judgement } from "../harness/results.ts";
import { bytesOf, pushLikeDocker, uniqueImage } from "./images.ts";
import { addressOf, MIB } from "./link.ts";
import { startClock } from "./rounds.ts";
import { GIVE_UP_MS, StoreWatch, WATCHER } from "./store-watch.ts";
import { inTwoRegions } from "./two-regions.ts";

const LIMIT_BYTES_PER_SECOND = 4 * MIB;
const LIMITED_MS = 8_000;
const POLICY = JSON.stringify({
  replication: [{ match: "**", regions: { "*": "eager" }, copies: 2 }],
  bandwidth: [{ from: "eu", to: "us", limit: `${LIMIT_BYTES_PER_SECOND}B/s` }],
});

export async function judgeBandwidth(): Promise<readonly Judgement[]> {
  return await inTwoRegions({ far: "us", nodesEach: 2 }, async ({ cluster, authority }) => {
    const targets = cluster.nodes.filter(({ region }) => region === "us");
    const received = async (): Promise<number> => {
      const reading = targets.map(async (node) => await new RegionClient(node).metric("meridian_wan_bytes_total", {}));
      return (await Promise.all(reading)).reduce((sum, value) => sum + value);
    };
    const images = Array.from({ length: 8 }, () => uniqueImage("lazy/app", [8 * MIB]));
    for (const [index, image] of images.entries()) {
      await pushLikeDocker(addressOf(cluster.node(`eu-${1 + (index % 2)}`).registry), image);
    }
    await applyPolicy(cluster.node("eu").registry, POLICY);
    await eventually(async () => (await received()) > LIMIT_BYTES_PER_SECOND, GIVE_UP_MS);

    const [before, elapsedMs] = [await received(), startClock()];
    await pause(LIMITED_MS);
    const bytesPerSecond = (1000 * ((await received()) - before)) / elapsedMs();
    for (const { peer } of targets) {
      using watch = new StoreWatch(peer, await authority.issue(WATCHER));
      await watch.untilResident(images);
    }
    return [
      atMost("bandwidth limit error %", 100 * Math.abs(bytesPerSecond / LIMIT_BYTES_PER_SECOND - 1), 5),
      atMost("WAN bytes received / layers", (await received()) / bytesOf(images), 1.02),
    ];
  });
}
