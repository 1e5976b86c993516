/** The first pull of `wan-pull-large`, from a holder that has the layer only in its bucket, where requests cost money. */
import { RegionClient } from "../../support/clients/region-client.ts";
import { availability } from "../../support/runner/requirements.ts";
import { S3Server } from "../../support/servers/s3-server.ts";
import { pause } from "../harness/contestants.ts";
import { SkippedCell } from "../harness/report.ts";
import { medianAtMost, type WanResult } from "../harness/results.ts";
import { pullAtNearNode, pushLazily, warmUp } from "./first-pull.ts";
import { BYTES_PER_BYTE_MAX, describeLink, longLink, MIB, scaled } from "./link.ts";
import { figuresOf, inRounds } from "./rounds.ts";
import { inTwoRegions } from "./two-regions.ts";

/** Long enough for a node to close the connections of the last pull. */
const IDLE_MS = 6_000;

export async function measureS3Holder(): Promise<WanResult> {
  const { available, reason } = availability("seaweedfs");
  if (!available) throw new SkippedCell(reason);
  const bytes = scaled(192 * MIB);
  await using s3 = await S3Server.start();
  return await inTwoRegions({ far: "ap", shape: longLink(200, 0), s3 }, async (regions) => {
    const holder = new RegionClient(regions.cluster.node("eu"));
    const countRequests = async (): Promise<number> => await holder.metric("meridian_s3_requests_total", {});
    await warmUp(regions);
    const rounds = await inRounds(async () => {
      const [image] = await Promise.all([pushLazily(regions, [bytes]), pause(IDLE_MS)]);
      const before = await countRequests();
      return { ...(await pullAtNearNode(regions, image)), requests: (await countRequests()) - before };
    });

    const carried = rounds.map(({ bytesPerByte }) => bytesPerByte);
    return {
      cell: "wan-s3",
      about: `a layer of ${bytes / MIB} MiB from a holder on S3, ${describeLink(regions.link)}`,
      rounds: rounds.length,
      figures: figuresOf(rounds, {
        "first pull at the near node, s": ({ firstMs }) => firstMs / 1000,
        "requests to the bucket": ({ requests }) => requests,
      }),
      against: [],
      judgements: [medianAtMost("wan-s3, bytes on the link per byte", carried, BYTES_PER_BYTE_MAX)],
    };
  });
}
