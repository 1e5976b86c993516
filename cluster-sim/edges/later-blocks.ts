/**
 * Checks that a block at the hub reaches each image that an edge holds, outlasts an outage and a restart, and ends without
 * a download.
 */
import type { Node } from "../../nodes/node.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { parseReference, type RepositoryName } from "../../shared/oci/reference.ts";
import type { NodeHost } from "../host/node-host.ts";
import { imageWith, isMadeHere } from "../model/images.ts";
import type { Checking } from "./checking.ts";
import { serverOn } from "./edge-faults.ts";
import type { EdgeSite } from "./edge-site.ts";
import { imageName } from "./edge-store.ts";

const POLL_MS = 2_000;
/** The policy's replication, an evaluation at the hub, the edge's poll, and a second attempt. */
const REACH_MS_MAX = 40_000;
const { signal } = new AbortController();

type Deps = Checking & {
  readonly hosts: readonly NodeHost[];
  readonly sites: readonly EdgeSite[];
  readonly setBlocking: (isBlocking: boolean) => Promise<unknown>;
};

/** Call it when the faults are over, nothing is blocked, and the edges have what the hub shows. */
export async function checkLaterBlocks(deps: Deps): Promise<void> {
  const { world, hosts, sites, findings, setBlocking } = deps;
  await expectVerdicts(deps, false, REACH_MS_MAX);
  await setBlocking(true);
  await expectVerdicts(deps, true, REACH_MS_MAX);

  const held = sites.map(({ store }) => new Set(heldBy(deps, store).flatMap(({ digest }) => blobsOf(digest))));
  const requests = sites.map(({ link }) => link.requests.length);
  for (const { link, host } of sites) {
    link.routeTo(undefined);
    host.kill("power");
    await host.start();
  }
  await expectVerdicts(deps, true, 0);

  for (const { link } of sites) link.routeTo(serverOn(world.prngFor("after the block").pick(hosts)));
  await setBlocking(false);
  await expectVerdicts(deps, false, REACH_MS_MAX);
  for (const [at, { link, host }] of sites.entries()) {
    const reads = link.requests.slice(requests[at]).filter(({ call }) => call === "readBlob" || call === "readRange");
    const isRepeated = reads.some(({ name = "" }) => held[at]?.has(name) === true);
    findings.expect(!isRepeated, "edges block as their hub does", () => `${host.name} has downloaded a layer again`);
  }
}

async function expectVerdicts(deps: Deps, isBlocking: boolean, withinMs: number): Promise<void> {
  const { world, sites, findings } = deps;
  const endMs = world.nowMs + withinMs;
  while (true) {
    const wrong = await Array.fromAsync(sites, async (site) => await wrongVerdicts(deps, site, isBlocking));
    if (wrong.flat().length === 0 || world.nowMs >= endMs) {
      for (const what of wrong.flat()) findings.add("edges block as their hub does", what);
      return;
    }
    await world.delay(POLL_MS);
  }
}

async function wrongVerdicts(deps: Deps, { host, store }: EdgeSite, isBlocking: boolean): Promise<readonly string[]> {
  const { hub, count } = deps;
  const isBlocked = (digest: Digest): boolean => isBlocking && hub.isVulnerable(digest);
  const wrong: string[] = [];
  for (const { repo, digest } of heldBy(deps, store)) {
    if (isBlocked(digest)) count("checked blocks");
    const others = store.oracle.manifestKeys().filter((one) => one.repo === repo && isMadeHere(one.digest));
    const passing = others.filter((one) => !isBlocked(one.digest) || !hub.oracle.isLinked(repo, one.digest));
    const shared = new Set(passing.flatMap((one) => blobsOf(one.digest)));
    const own = imageWith(digest)
      .blobs.map((blob) => digestOf(blob))
      .filter((blob) => !isBlocked(digest) || !shared.has(blob));
    const refused = await host.ask(async (node) => await refusalsAt(node, repo, digest, own));
    if (refused.every((one) => one === isBlocked(digest))) continue;
    wrong.push(`${host.name} ${isBlocked(digest) ? "serves" : "refuses"} ${imageName(digest)}, or a layer of it`);
  }
  return wrong;
}

function heldBy({ hub }: Deps, store: EdgeSite["store"]) {
  return store.oracle
    .manifestKeys()
    .filter(
      ({ repo, digest }) => isMadeHere(digest) && store.isWhole(repo, digest) && hub.oracle.isLinked(repo, digest),
    );
}

function blobsOf(manifest: Digest): readonly string[] {
  return imageWith(manifest).blobs.map((blob) => digestOf(blob));
}

async function refusalsAt(
  { operations }: Node,
  repo: RepositoryName,
  manifest: Digest,
  blobs: readonly Digest[],
): Promise<readonly boolean[]> {
  const refused = [await isRefused(operations.pullManifest.run(repo, parseReference(manifest)))];
  for (const blob of blobs) {
    refused.push(await isRefused(operations.pullBlob.run(repo, blob, signal).then(async (one) => await one.close())));
  }
  return refused;
}

async function isRefused(read: Promise<unknown>): Promise<boolean> {
  try {
    await read;
    return false;
  } catch (cause) {
    if (cause instanceof RegistryError && cause.message.includes("CVE-2099-1")) return true;
    throw cause;
  }
}
