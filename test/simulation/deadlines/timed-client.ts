/** A real HTTP listener in front of a simulated node. Its timers are the world's, so a long wait costs no real time. */
import { type IncomingMessage, type OutgoingHttpHeaders, request } from "node:http";
import { buffer } from "node:stream/consumers";
import { setImmediate as nextTurn } from "node:timers/promises";
import { onTestFinished } from "vitest";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import type { World } from "../../../cluster-sim/world.ts";
import { startHttp } from "../../../nodes/http/server/server.ts";
import { eventually } from "../../support/eventually.ts";
import type { Member } from "../../support/simulated/sim-cluster.ts";

const LOOPBACK = { host: "127.0.0.1", port: 0 };
const STEP_MS = 100;
const WAIT_MS_MAX = 600_000;

export type TimedRequest = {
  readonly world: World;
  readonly at: Member;
  readonly path: string;
  readonly method?: string;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: Buffer;
  /** The client pauses for this long before it ends the body. */
  readonly pauseMs?: number;
  /** The world stands still until this is true, for what happens in real time. */
  readonly hasArrived?: () => boolean;
};

type TimedResponse = Pick<IncomingMessage, "statusCode" | "headers"> & {
  /** From the request's last byte to the response's headers. */
  readonly waitedMs: number;
  readonly read: () => Promise<Buffer>;
};

export async function send(timed: TimedRequest): Promise<TimedResponse> {
  const { world, at, path, method, headers, body, pauseMs, hasArrived = () => true } = timed;
  const response = Promise.withResolvers<IncomingMessage>();
  const port = await listen(world, at);
  const outgoing = request({ ...LOOPBACK, port, path, method, headers, agent: false }, response.resolve);
  outgoing.on("error", response.reject);
  if (pauseMs === undefined) outgoing.end(body);
  else outgoing.write(body);
  const isInFlight = (): boolean => at.telemetry.read("meridian_http_in_flight_requests", { listener: "registry" }) > 0;
  await eventually(async () => isInFlight() && hasArrived());
  if (pauseMs !== undefined) {
    await world.runFor(pauseMs);
    outgoing.end();
  }

  const sentAtMs = world.nowMs;
  const incoming = await runUntil(world, response.promise);
  return {
    statusCode: incoming.statusCode,
    headers: incoming.headers,
    waitedMs: world.nowMs - sentAtMs,
    read: async () => await runUntil(world, buffer(incoming)),
  };
}

/** Returns the port of a listener that lasts until the test ends. */
async function listen(world: World, { node, clock, telemetry }: Member): Promise<number> {
  const http = await startHttp({
    listen: { registry: LOOPBACK, ops: LOOPBACK },
    self: node.self,
    operations: node.operations,
    health: node.health,
    renderMetrics: async () => ({ contentType: "text/plain", text: "" }),
    clock,
    timers: new SimTimers(world),
    telemetry,
  });
  onTestFinished(async () => await runUntil(world, http.stop(0)));
  return http.registryAddress.port;
}

/** Like `World.run`, in steps between which the sockets are served. */
async function runUntil<T>(world: World, work: Promise<T>): Promise<T> {
  const settled = Promise.allSettled([work]).then(() => true);
  for (let waitedMs = 0; waitedMs < WAIT_MS_MAX; waitedMs += STEP_MS) {
    await nextTurn();
    if (await Promise.race([settled, nextTurn(false)])) return await work;
    await world.runFor(STEP_MS);
  }
  throw new Error(`still waiting after ${WAIT_MS_MAX} ms`);
}
