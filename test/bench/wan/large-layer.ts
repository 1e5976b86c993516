/** One large layer from a client beside the node. It may travel during the upload, so the clock starts at its first byte. */

import { medianAtMost, type WanResult } from "../harness/results.ts";
import { positive } from "../harness/variables.ts";
import { copyAlone } from "./eager-copy.ts";
import { uniqueImage } from "./images.ts";
import { describeLink, linkMs, MIB } from "./link.ts";
import { figuresOf, inPairedRounds } from "./rounds.ts";
import { againstSkopeo, startSkopeoMirror } from "./skopeo-mirror.ts";
import { inTwoRegions, pushUntilResident } from "./two-regions.ts";

const LINK_TIMES_MAX = 1.15;

export async function measureLargeLayer(): Promise<WanResult> {
  const bytes = Math.ceil(positive("WAN_MIB", 256)) * MIB;
  return await inTwoRegions({ far: "us" }, async (regions) => {
    const mirror = await startSkopeoMirror(regions);
    // Opens the connection for blobs, which nodes keep.
    await pushUntilResident(regions, uniqueImage("eager/warm-up", [4 * MIB]));
    const rounds = await inPairedRounds(
      async (round) => ({
        ...(await pushUntilResident(regions, uniqueImage("eager/app", [bytes]))),
        ...(await copyAlone(regions, uniqueImage(`lazy/app-${round}`, [bytes]))),
      }),
      async () => (await mirror?.run([bytes]))?.totalMs,
    );

    const linkTimes = rounds.map(({ residentMs }) => residentMs / linkMs(bytes));
    return {
      cell: "wan-resident",
      about: `a layer of ${bytes / MIB} MiB, ${describeLink(regions.link)}; compared from the upload's first byte`,
      rounds: rounds.length,
      figures: figuresOf(rounds, {
        "the link's time, s": () => linkMs(bytes) / 1000,
        "first byte to resident, s": ({ residentMs }) => residentMs / 1000,
        "the manifest's answer to resident, s": ({ residentMs, pushedMs }) => (residentMs - pushedMs) / 1000,
        "the copy alone, s": ({ copyMs }) => copyMs / 1000,
        "the copy alone / the link's time": ({ copyMs }) => copyMs / linkMs(bytes),
        "push and skopeo sync, s": ({ skopeoMs }) => skopeoMs / 1000,
      }),
      against: againstSkopeo(rounds.map(({ skopeoMs, residentMs }) => skopeoMs / residentMs)),
      judgements: [medianAtMost("wan-resident, first byte to resident / the link's time", linkTimes, LINK_TIMES_MAX)],
    };
  });
}
