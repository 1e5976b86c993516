import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import type { Origin } from "../../../shared/cluster/identity.ts";
import { imageNamed, openMetadata, push, sync } from "../../support/fixtures/metadata-fixture.ts";

async function empty(metadata: Metadata, origin: Origin, held = metadata.versionVector()): Promise<boolean> {
  return (await metadata.transact("test", async (transaction) => await transaction.emptyLog(origin, held))).result;
}

async function logRows(metadata: Metadata, origin: Origin): Promise<number> {
  return (await Array.fromAsync(metadata.reader.view.rows(keys.OP_LOG.from(origin, 1)))).length;
}

/** iad has six ops of fra. */
async function replicated(opLogOpsMax = 100) {
  const fra = await openMetadata(new SimKv(), "fra", { opLogOpsMax });
  const iad = await openMetadata(new SimKv(), "iad", { opLogOpsMax });
  for (const name of ["a", "b", "c"]) {
    await push(fra, imageNamed(name));
    await sync(fra, iad);
  }
  return { fra, iad, origin: fra.self.origin };
}

test.for([100, 3])("a log of at most %i ops leaves no row, and keeps its head and chain", async (opsMax) => {
  const { fra, iad, origin } = await replicated(opsMax);
  const chain = [...fra.chain(origin)];

  for (const metadata of [fra, iad]) {
    expect(await empty(metadata, origin)).toBe(true);

    expect([await logRows(metadata, origin), metadata.upto(origin)]).toEqual([0, 6]);
    expect([...(await metadata.chainAt({ origin, seq: 6 }))]).toEqual(chain);
    expect(await metadata.opsFrom(origin, 6)).toBeUndefined();
  }
});

test("a log stays whole if one op is not confirmed", async () => {
  const { fra, iad, origin } = await replicated();
  const confirmed = iad.versionVector();
  await push(fra, imageNamed("d"), []);
  await sync(fra, iad);

  expect(await empty(iad, origin, confirmed)).toBe(false);
  expect((await iad.opsFrom(origin, 1))?.ops).toHaveLength(7);
});

test.for([1, 3, 4])("a log that is trimmed up to op %i serves only later ones, even within a run", async (seq) => {
  const { fra, iad, origin } = await replicated();
  const later = await fra.opsFrom(origin, seq + 1);

  for (const metadata of [fra, iad]) {
    await metadata.transact("test", async (transaction) => await transaction.trimLog({ origin, seq }));

    expect([await metadata.opsFrom(origin, 1), await metadata.opsFrom(origin, seq)]).toEqual([undefined, undefined]);
    expect(await metadata.opsFrom(origin, seq + 1)).toEqual(later);
  }
});

test("a node that lacks the ops reaches the same state and chain", async () => {
  const { iad, origin } = await replicated();
  const sin = await openMetadata(new SimKv(), "sin");
  await empty(iad, origin);

  await sync(iad, sin);

  expect([sin.stateHash(), sin.upto(origin), sin.chain(origin)]).toEqual([iad.stateHash(), 6, iad.chain(origin)]);
  expect(await logRows(sin, origin)).toBe(0);
});

test("later ops of the origin are appended and passed on", async () => {
  const { fra, iad, origin } = await replicated();
  await empty(iad, origin);

  await push(fra, imageNamed("d"));
  await sync(fra, iad);

  expect([await iad.opsFrom(origin, 6), await iad.opsFrom(origin, 7)]).toEqual([
    undefined,
    await fra.opsFrom(origin, 7),
  ]);
});

test.for([
  { history: "the same", third: "c", reasons: [] },
  { history: "another", third: "x", reasons: ["equivocation"] },
])("ops that continue $history history are told apart", async ({ third, reasons }) => {
  const { iad, origin } = await replicated();
  await empty(iad, origin);
  const twin = await openMetadata(new SimKv(), "fra");
  for (const name of ["a", "b", third, "d"]) await push(twin, imageNamed(name));

  await sync(twin, iad);

  expect(iad.quarantined().map(({ reason }) => reason)).toEqual(reasons);
});
