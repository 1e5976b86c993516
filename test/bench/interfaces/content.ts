/**
 * What a timed cluster holds. Everything grows with the images: a tenth of them are in one repository, the others have a
 * repository for every three, and there is a robot for every hundred. Each image is scanned, each repository was pulled daily.
 */
import { findingNumber, resultWith } from "../../support/security/scan-results.ts";
import { fillWithImages } from "../harness/fill-with-images.ts";
import { fiveBlobs } from "../harness/push-images.ts";
import { fillWithTraffic } from "../traffic.ts";

export const LARGE_REPOSITORY = "bench/app0";
/** The one repository that `team` may pull. It is the last by name, so a search for it passes all others. */
export const TEAM_REPOSITORY = "team/app";
const AGE_MS = 2 * 3_600_000;
const FINDINGS = 10;

export async function fillStore(data: string, images: number): Promise<void> {
  const repositoryOf = (index: number): number =>
    index % 10 === 0 ? 0 : 1 + Math.floor((index - Math.ceil(index / 10)) / 3);
  const result = resultWith(Array.from({ length: FINDINGS }, (_, number) => findingNumber(number)));
  await fillWithImages(data, images, { blobsOf: fiveBlobs, ageMs: AGE_MS, repositoryOf, resultOf: () => result });
  await fillWithTraffic(data, repositoryOf(images - 1) + 1);
}

export function policyOf(upstreamUrl: string, mode: "lazy" | "eager"): string {
  return JSON.stringify({
    replication: [{ match: "bench/**", regions: { "*": mode } }],
    retention: [{ match: "bench/**", keepLast: 200_000 }],
    quotas: [{ match: "bench/**", size: "1TiB" }],
    limits: [{ to: "team", pullRate: "50MB/s" }],
    prices: [{ from: "*", to: "*", perGB: 0.02 }],
    upstreams: [{ prefix: "cache", url: upstreamUrl, follow: [{ match: "library/base", every: "24h" }] }],
  });
}

/** Returns an access file in which each of `count` robots may pull a repository of its own. */
export function robotsFileOf(name: string, count: number): string {
  const robots = Array.from({ length: count }, (_, index) => ({ name: `${name}-${index}` }));
  const grants = robots.map((robot, index) => ({ to: robot.name, allow: ["pull"], match: `bench/app${index}` }));
  return JSON.stringify({ name, robots, grants });
}
