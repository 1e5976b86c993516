import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { LinkDirection } from "../../../cluster-sim/lab/link-direction.ts";
import { LinkProxy } from "../../../cluster-sim/lab/link-proxy.ts";
import { eventually } from "../../support/eventually.ts";
import { config, digestOf, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";
import { rangeOf } from "../../support/servers/vendor-registry.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { startHttpUpstream } from "../../support/upstreams/http-upstream.ts";
import { portTo } from "./http-port.ts";

const SMALL = layer("small", 1_000);
const LARGE = layer("large", 16 * 1024 * 1024);
const SPAN = { start: 100, end: 200 };
const PART = SMALL.bytes.subarray(SPAN.start, SPAN.end);
const RANGE = { "content-range": "bytes 100-199/1000" };

test.for([
  ["the whole blob", { bytes: SMALL.bytes }, "invalid"],
  ["another range", rangeOf(SMALL.bytes, "bytes=0-99"), "invalid"],
  ["too few bytes", { status: 206, headers: RANGE, bytes: PART.subarray(1) }, "invalid"],
  ["too many bytes", { status: 206, headers: RANGE, bytes: SMALL.bytes }, "invalid"],
  ["bytes from a peer", { status: 206, headers: { ...RANGE, "meridian-source": "peer:us" }, bytes: PART }, "missing"],
] as const)("a range that is answered with %s fails", async ([, answer, kind]) => {
  await using server = await startScriptedServer(() => answer);

  await expect(buffer(portTo(`http://${server.host}`).range(SMALL, SPAN))).rejects.toMatchObject({ kind });
});

test("no byte is taken from a server that ignores the range", async () => {
  await using server = await startScriptedServer(() => ({ bytes: LARGE.bytes }));

  const chunks = portTo(`http://${server.host}`).range(LARGE, { start: 100, end: LARGE.bytes.length });

  await expect(chunks.next()).rejects.toMatchObject({ kind: "invalid" });
});

test.for(["directly", "through a proxy"])("ranges take one socket for each connection number, %s", async (way) => {
  await using server = await startScriptedServer(({ headers }) => rangeOf(SMALL.bytes, headers.range));
  let sockets = 0;
  server.server.on("connection", () => (sockets += 1));
  const url = `http://${server.host}`;
  const port = way === "directly" ? portTo(url) : portTo("http://hub.test", { environment: { HTTP_PROXY: url } });

  const parts = await Promise.all(
    Array.from({ length: 12 }, async (_, at) => await buffer(port.range(SMALL, SPAN, at % 2))),
  );

  expect([sockets, parts]).toEqual([2, parts.map(() => PART)]);
});

test("ranges follow redirects to a bucket, and share one new token when theirs has expired", async () => {
  await using hub = await startHttpUpstream();
  hub.store("app", "v1", image({ layers: [SMALL] }), [SMALL]);
  const port = portTo(hub.url);
  await buffer(port.range(SMALL, SPAN));
  hub.fault = ({ headers }, serve) => {
    if (headers.authorization === "Bearer t0") headers.authorization = "Bearer expired";
    return serve();
  };

  const parts = await Promise.all([0, 0, 1, 1].map(async (number) => await buffer(port.range(SMALL, SPAN, number))));

  expect(parts).toEqual(parts.map(() => PART));
  expect(hub.received.filter(({ url }) => url.searchParams.has("scope"))).toHaveLength(2);
});

test("aborting a pipelined range breaks the one before it like a lost connection, and the next works", async () => {
  await using server = await startScriptedServer(({ headers }) => rangeOf(LARGE.bytes, headers.range));
  const port = portTo(`http://${server.host}`);
  const first = port.range(LARGE, { start: 0, end: LARGE.bytes.length });
  await first.next();
  const cancellation = new AbortController();
  const second = buffer(port.range(LARGE, SPAN, 0, cancellation.signal));
  await eventually(async () => server.received.length === 2);

  cancellation.abort(new Error("not needed"));

  await expect(second).rejects.toThrow("not needed");
  await expect(buffer(first).then(({ length }) => length)).rejects.toMatchObject({ kind: "unreachable" });
  expect(await buffer(port.range(LARGE, SPAN))).toEqual(LARGE.bytes.subarray(SPAN.start, SPAN.end));
});

test("an edge reads a large layer from a distant node in ranges", async () => {
  const folder = await temporaryFolder();
  onTestFinished(async () => await folder.remove());
  await using hub = await startConfiguredNode({ data: join(folder.path, "hub") });
  await hub.client.pushManifest("app", "v1", image({ config: config("v1"), layers: [LARGE] }), [config("v1"), LARGE]);
  const far = { latency: { latencyMs: 10, jitterMs: 0 } };
  const link = await LinkProxy.listen({
    target: hub.client,
    upstream: new LinkDirection(far),
    downstream: new LinkDirection(far),
  });
  onTestFinished(async () => await link.close());
  await using edge = await startConfiguredNode({
    data: join(folder.path, "edge"),
    follow: { url: `http://${link.address}` },
  });

  await edge.client.getManifest("app", "v1");
  const { body } = await edge.client.getBlob("app", LARGE.digest);

  expect(digestOf(body)).toBe(LARGE.digest);
  const metrics = await (await fetch(`http://${hub.ops}/metrics`)).text();
  expect(Number(/^meridian_http_requests_total.*"206".* (\d+)$/m.exec(metrics)?.[1])).toBeGreaterThan(4);
});
