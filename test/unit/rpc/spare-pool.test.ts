import { type Duplex, duplexPair } from "node:stream";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { SparePool } from "../../../nodes/rpc/tunnel/spare-pool.ts";
import { PING_PERIOD_MS, SPARES_PER_PEER } from "../../../nodes/rpc/tunnel/spare-protocol.ts";
import { parseNodeId } from "../../../shared/cluster/identity.ts";
import { NEVER } from "../../support/fixtures/rpc-fixture.ts";

const DC = parseNodeId("dc-1");
let pool: SparePool;

/** Adds a spare whose other end echoes, unless it is dead. */
function addSpare(node = DC, isDead = false): Duplex {
  const [near, far] = duplexPair();
  if (isDead) far.resume();
  else far.pipe(far);
  pool.add(node, near);
  return near;
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "setInterval", "clearTimeout", "clearInterval"] });
  pool = new SparePool();
});

afterEach(() => {
  pool.close();
  vi.useRealTimers();
});

test("each waiting caller gets its own spare, and none of another node", async () => {
  const waiting = [pool.take(DC, NEVER), pool.take(DC, NEVER)];

  addSpare(parseNodeId("dc-2"));
  const spares = [addSpare(), addSpare()];

  expect((await Promise.all(waiting)).map((taken) => spares.indexOf(taken)).toSorted((a, b) => a - b)).toEqual([0, 1]);
});

test("a node's oldest spare is closed when it opens one too many", () => {
  const spares = Array.from({ length: SPARES_PER_PEER + 1 }, () => addSpare());

  expect(spares.map(({ destroyed }) => destroyed)).toEqual([true, false, false, false, false]);
});

test("a silent spare is closed, and one that echoes the pings is kept", async () => {
  const [live, dead] = [addSpare(), addSpare(DC, true)];

  await vi.advanceTimersByTimeAsync(10 * PING_PERIOD_MS);

  expect(dead.destroyed).toBe(true);
  expect(await pool.take(DC, NEVER)).toBe(live);
});

test("a spare that closes while it is being taken gives way to the next", async () => {
  const [live, dead] = [addSpare(), addSpare(DC, true)];

  const taking = pool.take(DC, NEVER);
  dead.destroy();

  expect(await taking).toBe(live);
});

test("a spare that was taken gets no more pings, and outlives the pool", async () => {
  addSpare();
  const taken = await pool.take(DC, NEVER);

  await vi.advanceTimersByTimeAsync(10 * PING_PERIOD_MS);
  pool.close();

  expect(taken.read()).toBeNull();
  expect(taken.destroyed).toBe(false);
});
