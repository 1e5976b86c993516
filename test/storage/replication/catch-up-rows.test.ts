/** The rows that make catching up cheap: runs of ops in the log, and pages of dots beyond a head. */
import { describe, expect, test } from "vitest";

import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { parseTag } from "../../../shared/oci/reference.ts";
import { imageNamed, openMetadata, push, sync } from "../../support/fixtures/metadata-fixture.ts";

const IMAGE = imageNamed("one");

function tags(from: number, count: number) {
  return Array.from({ length: count }, (_, index) => parseTag(`v${from + index}`));
}

function rowsOf(kv: SimKv, letter: string): readonly Uint8Array[] {
  return kv.image().flatMap(({ name, value }) => (name.startsWith(letter) ? [value] : []));
}

describe("ops that come together", () => {
  test("share rows, and are passed on from any of them as their origin would", async () => {
    const kv = new SimKv();
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(kv, "us");
    await push(eu, IMAGE, tags(0, 149));
    const { origin } = eu.self;
    const fromEach = async (node: Metadata) =>
      await Array.fromAsync({ length: 152 }, async (_, index) => await node.opsFrom(origin, index + 1));

    await sync(eu, us);

    expect(rowsOf(kv, "q")).toHaveLength(3);
    expect(await fromEach(us)).toEqual(await fromEach(eu));
    expect((await us.opsFrom(origin, 70))?.ops).toHaveLength(81);
  });

  test("leave the log when it is too long, except for the run in which it begins", async () => {
    const kv = new SimKv();
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(kv, "us", { opLogOpsMax: 100 });
    for (let round = 0; round < 20; round += 1) {
      await push(eu, IMAGE, tags(30 * round, 30));
      await sync(eu, us);
    }
    const { origin } = eu.self;
    const first = us.upto(origin) - 99;

    expect(await us.opsFrom(origin, first)).toEqual(await eu.opsFrom(origin, first));
    expect(await us.opsFrom(origin, first - 1)).toBeUndefined();
    expect(rowsOf(kv, "q")).toHaveLength(4);
  });
});

test.for(["eu", "us"])("a damaged row of the log at %s does not stop its origin when it is to go", async (name) => {
  const kvs = { eu: new SimKv(), us: new SimKv() };
  const eu = await openMetadata(kvs.eu, "eu", { opLogOpsMax: 10 });
  const us = await openMetadata(kvs.us, "us", { opLogOpsMax: 10 });
  const kv = name === "eu" ? kvs.eu : kvs.us;
  for (let round = 0; round < 10; round += 1) {
    await push(eu, IMAGE, tags(3 * round, 3));
    await sync(eu, us);
    const key = keys.bytesOf(keys.OP_LOG.row({ origin: eu.self.origin, seq: 4 }));
    if (round === 1) kv.apply([{ kind: "put", key, value: Buffer.from("damaged") }]);
  }

  expect(us.upto(eu.self.origin)).toBe(31);
  expect(rowsOf(kv, "q")).not.toContainEqual(Buffer.from("damaged"));
});

describe("a catch-up from the live index", () => {
  /** Returns a node whose log is short, and of whose first ops every other one is superseded. */
  async function gappy(count: number): Promise<Metadata> {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 4 });
    const all = tags(0, 2 * count);
    await push(eu, IMAGE, all);
    const moved = all.filter((_, index) => index % 2 === 0);
    await push(eu, imageNamed("two"), moved);
    return eu;
  }

  test("does not write its earlier gaps again with each commit", async () => {
    const eu = await gappy(100);
    const [early, late] = [new SimKv(), new SimKv()];

    await sync(eu, await openMetadata(early, "us"), 10);
    await sync(eu, await openMetadata(late, "us"), 100);

    expect(rowsOf(late, "v")).toEqual(rowsOf(early, "v"));
  });

  test("that is cut holds the same after a restart, and passes it on", async () => {
    const eu = await gappy(20);
    const kv = new SimKv();
    const us = await openMetadata(kv, "us");
    const ap = await openMetadata(new SimKv(), "ap");
    await sync(eu, us, 15);

    const restarted = await openMetadata(kv, "us");
    await sync(restarted, ap);

    expect(us.versionVector().entry(eu.self.origin).beyond).toHaveLength(14);
    expect(restarted.versionVector().entries()).toEqual(us.versionVector().entries());
    expect(ap.versionVector().entries()).toEqual(us.versionVector().entries());
  });

  test("moves the head as far as nothing is missing", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 4 });
    const us = await openMetadata(new SimKv(), "us");
    await push(eu, IMAGE, tags(0, 9));

    await sync(eu, us, 5);

    expect(us.versionVector().entries()).toEqual([{ origin: eu.self.origin, upto: 5, beyond: [] }]);
  });

  test("is not stopped by a damaged row in the log that it replaces", async () => {
    const kv = new SimKv();
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 10 });
    const us = await openMetadata(kv, "us");
    await push(eu, IMAGE, tags(0, 3));
    await sync(eu, us);
    const key = keys.bytesOf(keys.OP_LOG.row({ origin: eu.self.origin, seq: 4 }));
    kv.apply([{ kind: "put", key, value: Buffer.from("damaged") }]);
    await push(eu, IMAGE, tags(3, 30));

    await sync(eu, us);

    expect(us.upto(eu.self.origin)).toBe(34);
    expect(rowsOf(kv, "q")).toEqual([]);
  });

  test("leaves no pages behind its end", async () => {
    const eu = await gappy(20);
    const kv = new SimKv();
    const us = await openMetadata(kv, "us");

    await sync(eu, us);

    expect(us.versionVector().entries()).toEqual(eu.versionVector().entries());
    expect([...rowsOf(kv, "d"), ...rowsOf(kv, "D")]).toEqual([]);
  });

  test("keeps a thousand pages at most, and loses no dot over that", async () => {
    const eu = await gappy(1_100);
    const kv = new SimKv();

    await sync(eu, await openMetadata(kv, "us"), 1_101);

    expect(rowsOf(kv, "d").length).toBeLessThan(100);
    expect((await openMetadata(kv, "us")).versionVector().entry(eu.self.origin).beyond).toHaveLength(1_100);
  });
});
