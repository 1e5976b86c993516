/** As in the chart: a node's advertised address only identifies it, and its neighbours have `routes`. */
import { expect, test } from "vitest";
import { reservedPort } from "../../support/reserved-port.ts";
import { openRegions } from "./regions.ts";

test("a tunnel reaches a neighbour by its route", async () => {
  await using regions = await openRegions();
  const [port, peerPort, closedPort] = [await reservedPort(), await reservedPort(), await reservedPort()];
  const [regionUrl, peers] = [`https://127.0.0.1:${port}`, { tunnel: true }];
  const eu1 = await regions.start("eu-1", { regionUrl, port, peers, routes: [`eu-2=127.0.0.1:${peerPort}`] });
  await regions.start("eu-2", {
    peers,
    join: [eu1.peer],
    listen: { registry: "127.0.0.1:0", peer: `127.0.0.1:${peerPort}`, ops: "127.0.0.1:0" },
    advertise: { registry: regionUrl, peer: `127.0.0.1:${closedPort}` },
  });

  const us = await regions.start("us-1", { peers, join: [regionUrl] });

  await expect.poll(async () => await regions.reached(us), { timeout: 30_000 }).toEqual(["eu-1", "eu-2"]);
});
