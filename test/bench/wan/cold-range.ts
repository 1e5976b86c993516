/** Reads the last kilobyte of a layer that is in another region. */
import { atMost, type Judgement, medianOf } from "../harness/results.ts";
import { positive } from "../harness/variables.ts";
import { pushLikeDocker, uniqueImage } from "./images.ts";
import { MIB } from "./link.ts";
import { timed } from "./rounds.ts";
import { inTwoRegions } from "./two-regions.ts";

export async function judgeColdRange(): Promise<readonly Judgement[]> {
  const image = uniqueImage("lazy/app", [Math.ceil(positive("WAN_MIB", 256) / 4) * MIB]);
  return await inTwoRegions({ far: "us" }, async ({ cluster, source, watch, roundTripMs }) => {
    await pushLikeDocker(source, image);
    await watch.untilKnown([image]);
    const url = `http://${cluster.node("us").registry}/v2/${image.repository}/blobs/${image.layers[0]?.digest}`;
    const readEnd = async (): Promise<void> => {
      const response = await fetch(url, { headers: { Range: "bytes=-1024" } });
      const isCold = response.headers.get("meridian-source") === "peer:eu";
      if ((await response.bytes()).length !== 1024 || !isCold) throw new Error(`no cold range: ${response.status}`);
    };
    const durationsMs = await Array.fromAsync({ length: 5 }, async () => await timed(readEnd));
    return [atMost("cold range, round trips", medianOf(durationsMs) / roundTripMs, 3)];
  });
}
