/** A first pull through a tunnel, and over the peer port. Each way has two nodes and a link of its own. */
import { probe } from "../../support/runner/requirements.ts";
import { SkippedCell } from "../harness/report.ts";
import { atLeast, spreadOf, type WanResult } from "../harness/results.ts";
import { pullAtNearNode, pushLazily, warmUp } from "./first-pull.ts";
import { bytesOf } from "./images.ts";
import { describeLink, longLink, MIB, scaled } from "./link.ts";
import { figuresOf, inRounds } from "./rounds.ts";
import { inTwoRegions, type TwoRegions } from "./two-regions.ts";

const LAYOUT = { far: "ap", shape: longLink(150, 0) } as const;
/** The tunnel's speed, as a share of the direct link's. */
const AIM = 0.8;

export const TUNNEL_PULLS = [
  { cell: "wan-tunnel-layers", layers: 6, layerMiB: 16 },
  { cell: "wan-tunnel-large", layers: 1, layerMiB: 192 },
] as const;

export async function measureTunnel({ cell, layers, layerMiB }: (typeof TUNNEL_PULLS)[number]): Promise<WanResult> {
  if (!probe("nginx").available || process.platform !== "linux") throw new SkippedCell("it needs nginx on Linux");
  const layerBytes = scaled(layerMiB * MIB);
  const sizes = Array.from({ length: layers }, () => layerBytes);
  const measure = async (direct: TwoRegions, tunnelled: TwoRegions): Promise<WanResult> => {
    for (const regions of [direct, tunnelled]) await warmUp(regions);
    const rounds = await inRounds(async (round) => {
      const beforeMs = round % 2 === 1 ? await timeFirstPull(direct, sizes) : undefined;
      const tunnelMs = await timeFirstPull(tunnelled, sizes);
      return { tunnelMs, directMs: beforeMs ?? (await timeFirstPull(direct, sizes)) };
    });

    const ratio = spreadOf(rounds.map(({ directMs, tunnelMs }) => directMs / tunnelMs));
    return {
      cell,
      about: `${layers} × ${layerBytes / MIB} MiB through nginx, ${describeLink(direct.link)}`,
      rounds: rounds.length,
      figures: figuresOf(rounds, {
        "first pull through the tunnel, s": ({ tunnelMs }) => tunnelMs / 1000,
        "first pull over the peer port, s": ({ directMs }) => directMs / 1000,
      }),
      against: [{ name: "direct link", ratio }],
      judgements: [atLeast(`${cell} to the direct link`, ratio, AIM)],
    };
  };
  return await inTwoRegions(
    LAYOUT,
    async (direct) =>
      await inTwoRegions({ ...LAYOUT, hasTunnels: true }, async (other) => await measure(direct, other)),
  );
}

/** @throws if the far node has an ingress, and the layers have bypassed it. */
async function timeFirstPull(regions: TwoRegions, layerSizes: readonly number[]): Promise<number> {
  const { ingress } = regions.cluster.node("eu");
  const image = await pushLazily(regions, layerSizes);
  const before = (await ingress?.writtenBytes()) ?? 0;
  const { firstMs } = await pullAtNearNode(regions, image);
  if (ingress === undefined || (await ingress.writtenBytes()) - before >= bytesOf([image])) return firstMs;
  throw new Error("the layers did not pass the ingress");
}
