import { buffer } from "node:stream/consumers";
import { describe, expect, onTestFinished, test } from "vitest";
import { SimUpstreams } from "../../cluster-sim/ports/sim-upstreams.ts";
import { World } from "../../cluster-sim/world.ts";
import { byDigest, byTag } from "../../nodes/platform/registry-client/registry-client.ts";
import { HttpUpstreams } from "../../nodes/platform/upstreams/http-upstreams.ts";
import type { UpstreamSource } from "../../nodes/ports/upstream-source.ts";
import type { Upstreams } from "../../nodes/ports/upstreams.ts";
import { digestOf } from "../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../shared/oci/reference.ts";
import { artifact, descriptorOf, image, layer } from "../support/fixtures/oci-fixtures.ts";
import { FAULTS, startHttpUpstream } from "../support/upstreams/http-upstream.ts";

const LAYER = layer("contract", 100_000);
const IMAGE = image({ layers: [LAYER] });
const SBOM = artifact(IMAGE, "application/spdx+json");
const READ = { digest: digestOf(LAYER.bytes), size: LAYER.bytes.length, offset: 0 };
const V1 = byTag(parseTag("v1"));
const remote = parseRepositoryName("app");
const { signal } = new AbortController();

type Subject = {
  readonly port: Upstreams;
  readonly source: UpstreamSource;
  readonly run: <Value>(work: Promise<Value>) => Promise<Value>;
  readonly kill: () => void;
};

async function real(): Promise<Subject> {
  const upstream = await startHttpUpstream();
  const port = new HttpUpstreams({ environment: {} });
  onTestFinished(async () => await upstream[Symbol.asyncDispose]());
  onTestFinished(async () => await port.close());
  upstream.store(remote, "v1", IMAGE, [LAYER]);
  upstream.store(remote, SBOM.digest, SBOM);
  const kill = (): void => {
    upstream.fault = FAULTS.down;
  };
  return { port, source: { url: upstream.url, remote }, run: async (work) => await work, kill };
}

async function simulated(): Promise<Subject> {
  const world = new World();
  const upstreams = new SimUpstreams(world);
  const source = { url: "https://upstream.test", remote };
  const upstream = upstreams.at(source.url);
  upstream.publish("app:v1", IMAGE.bytes, [LAYER.bytes]);
  upstream.publish("app", SBOM.bytes);
  return {
    port: upstreams.portOf("eu-1"),
    source,
    run: async (work) => await world.run(work),
    kill: () => upstream.kill(),
  };
}

describe.for([
  { name: "upstreams over HTTP", open: real },
  { name: "simulated upstreams", open: simulated },
])("$name", ({ open }) => {
  test("give manifests byte for byte, blobs from any offset, tags and referrers", async () => {
    const { port, source, run } = await open();
    const digest = digestOf(IMAGE.bytes);

    expect(await run(port.resolve(source, V1, signal))).toBe(digest);
    for (const reference of [V1, byDigest(digest)]) {
      expect(await run(port.manifest(source, reference, signal))).toEqual(IMAGE);
    }
    expect(await run(port.blobSize(source, READ.digest, signal))).toBe(READ.size);
    for (const offset of [0, 70_000]) {
      const bytes = await run(buffer(port.readBlob(source, { ...READ, offset }, signal)));
      expect(digestOf(bytes)).toBe(digestOf(LAYER.bytes.subarray(offset)));
    }
    expect(await run(port.tags(source, signal))).toEqual(["v1"]);
    expect(await run(port.referrers(source, digest, signal))).toEqual([
      { ...descriptorOf(SBOM), artifactType: "application/spdx+json" },
    ]);
  });

  test("give ranges of a blob, also several that share a connection", async () => {
    const { port, source, run } = await open();
    const spans = [
      { start: 0, end: 1 },
      { start: 1, end: 70_000 },
      { start: 70_000, end: READ.size },
    ];

    const parts = await run(
      Promise.all(
        spans.map(async (span) => await buffer(port.readRange(source, { ...READ, span, connection: 1 }, signal))),
      ),
    );

    expect(digestOf(Buffer.concat(parts))).toBe(READ.digest);
  });

  test("tell what is absent from what is out of reach", async () => {
    const { port, source, run, kill } = await open();
    const other = { ...source, remote: parseRepositoryName("other") };
    const outcomes = async () =>
      await run(
        Promise.allSettled([
          port.resolve(other, V1, signal),
          port.manifest(other, V1, signal),
          port.blobSize(other, READ.digest, signal),
          port.tags(other, signal),
          port.referrers(other, READ.digest, signal),
          buffer(port.readBlob(other, READ, signal)),
        ]),
      );

    const absent = { status: "fulfilled", value: undefined };
    expect(await outcomes()).toMatchObject([
      absent,
      absent,
      absent,
      absent,
      { value: [] },
      { reason: { kind: "missing" } },
    ]);
    kill();
    expect(await outcomes()).toMatchObject(
      Array.from({ length: 6 }, () => ({ reason: { name: "UpstreamError", kind: "unreachable" } })),
    );
  });

  test("end a call with the reason of its signal", async () => {
    const { port, source, run } = await open();
    const [controller, reason] = [new AbortController(), new Error("gone")];

    const call = port.resolve(source, V1, controller.signal);
    controller.abort(reason);

    await expect(run(call)).rejects.toBe(reason);
  });
});
