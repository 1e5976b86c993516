/** Whole nodes, one per region, in a simulated world: wired as in production, on simulated ports, without HTTP. */

import { PLANES, type Plane } from "../../../cluster-sim/network/sim-link.ts";
import { SimDisk } from "../../../cluster-sim/ports/sim-disk.ts";
import type { World } from "../../../cluster-sim/world.ts";
import type { ImageReplication } from "../../../nodes/cluster/status/image-replication.ts";
import type { Node } from "../../../nodes/node.ts";
import { BLOB_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { OCI_IMAGE_INDEX, OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { LAZY_POLICY } from "../../support/fixtures/lazy-policy.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

export const REPO = parseRepositoryName("team/app");

const UNCONDITIONAL = { oneOf: undefined, noneOf: undefined };

export type Region = {
  readonly node: Node;
  /** What is wrong with the node's disk. */
  readonly storageFaults: StorageFaults;
  readonly pushBlob: (text: string, repo?: string) => Promise<Digest>;
  readonly pushImage: (tag: string, layers: readonly Digest[], layerSize?: number) => Promise<Digest>;
  /** Pushes an image or index. Returns its digest, or the codes with which it was refused. */
  readonly push: (tag: string, bytes: Buffer, options?: PushOptions) => Promise<Digest | Refused>;
  readonly headBlob: (digest: Digest, repo?: string) => Promise<unknown>;
  readonly pullBlob: (digest: Digest, repo?: string) => Promise<unknown>;
  readonly deleteBlob: (digest: Digest) => Promise<void>;
  readonly replicationOf: (tag: string) => Promise<ImageReplication>;
  readonly mount: (digest: Digest, from: string | undefined, to: string) => Promise<boolean>;
  readonly pullTag: (tag: string) => Promise<unknown>;
  readonly headTag: (tag: string) => Promise<unknown>;
};

type StorageFaults = { isFull: boolean; isUnreadable: boolean };

export type PushOptions = {
  readonly oneOf?: "any" | readonly string[];
  readonly noneOf?: "any" | readonly string[];
  readonly tags?: readonly string[];
};

export type Refused = { readonly status: number; readonly codes: readonly string[]; readonly detail: unknown };

export function imageOf(
  layers: readonly Digest[],
  config: Digest = digestOf(Buffer.from("{}")),
  notes?: string,
  layerSize = 2,
): Buffer {
  const part = (digest: Digest, mediaType: string, size = 2) => ({ mediaType, digest, size });
  return Buffer.from(
    JSON.stringify({
      schemaVersion: 2,
      mediaType: OCI_IMAGE_MANIFEST,
      config: part(config, "application/vnd.oci.image.config.v1+json"),
      layers: layers.map((layer) => part(layer, "application/vnd.oci.image.layer.v1.tar+gzip", layerSize)),
      ...(notes === undefined ? {} : { annotations: { notes } }),
    }),
  );
}

export function indexOf(children: readonly Digest[], mediaType = OCI_IMAGE_MANIFEST): Buffer {
  const manifests = children.map((digest) => ({ mediaType, digest, size: 2 }));
  return Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests }));
}

/** Runs `story` with one node in eu and one in us, which know each other. */
export async function inTwoRegions(
  story: (regions: {
    readonly eu: Region;
    readonly us: Region;
    readonly cut: (planes?: readonly Plane[]) => void;
    readonly heal: () => void;
    readonly settle: () => Promise<void>;
  }) => Promise<void>,
): Promise<void> {
  await inRegions(["eu", "us"], async ([eu, us], { world, network }) => {
    if (eu === undefined || us === undefined) throw new Error("a region was not started");
    const names = [eu.node.self.node, us.node.self.node] as const;
    await story({
      eu,
      us,
      cut: (planes = PLANES) => {
        network.cutOneWay(names[0], names[1], planes);
        network.cutOneWay(names[1], names[0], planes);
      },
      heal: () => network.heal(...names),
      settle: async () => await world.runFor(30_000),
    });
  });
}

/** Runs `story` where each of the regions has one node that knows all others. Blobs move only when they are pulled. */
export async function inRegions(
  names: readonly string[],
  story: (regions: readonly Region[], cluster: SimCluster) => Promise<void>,
): Promise<void> {
  const cluster = SimCluster.unstarted(names.map((name) => `${name}-1`));
  const { world, members } = cluster;
  const regions: Region[] = [];
  for (const member of members) regions.push(await startRegion(world, member));
  await world.runFor(5_000);
  for (const { node } of regions.slice(0, 1)) {
    await world.run(node.operations.applyPolicy.run({ text: LAZY_POLICY, actor: "test" }));
  }
  await world.runFor(1_000);
  await story(regions, cluster);
  await world.run(Promise.all(regions.map(async ({ node }) => await node.stop())));
}

async function startRegion(world: World, member: Member): Promise<Region> {
  const storageFaults = { isFull: false, isUnreadable: false };
  const disk = new SimDisk({
    isFull: () => storageFaults.isFull,
    fault: (operation) => (operation === "open" && storageFaults.isUnreadable ? new Error("EACCES") : undefined),
  });
  await member.start({ ports: { disk }, tunables: { blobInlineBytesMax: BLOB_INLINE_BYTES_MAX } });
  return { ...regionOf(world, member.node), storageFaults };
}

function regionOf(world: World, node: Node): Omit<Region, "storageFaults"> {
  const { operations } = node;
  const actor = "test";
  const pushBlob = async (text: string, repo: string = REPO): Promise<Digest> => {
    const bytes = Buffer.from(text);
    const digest = digestOf(bytes);
    const request = { repo: parseRepositoryName(repo), digest, body: once(bytes), actor };
    return (await world.run(operations.pushBlob(request, SIGNAL))).digest;
  };
  const push = async (tag: string, bytes: Buffer, { tags = [], ...precondition }: PushOptions = {}) => {
    const request = {
      repo: REPO,
      reference: parseReference(tag),
      tags: tags.map((text) => parseTag(text)),
      contentType: undefined,
      bytes,
      precondition: { ...UNCONDITIONAL, ...precondition },
      actor,
    };
    return await orRefusal(world.run(operations.pushManifest.run(request, SIGNAL)).then(({ digest }) => digest));
  };
  return {
    node,
    pushBlob,
    push,
    pushImage: async (tag, layers, layerSize) => {
      await pushBlob("{}");
      const digest = await push(tag, imageOf(layers, undefined, undefined, layerSize));
      if (typeof digest === "string") return digest;
      throw new Error(JSON.stringify(digest));
    },
    headBlob: async (digest, repo = REPO) =>
      await orRefusal(world.run(operations.headBlob.run(parseRepositoryName(repo), digest, SIGNAL))),
    pullBlob: async (digest, repo = REPO) =>
      await orRefusal(world.run(readBlob(node, parseRepositoryName(repo), digest))),
    deleteBlob: async (digest) => {
      await world.run(operations.deleteBlob({ repo: REPO, digest, actor }, SIGNAL));
    },
    replicationOf: async (tag) =>
      await world.run(operations.clusterView.replication(REPO, parseReference(tag), SIGNAL)),
    mount: async (digest, from, to) => {
      const source = from === undefined ? undefined : parseRepositoryName(from);
      const request = { repo: parseRepositoryName(to), digest, from: source, actor };
      return (await world.run(operations.mountBlob(request, SIGNAL))) !== undefined;
    },
    pullTag: async (tag) =>
      await orRefusal(world.run(operations.pullManifest.run(REPO, parseReference(tag))).then(({ digest }) => digest)),
    headTag: async (tag) =>
      await orRefusal(world.run(operations.pullManifest.head(REPO, parseReference(tag))).then(({ digest }) => digest)),
  };
}

async function readBlob(node: Node, repo: ReturnType<typeof parseRepositoryName>, digest: Digest) {
  const blob = await node.operations.pullBlob.run(repo, digest, SIGNAL);
  const parts: Buffer[] = [];
  try {
    for await (const chunk of blob.read({ start: 0, end: blob.size }, SIGNAL)) parts.push(Buffer.from(chunk));
  } finally {
    await blob.close();
  }
  return { text: Buffer.concat(parts).toString(), source: blob.source };
}

async function orRefusal<T>(answer: Promise<T>): Promise<T | Refused> {
  try {
    return await answer;
  } catch (error) {
    if (!(error instanceof RegistryError)) throw error;
    const codes = [error.code, ...error.others.map(({ code }) => code)];
    return { status: error.status, codes, detail: error.detail };
  }
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
