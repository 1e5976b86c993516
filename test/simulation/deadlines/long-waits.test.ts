/** Requests that outlast the deadline, because they are queued or make progress. `deadlines.test.ts` has those that end by it. */
import { expect, test } from "vitest";
import { send } from "./timed-client.ts";
import {
  bucket,
  busyLink,
  DEADLINE_MS,
  forwardedUpload,
  fullDiskSlot,
  LAYER,
  peerSlot,
  RANGE,
  type Row,
  slowVerification,
  unreadForwardedUpload,
  upstreamLayer,
  upstreamSlot,
  writeConcern,
} from "./waits.ts";

test.each<Row<Buffer>>([
  ["a slot for its upstream", async () => await upstreamSlot("eu-1"), LAYER],
  ["a slot at the only node that reaches its upstream", async () => await upstreamSlot("us-1"), LAYER],
  ["a slot for its holder's region", peerSlot, LAYER],
  ["other layers on a slow link", busyLink, LAYER],
  ["a slot on a full disk", fullDiskSlot, LAYER],
  ["the bytes before its range", async () => await upstreamLayer(5, RANGE), LAYER.subarray(290_000, 291_000)],
])("a download that waits for %s gets its headers by the deadline, and its body later", async (_, arrange, bytes) => {
  const request = await arrange();
  const startedMs = request.world.nowMs;
  const response = await send(request);

  expect(response.headers).toMatchObject({
    "meridian-queued": "true",
    "x-accel-buffering": "no",
    "content-length": String(bytes.length),
  });
  expect(response.waitedMs).toBeLessThan(DEADLINE_MS);
  expect((await response.read()).equals(bytes)).toBe(true);
  expect(request.world.nowMs - startedMs).toBeGreaterThan(45_000);
});

test.each<Row<number>>([
  ["a commit that makes progress", async () => await bucket(10_000), 201],
  ["a commit at a node that still answers", async () => await forwardedUpload(60_000, true), 201],
  ["the same, after a body", async () => ({ ...(await forwardedUpload(300_000, true)), body: LAYER }), 201],
  ["a verification that makes progress", slowVerification, 206],
  ["an operator's longer timeout", async () => await writeConcern({ timeout: "40s", onTimeout: "degrade" }), 201],
])("%s outlasts the deadline", async (_, arrange, statusCode) => {
  const response = await send(await arrange());

  expect(response.statusCode).toBe(statusCode);
  expect(response.waitedMs).toBeGreaterThan(40_000);
});

test("the deadline counts from the last byte of a slow body", async () => {
  const response = await send({ ...(await writeConcern({ timeout: "25s", onTimeout: "degrade" })), pauseMs: 50_000 });

  expect(response.statusCode).toBe(201);
  expect(Math.round(response.waitedMs / 1000)).toBe(24);
});

test("a forwarded upload whose node stops reading the body ends in 503", async () => {
  const response = await send(await unreadForwardedUpload());

  expect(response.statusCode).toBe(503);
  expect(response.waitedMs).toBeGreaterThanOrEqual(120_000);
});
