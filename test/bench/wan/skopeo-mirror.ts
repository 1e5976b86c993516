/**
 * What replication is compared with: `skopeo sync` between two docker-registries, over the same link. As with
 * our nodes, only what crosses the link uses TLS. skopeo runs beside the target, because a pull takes fewer round trips
 * than a push; SKOPEO=source moves it, and SKOPEO=off leaves it out.
 */
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { availability } from "../../support/runner/requirements.ts";
import { runAt } from "../../support/wan/wan-link.ts";
import type { Address } from "../harness/exchange.ts";
import { spreadOf, type WanResult } from "../harness/results.ts";
import { expectServed, pushLikeDocker, uniqueImage } from "./images.ts";
import { addressOf } from "./link.ts";
import { timed } from "./rounds.ts";
import { GIVE_UP_MS } from "./store-watch.ts";
import type { TwoRegions } from "./two-regions.ts";

const SKOPEO = ["skopeo", `--command-timeout=${GIVE_UP_MS}ms`];
const FLAGS = ["src", "dest"].flatMap((end) => [`--${end}=docker`, `--${end}-tls-verify=false`, `--${end}-no-creds`]);

export type SkopeoMirror = {
  readonly source: Address;
  /** Pushes `count` new images to the source, and syncs them. `totalMs` includes the pushes. */
  readonly run: (
    layerSizes: readonly number[],
    options?: { readonly count?: number; readonly through?: Address | undefined },
  ) => Promise<{ readonly syncMs: number; readonly totalMs: number }>;
};

/** Returns `undefined` without skopeo. */
export async function startSkopeoMirror({ pool, authority, link }: TwoRegions): Promise<SkopeoMirror | undefined> {
  const side = process.env["SKOPEO"] ?? "target";
  if (!["target", "source", "off"].includes(side)) throw new Error(`SKOPEO: \`${side}\` is not target, source or off`);
  if (side === "off" || !availability("skopeo").available) {
    process.stdout.write("skopeo does not run\n");
    return undefined;
  }

  const { certFile: certificate, keyFile: key } = (await authority.configure("mirror")).tls;
  const source = (await pool.startDockerRegistry("source", undefined, undefined, { site: link.source })).address;
  const target = (await pool.startDockerRegistry("target", undefined, undefined, { site: link.target })).address;
  const [nearSite, farSite] = side === "target" ? [link.target, link.source] : [link.source, link.target];
  // A docker-registry has one listener, so a second process serves the far one's folder with TLS.
  const far = await pool.startDockerRegistry(side === "target" ? "source" : "target", undefined, undefined, {
    tls: { certificate, key },
    site: farSite,
  });
  const exposed = addressOf(await link.expose(farSite, far.address.port));
  const [from, to] = side === "target" ? [exposed, target] : [source, exposed];

  let runs = 0;
  const run: SkopeoMirror["run"] = async (layerSizes, { count = 1, through = source } = {}) => {
    runs += 1;
    const repository = `mirror/run-${runs}`;
    const images = Array.from({ length: count }, () => uniqueImage(repository, layerSizes));
    // Naming the only tag saves skopeo the listing.
    const name = count === 1 ? `${repository}:${images[0]?.tag}` : repository;
    const ends = [`${from.host}:${from.port}/${name}`, `${to.host}:${to.port}/mirror`];
    const words = ["sync", "--insecure-policy", "--preserve-digests", ...FLAGS, ...ends];
    // An empty blob-info cache. Without the second variable, root would use the one of the whole machine.
    const env = {
      XDG_DATA_HOME: await mkdtemp(join(pool.folder, "skopeo-")),
      _CONTAINERS_ROOTLESS_UID: "1",
    };

    const pushMs = await timed(async () => {
      for (const image of images) await pushLikeDocker(through, image);
    });
    const syncMs = await timed(async () => await runAt(nearSite, [...SKOPEO, ...words], { env }));
    await expectServed(target, images);
    return { syncMs, totalMs: pushMs + syncMs };
  };
  return { source, run };
}

/** `ratios` are skopeo's times divided by ours, and `NaN` if it did not run. */
export function againstSkopeo(ratios: readonly number[]): WanResult["against"] {
  const ratio = spreadOf(ratios);
  return Number.isNaN(ratio.median) ? [] : [{ name: "skopeo sync", ratio }];
}
