/** Clients that send little and make the node do much. What is counted here would be gibibytes with thousands of them. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { ITERATION_CHUNKS_MAX, ITERATION_MS_MAX, LoopBudget } from "../../../../nodes/http/limits/loop-budget.ts";
import { PIPELINED_REQUESTS_MAX, PIPELINED_TOTAL_MAX } from "../../../../nodes/http/server/pipelining.ts";
import { OPS_CONNECTIONS_MAX } from "../../../../shared/limits.ts";
import { RawConnection, requestHead } from "../../../support/clients/raw-http.ts";
import { descriptorOf, digestOf, EMPTY, image } from "../../../support/fixtures/oci-fixtures.ts";
import { TLS_THREADS } from "../../../support/transport.ts";
import { type ListeningNode, listen } from "../listening-node.ts";

const CROWD = 32;
const WELCOME = requestHead("GET", "/");

/** Returns a function that tells how many requests Node has parsed since. */
function countParsed(): () => number {
  let parsed = 0;
  const count = (): void => void (parsed += 1);
  subscribe("http.server.request.start", count);
  onTestFinished(() => void unsubscribe("http.server.request.start", count));
  return () => parsed;
}

function rejected({ telemetry }: ListeningNode, reason: string): number | undefined {
  return telemetry.read("meridian_http_rejected_total", { reason });
}

async function sent(port: number, text: string): Promise<RawConnection> {
  const connection = await RawConnection.open(port);
  // The node may hang up in the middle.
  await connection.write(text).catch(() => undefined);
  return connection;
}

function uploadIn(chunks: number, chunk: string): string {
  const head = requestHead("POST", `/v2/a/blobs/uploads/?digest=${digestOf(chunk.repeat(chunks))}`, [
    "Transfer-Encoding: chunked",
  ]);
  return `${head}${`${chunk.length.toString(16)}\r\n${chunk}\r\n`.repeat(chunks)}0\r\n\r\n`;
}

describe("pipelined requests", () => {
  test("beyond the limit end the connection, and the next client is served", async () => {
    await using node = await listen();

    using flood = await sent(node.port, WELCOME.repeat(10 * PIPELINED_REQUESTS_MAX));
    await flood.rest().catch(() => undefined);

    expect(rejected(node, "pipeline")).toBe(1);
    using next = await sent(node.port, uploadIn(1, "whole"));
    expect((await next.reply()).status).toBe(201);
  });

  test("are limited for all connections together, which an ordinary client does not notice", async () => {
    await using node = await listen();
    const wait = JSON.stringify({ image: "a:never", regions: "all", level: "known", timeoutMs: 60_000 });
    const waiting = requestHead("POST", "/api/v1/wait", [`Content-Length: ${wait.length}`]) + wait;
    using crowd = new DisposableStack();

    for (let count = 0; count < PIPELINED_TOTAL_MAX / 64 + 1; count += 1) {
      crowd.use(await sent(node.port, waiting + WELCOME.repeat(65)));
    }

    await expect.poll(() => rejected(node, "pipeline")).toBe(1);
    using ordinary = await sent(node.port, WELCOME + WELCOME);
    expect([(await ordinary.reply()).status, (await ordinary.reply()).status]).toEqual([200, 200]);
  });

  test("leave others their turn", async () => {
    await using node = await listen();
    using other = await sent(node.port, WELCOME);
    await other.reply();
    using greedy = await sent(node.port, WELCOME.repeat(PIPELINED_REQUESTS_MAX));

    await greedy.reply();
    await other.write(WELCOME);
    await other.reply();

    expect(node.telemetry.logs.filter(({ event }) => event === "request").length).toBeLessThan(PIPELINED_REQUESTS_MAX);
  });
});

test("a flood of one-byte chunks is cut off or spread over turns, while an upload line by line is served", async () => {
  await using node = await listen();
  using stack = new DisposableStack();
  const crowd: RawConnection[] = [];
  for (let count = 0; count < 32; count += 1) crowd.push(stack.use(await sent(node.port, WELCOME)));
  for (const connection of crowd) await connection.reply();

  // The node runs in this process, so it finds all of this in one turn.
  const flood = uploadIn(ITERATION_CHUNKS_MAX, "x");
  await Promise.allSettled(crowd.map(async (connection) => await connection.write(flood)));
  const statuses = await Promise.all(
    crowd.map(async (connection) => ((await connection.isAtEnd()) ? "cut" : (await connection.reply()).status)),
  );
  // What TLS threads receive is parsed over many turns, of which none reaches the limit.
  const isSpread = (TLS_THREADS ?? 0) > 0;
  expect(statuses.every((status) => status === 201)).toBe(isSpread);
  expect((rejected(node, "chunks") ?? 0) > 0).toBe(!isSpread);
  using honest = await sent(node.port, uploadIn(2 * ITERATION_CHUNKS_MAX, "x".repeat(40)));

  expect((await honest.reply()).status).toBe(201);
});

test("a crowd whose uploads have chunks of a few hundred bytes is not taken for a flood", async () => {
  await using node = await listen();
  using stack = new DisposableStack();
  const crowd: RawConnection[] = [];
  for (let count = 0; count < CROWD; count += 1) crowd.push(stack.use(await RawConnection.open(node.port)));
  const upload = uploadIn(ITERATION_CHUNKS_MAX / 16, "x".repeat(200));

  await Promise.all(crowd.map(async (connection) => await connection.write(upload)));

  for (const connection of crowd) expect((await connection.reply()).status).toBe(201);
});

test("work that does not fit into a turn of the event loop goes on in the next, in order", async () => {
  let nowMs = 0;
  const turn = new LoopBudget({ monotonicMs: () => nowMs });
  const events: string[] = [];
  // Like the callbacks of connections that are ready at once.
  const arrive = async (name: string): Promise<void> => {
    await nextTurn();
    await turn.enter();
    nowMs += 0.6 * ITERATION_MS_MAX;
    events.push(name);
  };
  setImmediate(() => setImmediate(() => events.push("others")));

  await Promise.all(["a", "b", "c", "d"].map(arrive));

  expect(events).toEqual(["a", "b", "others", "c", "d"]);
});

test.for([
  "/v2/a/tags/list",
  `/v2/a/referrers/${EMPTY.digest}`,
  "/v2/_catalog",
  "/api/v1/repositories",
  "/api/v1/repositories/a/tags",
])("a crowd that asks for %s reads the store one at a time", async (path) => {
  const gate = Promise.withResolvers<undefined>();
  let [isShut, readers] = [false, 0];
  const storePause = async (): Promise<void> => {
    if (!isShut) return;
    readers += 1;
    await gate.promise;
  };
  await using node = await listen({ storePause });
  await node.push("a", EMPTY.bytes);
  await node.client.putManifest("a", "v1", image({ fields: { subject: descriptorOf(EMPTY) } }));
  using crowd = new DisposableStack();
  crowd.defer(() => gate.resolve(undefined));
  const parsed = countParsed();
  isShut = true;

  for (let count = 0; count < CROWD; count += 1) crowd.use(await sent(node.port, requestHead("GET", path)));
  await expect.poll(() => parsed() === CROWD && readers > 0).toBe(true);

  // The node's own upkeep may wait for the store as well.
  expect(readers).toBeLessThan(CROWD / 4);
});

test("the ops listener limits the connections of a client too", async () => {
  await using node = await listen();
  using crowd = new DisposableStack();
  // A quarter as many may wait, and would be refused only after ten seconds.
  const [served, waiting] = [OPS_CONNECTIONS_MAX / 4, OPS_CONNECTIONS_MAX / 16];
  for (let count = 0; count < served + waiting; count += 1) {
    crowd.use(await RawConnection.open(node.opsPort));
  }

  using refused = await RawConnection.open(node.opsPort);

  expect((await refused.reply()).status).toBe(429);
  expect(node.telemetry.read("meridian_http_connections", { listener: "ops" })).toBe(served);
});
