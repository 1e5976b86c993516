/** A simulated hub, and edges that follow it with deltas. */
import { gzipSync } from "node:zlib";
import { expect } from "vitest";
import { unlessAborted } from "../../../nodes/cluster/runtime/deadline.ts";
import { runDeltaJob } from "../../../nodes/protocol/delta/codec.ts";
import type { DeltaIo, DeltaJob } from "../../../shared/cluster/delta-job.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Content, config, content, image, noise } from "../../support/fixtures/oci-fixtures.ts";
import { push } from "../../support/simulated/exporting.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";

type HubScene = {
  readonly cluster: SimCluster;
  readonly world: SimCluster["world"];
  readonly hub: Member;
  readonly codec: { delayMs: number; jobs: number; aborted: number };
  readonly release: (tag: string | undefined, layers: readonly Content[], waitMs?: number) => Promise<Content>;
};

type EdgeScene = Awaited<ReturnType<SimCluster["startEdge"]>> & {
  /** Where each download of a delta began. */
  readonly offsets: readonly number[];
  readonly arrivalOf: (layer: Content) => "missing" | "plain" | "delta";
};

export type Scene = HubScene & EdgeScene & { readonly first: Content };

export const repo = parseRepositoryName("shop/app");
export const KIB = 1024;
export const TAR = "application/vnd.oci.image.layer.v1.tar";
export const [OLD, NEW] = [layerOf("app", 1), layerOf("app", 2)];

/** The versions of one name share their first `sharedKib`. */
export function layerOf(name: string, version: number, sharedKib = 32, ownKib = 1): Content {
  const parts = [noise(sharedKib * KIB, name), noise(ownKib * KIB, `${name} ${version}`)];
  return content(gzipSync(Buffer.concat(parts)), `${TAR}+gzip`);
}

export async function startHub(names = ["eu-1"]): Promise<HubScene> {
  const codec = { delayMs: 0, jobs: 0, aborted: 0 };
  const deltaCodec = async (job: DeltaJob, io: DeltaIo, signal: AbortSignal): Promise<void> => {
    codec.jobs += 1;
    await unlessAborted(cluster.world.delay(codec.delayMs), signal).finally(() => {
      if (signal.aborted) codec.aborted += 1;
    });
    await runDeltaJob(job, io);
  };
  const cluster = await SimCluster.start(names, { ports: { deltaCodec } });
  const [hub, { world }] = [cluster.at("eu-1"), cluster];
  const release = async (tag: string | undefined, layers: readonly Content[], waitMs = 5_000): Promise<Content> => {
    const manifest = image({ config: config("app"), layers });
    await push(hub, tag === undefined ? repo : `${repo}:${tag}`, [manifest, [config("app"), ...layers]]);
    await world.runFor(waitMs);
    return manifest;
  };
  return { cluster, world, hub, codec, release };
}

export async function startEdge(cluster: SimCluster, name = "shop-1", settings: object = {}): Promise<EdgeScene> {
  const { edge, link } = await cluster.startEdge(name, { deltas: true, tags: "v*" }, settings, {
    deltaLayerBytesMin: 0,
  });
  const offsets: number[] = [];
  link.deltasAt = ({ operations: { serveDeltas } }) => ({
    status: async (...request) => await serveDeltas.status(...request),
    open: async (remote, read, caller) => {
      offsets.push(read.offset);
      return await serveDeltas.open(remote, read, caller);
    },
  });
  const arrivalOf = ({ bytes, digest }: Content): "missing" | "plain" | "delta" => {
    if (!edge.disk.image().has(digestOf(bytes))) return "missing";
    const calls = link.requests.filter((request) => request.name === digest).map(({ call }) => call);
    return calls.includes("readBlob") || calls.includes("readRange") ? "plain" : "delta";
  };
  await cluster.world.runFor(10_000);
  return { edge, link, offsets, arrivalOf };
}

/** An edge that holds `v1` with these layers. */
export async function following(layers = [OLD], names = ["eu-1"], edgeSettings: object = {}): Promise<Scene> {
  const started = await startHub(names);
  const first = await started.release("v1", layers);
  return { ...started, first, ...(await startEdge(started.cluster, "shop-1", edgeSettings)) };
}

export async function expectNothingLeft(...members: readonly Member[]): Promise<void> {
  for (const member of members) {
    await member.stop();
    expect([member.timersPending, await member.run(member.disk.staged)]).toEqual([0, []]);
  }
}

/** Returns the cause of each delta that the edge has missed. */
export function missesOf({ telemetry }: Member): readonly string[] {
  return ["unsuitable", "unavailable", "timeout", "overtaken", "no-space", "failed"].flatMap((cause) =>
    Array.from({ length: telemetry.read("meridian_delta_misses_total", { cause }) }, () => cause),
  );
}
