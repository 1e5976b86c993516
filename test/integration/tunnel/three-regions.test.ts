/** eu has two nodes behind one balancer, us one node with a tunnel, and dc one node that only dials out. */
import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { openRegions, type RegionNode, startBalancer } from "./regions.ts";

const SETTLED = { timeout: 30_000 };
const regions = await openRegions();
const { start, meridian, request, reached } = regions;
const euPorts = [await reservedPort(), await reservedPort()] as const;
const [usPort, dcPort] = [await reservedPort(), await reservedPort()];
const balancer = await startBalancer(euPorts);
const joinFile = join(regions.folder.path, "dc-members");
const seeds = [balancer.url, `https://127.0.0.1:${usPort}/`];
const startDc = async () => await start("dc-1", { port: dcPort, peers: { dialOut: true }, join: seeds, joinFile });
const startUs = async () => await start("us-1", { port: usPort, peers: { tunnel: true }, join: seeds });
let eu1: RegionNode;
let eu2: RegionNode;
let us: RegionNode;
let dc: RegionNode;

async function expectAllLinked(): Promise<void> {
  const nodes = [eu1, eu2, us, dc];
  for (const node of nodes) {
    const others = nodes.filter((other) => other !== node).map(({ self }) => self.node);
    await expect.poll(async () => await reached(node), SETTLED).toEqual(others.toSorted());
  }
}

beforeAll(async () => {
  await writeFile(joinFile, "");
  dc = await startDc();
  const inEu = { regionUrl: balancer.url, peers: { tunnel: true } };
  eu1 = await start("eu-1", { ...inEu, port: euPorts[0], join: seeds });
  eu2 = await start("eu-2", { ...inEu, port: euPorts[1], join: [eu1.peer, ...seeds] });
  us = await startUs();
}, 60_000);

afterAll(async () => {
  await regions[Symbol.asyncDispose]();
  await balancer[Symbol.asyncDispose]();
});

test("every node reaches every other, and status says how", async () => {
  await expectAllLinked();

  const { out } = await meridian("status", "--server", eu1.url);
  expect(out).toMatch(/us-1 +reachable \(tunnel\)/);
  expect(out).toMatch(/dc-1 +reachable \(dial-out\)/);
}, 90_000);

test("images and large layers cross in every direction", async () => {
  for (const source of [eu2, us, dc]) {
    const image = `${source.registry}/app:${source.self.node}`;
    const body = randomBytes(8 * 1024 * 1024);
    await request(`${source.url}/v2/app/blobs/uploads/?digest=${digestOf(body)}`, { method: "POST", body });
    expect((await meridian("push", "sample:hello", image)).exitCode).toBe(0);

    expect((await meridian("wait", image, "--regions", "all", "--timeout", "30s")).exitCode).toBe(0);
    for (const { url } of [eu1, us, dc]) {
      expect((await request(`${url}/v2/app/blobs/${digestOf(body)}`)).body.equals(body)).toBe(true);
    }
  }
}, 90_000);

test("an upload is forwarded to its owner through a tunnel, and over a spare connection", async () => {
  for (const [owner, other] of [
    [eu2, dc],
    [dc, us],
  ] as const) {
    const body = randomBytes(1024 * 1024);
    const started = await request(`${owner.url}/v2/app/blobs/uploads/`, { method: "POST" });

    const location = `${other.url}${String(started.headers["location"])}?digest=${digestOf(body)}`;

    expect((await request(location, { method: "PUT", body })).statusCode).toBe(201);
    expect((await request(`${owner.url}/v2/app/blobs/${digestOf(body)}`)).body.equals(body)).toBe(true);
  }
});

test("joinFile names regions by their URLs, because their peer addresses lead nowhere", async () => {
  await expect
    .poll(async () => await readFile(joinFile, "utf8"), SETTLED)
    .toBe(`${[balancer.url, us.url].toSorted().join("\n")}\n`);
});

test("other regions depend on the balancer, neighbours do not, and the links return with it", async () => {
  balancer.setBlocked(true);
  await expect.poll(async () => await reached(us), SETTLED).toEqual(["dc-1"]);
  await expect.poll(async () => await reached(eu1), SETTLED).toEqual(["eu-2", "us-1"]);
  expect(us.logs).toContainEqual(
    expect.stringContaining(`cannot open a tunnel to a peer {"url":"${balancer.url}/peer/`),
  );

  balancer.setBlocked(false);
  await expectAllLinked();
}, 90_000);

test("the links return after a restart at either end of the spare connections", async () => {
  await us.stop();
  us = await startUs();
  await expectAllLinked();

  await dc.stop();
  dc = await startDc();
  await expectAllLinked();
}, 120_000);

test("a second region that only dials out is refused with the reason, but a second node of the first joins", async () => {
  await using lab = await start("lab-1", { peers: { dialOut: true }, join: [us.url] });
  await using dc2 = await start("dc-2", { peers: { dialOut: true }, join: [us.url] });

  const reason = "region dc has peers.dialOut already, and two such regions cannot connect to each other";
  await expect.poll(() => lab.logs, SETTLED).toContainEqual(expect.stringContaining(reason));
  await expect.poll(async () => await reached(us), SETTLED).toEqual(["dc-1", dc2.self.node, "eu-1", "eu-2"]);
  expect((await request(`${lab.url}/v2/app/blobs/uploads/`, { method: "POST" })).statusCode).toBe(503);
}, 60_000);
