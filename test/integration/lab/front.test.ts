/** The lab's front, before servers that say their name and whose checks the test sets. */
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { connect, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { defaultPorts } from "../../../cluster-sim/lab/free-ports.ts";
import { Front } from "../../../cluster-sim/lab/front/front.ts";
import { type Health, NodeHealth } from "../../../cluster-sim/lab/front/node-health.ts";
import { addressOf } from "../../../cluster-sim/lab/link-proxy.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { isListening, LOOPBACK, portOf } from "./leftovers.ts";

/** Sends its name, and then what it receives. */
async function startNode(name: string) {
  const registry = createServer((socket) => {
    socket.on("error", () => undefined).write(name);
    socket.pipe(socket);
  });
  const ops = createHttpServer(({ url }, response) => {
    if (node.check === "silent") return;
    response.writeHead(node.check === "green" && url === "/healthz/region" ? 200 : 503).end();
  });
  await once(registry.listen(await reservedPort(), LOOPBACK), "listening");
  await once(ops.listen(0, LOOPBACK), "listening");
  onTestFinished(() => {
    registry.close();
    ops.close().closeAllConnections();
  });
  const node: { check: Health; readonly refuse: () => void } = { check: "green", refuse: () => void registry.close() };
  return Object.assign(node, { name, region: name.slice(0, 2), registry: addressOf(registry), ops: addressOf(ops) });
}

async function startFront() {
  const nodes = await Promise.all([startNode("eu-1"), startNode("eu-2"), startNode("ap-1"), startNode("us-1")]);
  const roundTrips = { "eu-us": 2, "us-ap": 4, "eu-ap": 6 };
  const front = await Front.open({ nodes, roundTrips, ports: [], checkIntervalMs: 10 });
  onTestFinished(async () => await front.close());
  const address = front.status()[0]?.address ?? "";
  const call = async (): Promise<{ readonly socket: Socket; readonly name: string }> => {
    const socket = connect(portOf(address), LOOPBACK).on("error", () => undefined);
    return { socket, name: String(await once(socket, "data")) };
  };
  const leadsTo = (): string[] => front.status().map((one) => `${one.leadsTo.join(" ")} ${one.health}`);
  return { front, nodes, address, call, leadsTo };
}

test("clients take turns at the nodes of their region, go to the nearest other when those are red, and return", async () => {
  const { nodes, call, leadsTo } = await startFront();
  const [eu1, eu2, , us] = nodes;
  expect([(await call()).name, (await call()).name]).toEqual(["eu-1", "eu-2"]);

  eu1.check = "red";
  eu2.check = "red";
  await expect.poll(leadsTo).toEqual(["us-1 green", "ap-1 green", "us-1 green"]);
  expect((await call()).name).toBe("us-1");
  us.check = "red";
  await expect.poll(async () => (await call()).name).toBe("ap-1");
  eu2.check = "green";
  await expect.poll(leadsTo).toEqual(["eu-2 green", "ap-1 green", "eu-2 green"]);
});

test("waiting for green lasts until a node that failed its checks has its clients again, or the time is over", async () => {
  const { front, nodes, leadsTo } = await startFront();
  const [, , ap] = nodes;
  ap.check = "red";
  await expect.poll(leadsTo).not.toContain("ap-1 green");
  await front.untilGreen(1);

  ap.check = "green";
  await front.untilGreen(30_000);

  expect(leadsTo()).toEqual(["eu-1 eu-2 green", "ap-1 green", "us-1 green"]);
});

test("clients are served by their own region when every check is red", async () => {
  const { nodes, call, leadsTo } = await startFront();

  for (const node of nodes) node.check = "red";

  await expect.poll(leadsTo).toEqual(["eu-1 eu-2 red", "ap-1 red", "us-1 red"]);
  expect((await call()).name).toBe("eu-1");
});

test("a refused connection is tried at the next node while the check is still green, and reset when all refuse", async () => {
  const { nodes, call } = await startFront();

  for (const node of nodes.slice(0, 2)) node.refuse();
  expect((await call()).name).toBe("us-1");

  for (const node of nodes.slice(2)) node.refuse();
  await expect(call()).rejects.toThrow("ECONNRESET");
});

test("connections to a node that stops answering are closed, and those to a red one go on", async () => {
  const { nodes, call, leadsTo } = await startFront();
  const [toSilent, toRed] = [await call(), await call()];

  nodes[0].check = "silent";
  nodes[1].check = "red";

  await expect(once(toSilent.socket, "close")).rejects.toThrow("ECONNRESET");
  expect(leadsTo()[0]).toBe("us-1 green");
  toRed.socket.write("still there");
  expect(String(await once(toRed.socket, "data"))).toBe("still there");
});

test("a front that closes ends its connections and frees its ports", async () => {
  const { front, address, call } = await startFront();
  const { socket } = await call();

  await Promise.all([expect(once(socket, "close")).rejects.toThrow("ECONNRESET"), front.close()]);

  expect(await isListening(portOf(address))).toBe(false);
});

test("the fronts' ports begin at the base + 201, and move with the others when one is taken", async () => {
  const taken = await reservedPort();

  const moved = await defaultPorts(taken - 202, 0, 2);
  await moved.reservation.disposeAsync();

  expect(moved.offset).toBeGreaterThan(0);
  expect(moved.fronts).toEqual([taken - 1 + moved.offset, taken + moved.offset]);
});

test.each<[readonly Health[], Health]>([
  [["red"], "green"],
  [["red", "green", "silent"], "green"],
  [["red", "red"], "red"],
  [["red", "silent"], "red"],
  [["silent", "silent"], "silent"],
  [["red", "red", "silent", "silent"], "silent"],
  [["silent", "silent", "green"], "red"],
  [["red", "red", "green", "red", "green"], "red"],
  [["silent", "silent", "green", "green"], "green"],
])("a green node whose checks are %j is %s", (checks, expected) => {
  const node = new NodeHealth("green");

  for (const check of checks) node.record(check);

  expect(node.health).toBe(expected);
});
