/** The node that opened an upload session restarts, while the client's next request is at its neighbour. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { request } from "node:http";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { locationOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { requestWith, TestAuthority } from "../../support/fixtures/certificates.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const LAYER = randomBytes(1024 * 1024);
const [FIRST, REST] = [LAYER.subarray(0, 1_000), LAYER.subarray(1_000)];

const hasMetric = async (node: ConfiguredNode, line: string): Promise<boolean> =>
  (await node.metrics()).includes(`\n${line}\n`);
const inFlight = (count: number): string => `meridian_http_in_flight_requests{listener="registry"} ${count}`;

test.each([
  ["mutual TLS", true],
  ["plain HTTP", false],
])("over %s, requests of an upload wait while its node drains and while it is down", async (_, isSecure) => {
  const folder = await temporaryFolder();
  onTestFinished(folder.remove);
  const authority = await TestAuthority.create(folder.path);
  const peersOf = async (node: string) => (isSecure ? { peers: (await authority.configure(node)).peers } : {});
  const listen = {
    registry: `127.0.0.1:${await reservedPort()}`,
    peer: `127.0.0.1:${await reservedPort()}`,
    ops: "127.0.0.1:0",
  };
  const ownerConfig = { data: join(folder.path, "1"), listen, shutdownGrace: "20s", ...(await peersOf("eu-1")) };
  await using owner = await startConfiguredNode(ownerConfig);
  await using other = await startConfiguredNode({
    node: "eu-2",
    data: join(folder.path, "2"),
    join: [owner.peer],
    ...(await peersOf("eu-2")),
  });
  await eventually(async () => (await fetch(`http://${other.ops}/healthz/region`)).ok, 20_000);
  const open = async () => locationOf(await owner.client.post("/v2/app/blobs/uploads/"));
  const [draining, down] = [await open(), await open()];
  await requestWith({}, `http://${owner.registry}${down}`, { method: "PATCH", body: FIRST });
  const finish = async (location: string, body: Buffer) =>
    await requestWith({}, `http://${other.registry}${location}?digest=${digestOf(LAYER)}`, { method: "PUT", body });
  // An unfinished request keeps the owner draining: it no longer listens for clients, but still answers its peers.
  const unfinished = request(`http://${owner.registry}/v2/app/manifests/v1`, { method: "PUT", agent: false });
  unfinished.on("response", (response) => response.resume()).write("{");
  await eventually(async () => await hasMetric(owner, inFlight(1)));

  const stopped = owner.stop();
  const isRefused = async () => (await fetch(`http://${owner.registry}/v2/`).catch(() => undefined)) === undefined;
  await eventually(isRefused, 20_000);
  const replies = [finish(draining, LAYER)];
  await eventually(async () => await hasMetric(other, inFlight(1)));
  await once(unfinished.end(), "response");
  await stopped;
  replies.push(finish(down, REST));
  await eventually(async () => await hasMetric(other, inFlight(2)));
  await using restarted = await startConfiguredNode({ ...ownerConfig, shutdownGrace: "200ms" });

  expect((await Promise.all(replies)).map(({ statusCode }) => statusCode)).toEqual([201, 201]);
  expect((await restarted.client.get(`/v2/app/blobs/${digestOf(LAYER)}`)).body.equals(LAYER)).toBe(true);
  expect(await other.metrics()).not.toMatch(/^meridian_peer_handshake_failures_total [1-9]/m);
});
