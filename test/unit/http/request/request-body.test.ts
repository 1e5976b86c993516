import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, test } from "vitest";

import { SimClock } from "../../../../cluster-sim/ports/sim-clock.ts";
import { SimTimers } from "../../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { BulkScheduler } from "../../../../nodes/http/bulk/bulk-scheduler.ts";
import { LoopBudget } from "../../../../nodes/http/limits/loop-budget.ts";
import { MemoryBudget } from "../../../../nodes/http/limits/memory-budget.ts";
import { BODY_PROGRESS_BYTES_MIN, ClientGoneError, RequestBody } from "../../../../nodes/http/request/request-body.ts";
import { BUFFERED_SMALL_BYTES, DRAIN_BYTES_MAX, SMALL_BLOB_BYTES_MAX } from "../../../../shared/limits.ts";
import { RegistryError } from "../../../../shared/oci/errors.ts";

const IDLE_MS = 60_000;

/** A client whose every byte comes when the test says so, in a world where nothing else takes time. */
function clientIn(
  world: World,
  headers: Readonly<Record<string, string>> = {},
  budget = new MemoryBudget(1024 * 1024),
) {
  const request = new IncomingMessage(new Socket());
  Object.assign(request.headers, headers);
  const scheduler = new BulkScheduler(() => undefined);
  const body = new RequestBody({
    request,
    response: new ServerResponse(request),
    clock: new SimClock(world),
    timers: new SimTimers(world),
    idleMs: IDLE_MS,
    isContinueExpected: false,
    budget,
    scheduler,
    signal: new AbortController().signal,
    loopBudget: new LoopBudget(new SimClock(world)),
  });
  return {
    request,
    body,
    scheduler,
    sends: (bytes: number): boolean => request.push(Buffer.alloc(bytes)),
    ends: (): void => {
      request.complete = true;
      request.push(null);
    },
  };
}

describe("a body", () => {
  test("may take any time as long as data keeps arriving", async () => {
    const world = new World();
    const client = clientIn(world);
    const read = client.body.read(1024 * 1024);

    for (let minute = 0; minute < 60; minute += 1) {
      await world.runFor(IDLE_MS - 1);
      client.sends(BODY_PROGRESS_BYTES_MIN);
    }
    await world.runFor(0);
    client.ends();

    expect((await world.run(read)).length).toBe(60 * BODY_PROGRESS_BYTES_MIN);
  });

  test("that is borrowed frees each chunk when the next is asked for, unless its memory is shared", async () => {
    const { request, body, ends } = clientIn(new World());
    const [own, shared] = [Buffer.alloc(5_000), Buffer.alloc(5_000)];
    const chunks = body.borrowedChunks();

    request.push(own);
    await chunks.next();
    const whileBorrowed = own.length;
    request.push(shared.subarray(1));
    await chunks.next();
    ends();
    await chunks.next();

    expect([whileBorrowed, own.length, shared.length]).toEqual([5_000, 0, 5_000]);
  });

  test("of a layer is queued after its first bytes", async () => {
    const { body, scheduler, sends } = clientIn(new World());
    const chunks = body.paced(body.chunks());
    sends(SMALL_BLOB_BYTES_MAX);
    await chunks.next();

    sends(1);
    const second = chunks.next();
    await nextTurn();

    expect(scheduler.uploads).toHaveLength(1);
    expect((await second).value).toHaveLength(1);
  });

  test("that trickles is lent a kibibyte at a time, and what is left at its end", async () => {
    const world = new World();
    const { body, sends, ends } = clientIn(world);
    const lengths = Array.fromAsync(body.borrowedChunks(), ({ length }) => length);

    for (let count = 0; count < 5; count += 1) {
      sends(BODY_PROGRESS_BYTES_MIN / 2);
      await world.runFor(1_000);
    }
    ends();

    expect(await lengths).toEqual([1_024, 1_024, 512]);
  });

  test("that stops arriving times out", async () => {
    const world = new World();
    const client = clientIn(world);
    const read = client.body.read(1024);

    client.sends(100);
    const failure = world.run(read);

    await expect(failure).rejects.toMatchObject({ code: "BLOB_UPLOAD_INVALID", status: 408 });
    expect(world.nowMs).toBe(IDLE_MS);
  });

  test("that only trickles in times out as well", async () => {
    const world = new World();
    const client = clientIn(world);
    const read = client.body.read(1024 * 1024);
    const failed = read.catch((error: unknown) => error);

    for (let second = 0; second < 100; second += 1) {
      client.sends(1);
      await world.runFor(1_000);
    }

    expect(await world.run(failed)).toBeInstanceOf(RegistryError);
    expect(client.body.receivedBytes).toBeLessThan(100);
  });

  test("that arrived before it is read is returned without a delay", async () => {
    const world = new World();
    const client = clientIn(world);
    for (const bytes of [1, 2, 3]) client.sends(bytes);
    client.ends();

    expect((await client.body.read(1024)).length).toBe(6);
    expect([client.body.receivedBytes, world.pending]).toEqual([6, 0]);
  });

  test("that arrived complete is lost with its connection, and not mistaken for an empty one", async () => {
    const world = new World();
    const client = clientIn(world);
    client.sends(10);
    client.ends();
    client.request.destroy();

    await expect(world.run(client.body.read(1024))).rejects.toBeInstanceOf(ClientGoneError);
  });

  test("does not time out while the node itself is busy", async () => {
    const world = new World();
    const client = clientIn(world);
    const chunks = client.body.chunks();

    client.sends(1);
    await world.run(chunks.next());
    await world.runFor(10 * IDLE_MS);
    client.sends(1);

    expect((await world.run(chunks.next())).done).toBe(false);
  });

  test("is refused as soon as it is known to be too large: by its announced length, or by what has arrived", async () => {
    const world = new World();
    const told = clientIn(world, { "content-length": "1025" });
    const found = clientIn(world);
    const tooLarge = { code: "SIZE_INVALID", status: 413, detail: { bytesMax: 1024 } };

    await expect(world.run(told.body.read(1024))).rejects.toMatchObject(tooLarge);
    found.sends(1025);
    await expect(world.run(found.body.read(1024))).rejects.toMatchObject(tooLarge);
    expect(told.body.receivedBytes).toBe(0);
  });

  test("that has waited longest gives way when too many large ones are held, unless it is small", async () => {
    const [world, budget, half] = [new World(), new MemoryBudget(1024 * 1024), 512 * 1024];
    const begun = async (bytes: number) => {
      const client = clientIn(world, {}, budget);
      const outcome = client.body.read(half).then(({ length }) => length, String);
      client.sends(bytes);
      await world.runFor(1);
      return { ...client, outcome };
    };

    const [small, oldest, older, newest] = [
      await begun(BUFFERED_SMALL_BYTES),
      await begun(half),
      await begun(half),
      await begun(half),
    ];
    newest.ends();
    await world.runFor(1);
    const successor = await begun(half);
    for (const { ends } of [small, older, successor]) ends();

    const outcomes = await world.run(
      Promise.all([small, oldest, older, newest, successor].map(async ({ outcome }) => await outcome)),
    );
    expect(outcomes).toEqual([
      BUFFERED_SMALL_BYTES,
      expect.stringContaining("too many large requests"),
      half,
      half,
      half,
    ]);
  });

  test("that is complete gives way too, until it is taken", async () => {
    const [world, budget] = [new World(), new MemoryBudget(100_000)];
    const gathered = async () => {
      const { body, sends, ends } = clientIn(world, {}, budget);
      sends(60_000);
      ends();
      return await body.buffer(60_000);
    };

    const [first, second] = [await gathered(), await gathered()];

    await expect(first.take().then(({ length }) => length)).rejects.toMatchObject({ code: "TOOMANYREQUESTS" });
    expect(await second.take()).toHaveLength(60_000);
  });

  test("whose client disconnects in the middle ends in an error that needs no response", async () => {
    const world = new World();
    const client = clientIn(world);
    const read = client.body.read(1024);

    client.sends(10);
    client.request.destroy();

    await expect(world.run(read)).rejects.toBeInstanceOf(ClientGoneError);
  });

  test("that is no longer read is drained for a limited time, and the connection stays open", async () => {
    const world = new World();
    const client = clientIn(world);
    const chunks = client.body.chunks();
    client.sends(1);
    await world.run(chunks.next());
    await world.run(chunks.return(undefined));

    await world.run(client.body.drain());

    expect(world.nowMs).toBe(2_000);
    expect(client.request.destroyed).toBe(false);
  });

  test("that is no longer read is drained up to a limited size, however fast it arrives", async () => {
    const world = new World();
    const client = clientIn(world);
    const drained = client.body.drain();

    for (let sent = 0; sent <= DRAIN_BYTES_MAX; sent += 1024 * 1024) client.sends(1024 * 1024);
    await world.run(drained);

    expect(world.nowMs).toBe(0);
  });
});
