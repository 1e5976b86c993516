/** Ops of a later version, and ops that reveal a bug of this one, are kept, passed on, and applied once possible. */
import { describe, expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { OpBatch } from "../../../nodes/ports/peers.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { chainAfter, genesis } from "../../../nodes/storage/replication/hash-chain.ts";
import { type Change, decodeChange, encodeChange } from "../../../shared/crdt/change.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { OP_BATCH_OPS_MAX, UNAPPLIED_MAX } from "../../../shared/limits.ts";
import { parseTag, type Tag } from "../../../shared/oci/reference.ts";
import { imageNamed, openMetadata, push, REPO, sync } from "../../support/fixtures/metadata-fixture.ts";
import { rejectionOf } from "../../support/thrown-by.ts";

const KIND_TO_COME = 9;
const [FIRST, SECOND] = [parseTag("first"), parseTag("second")];

/** Returns the same change, but of an unknown kind: the first byte is the kind of its key. */
function ofLaterKind(change: Uint8Array): Uint8Array {
  return Uint8Array.of(KIND_TO_COME, ...change.subarray(1));
}

/** Reads changes as a later version does, to which that kind is another form of tag. */
function readLater(bytes: Uint8Array): Change {
  return decodeChange(bytes[0] === KIND_TO_COME ? Uint8Array.of(0, ...bytes.subarray(1)) : bytes);
}

/** Returns the ops of `eu`, with those at `numbers` as a later version would have written them. */
async function writtenLater(eu: Metadata, numbers: readonly number[]): Promise<OpBatch> {
  const batch = await eu.opsFrom(eu.self.origin, 1);
  if (batch === undefined) throw new Error("eu has written something");
  const ops = batch.ops.map((op, index) => (numbers.includes(index + 1) ? ofLaterKind(op) : op));
  return { ...batch, ops, chain: ops.reduce(chainAfter, genesis(eu.self.origin)) };
}

/** Two images under two tags: ops 1 and 3 are manifests, 2 and 4 move the tags. */
async function twoImages(): Promise<Metadata> {
  const eu = await openMetadata(new SimKv(), "eu");
  await push(eu, imageNamed("one"), [FIRST]);
  await push(eu, imageNamed("two"), [SECOND]);
  return eu;
}

async function tagsOf(metadata: Metadata): Promise<readonly unknown[]> {
  return await Promise.all([FIRST, SECOND].map(async (tag) => (await metadata.reader.tag(REPO, tag))?.digest));
}

const [ONE, TWO] = [imageNamed("one").digest, imageNamed("two").digest];

describe("an op of a kind that this version does not know", () => {
  test("is kept and counted, and later ops of its origin are applied", async () => {
    const eu = await twoImages();
    const us = await openMetadata(new SimKv(), "us");

    await us.applyRemote({ kind: "ops", batch: await writtenLater(eu, [2]) });

    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
    expect(await tagsOf(us)).toEqual([undefined, TWO]);
    expect(us.unapplied.all()).toEqual([
      { dot: { origin: eu.self.origin, seq: 2 }, reason: "unknown", sinceMs: 1_700_000_000_000 },
    ]);
  });

  test("is passed on unchanged, even after a restart", async () => {
    const eu = await twoImages();
    const kv = new SimKv();
    const batch = await writtenLater(eu, [2]);
    await (await openMetadata(kv, "us")).applyRemote({ kind: "ops", batch });
    const us = await openMetadata(kv, "us");

    const passedOn = await us.opsFrom(eu.self.origin, 1);

    expect(passedOn?.ops.map((op) => [...op])).toEqual(batch.ops.map((op) => [...op]));
    expect(us.unapplied.size).toBe(1);
  });

  test("is applied at the first start of a version that knows it", async () => {
    const eu = await twoImages();
    const kv = new SimKv();
    const before = await openMetadata(kv, "us");
    await before.applyRemote({ kind: "ops", batch: await writtenLater(eu, [2, 4]) });

    const after = await openMetadata(kv, "us", { read: readLater });

    expect([before.unapplied.size, after.unapplied.size]).toEqual([2, 0]);
    expect(await tagsOf(after)).toEqual([ONE, TWO]);
    expect(after.stateHash()).toBe(eu.stateHash());
    expect((await openMetadata(kv, "us")).unapplied.size).toBe(0);
  });

  test("also reaches nodes that catch up without ops, whether they know its kind or not", async () => {
    const eu = await twoImages();
    const us = await openMetadata(new SimKv(), "us", { opLogOpsMax: 1 });
    const batch = await writtenLater(eu, [2]);
    await us.applyRemote({ kind: "ops", batch });
    const ap = await openMetadata(new SimKv(), "ap", { opLogOpsMax: 1 });
    const later = await openMetadata(new SimKv(), "sa", { read: readLater });

    await sync(us, ap);
    await sync(ap, later);

    expect(ap.unapplied.all()).toMatchObject([{ dot: { origin: eu.self.origin, seq: 2 }, reason: "unknown" }]);
    expect(ap.versionVector().equals(eu.versionVector())).toBe(true);
    expect(later.unapplied.size).toBe(0);
    expect(later.stateHash()).toBe(eu.stateHash());
  });

  test("does not undo later writes that had seen it", async () => {
    const eu = await twoImages();
    await push(eu, imageNamed("three"), [FIRST]);
    const kv = new SimKv();
    const us = await openMetadata(kv, "us");
    await us.applyRemote({ kind: "ops", batch: await writtenLater(eu, [2]) });

    const after = await openMetadata(kv, "us", { read: readLater });

    expect(await tagsOf(after)).toEqual([imageNamed("three").digest, TWO]);
    expect(after.stateHash()).toBe(eu.stateHash());
  });
});

test("a whole register of a later version is kept, passed on, and applied by nodes that know it", async () => {
  const eu = await twoImages();
  const registers: Uint8Array[] = [];
  for await (const row of await eu.registers()) {
    const change = await eu.changeOf(row);
    registers.push(row.key.kind === "tag" ? ofLaterKind(change) : change);
  }
  const us = await openMetadata(new SimKv(), "us");
  const later = await openMetadata(new SimKv(), "sa", { read: readLater });
  await us.applyRemote({ kind: "live", changes: registers });
  await us.applyRemote({ kind: "live", changes: registers });
  await us.applyRemote({ kind: "end", held: eu.versionVector(), chains: new Map() });

  await sync(us, later);

  expect(us.unapplied.all()).toMatchObject([
    { dot: undefined, reason: "unknown" },
    { dot: undefined, reason: "unknown" },
  ]);
  expect(later.unapplied.size).toBe(0);
  expect(later.stateHash()).toBe(eu.stateHash());
});

describe("an op that this version fails to apply", () => {
  /** Throws when the manifest's op is applied, and not before. */
  function readWithBug(bytes: Uint8Array): Change {
    const { key, register, content } = decodeChange(bytes);
    if (key.kind !== "manifest" || key.digest !== ONE) return { key, register, content };
    return {
      key,
      register,
      get content(): never {
        throw new TypeError("a mistake");
      },
    };
  }

  test("concerns the reads of its tag and of the lists, by clients that have seen its origin", async () => {
    const eu = await twoImages();
    const us = await openMetadata(new SimKv(), "us", { read: refusing(FIRST) });

    await sync(eu, us);

    expect([FIRST, SECOND, undefined].map((tag) => us.unapplied.affects(REPO, tag))).toEqual([true, false, true]);
    expect(us.unapplied.affects(REPO, FIRST, (origin) => origin !== eu.self.origin)).toBe(false);
  });

  /** Reads changes as a version with stricter rules does. */
  function refusing(tag: Tag): (bytes: Uint8Array) => Change {
    return (bytes) => {
      const change = decodeChange(bytes);
      if (change.key.kind === "tag" && change.key.tag === tag) throw new MalformedBytesError("no such tag any more");
      return change;
    };
  }

  test("is set aside alone, and changes nothing", async () => {
    const eu = await twoImages();
    const kv = new SimKv();
    const us = await openMetadata(kv, "us", { read: readWithBug });

    await us.applyRemote({ kind: "ops", batch: await writtenLater(eu, []) });

    expect(us.unapplied.all()).toMatchObject([{ dot: { seq: 1 }, reason: "failed" }]);
    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
    expect(await tagsOf(us)).toEqual([undefined, TWO]);
    expect((await openMetadata(kv, "us", { read: readWithBug })).unapplied.size).toBe(1);
    expect((await openMetadata(kv, "us")).stateHash()).toBe(eu.stateHash());
  });

  test("is kept as well when it is invalid here, as long as its hash chain proves who wrote it", async () => {
    const eu = await twoImages();
    const us = await openMetadata(new SimKv(), "us", { read: refusing(FIRST) });

    await us.applyRemote({ kind: "ops", batch: await writtenLater(eu, []) });

    expect(us.unapplied.all()).toMatchObject([{ dot: { seq: 2 }, reason: "unreadable" }]);
    expect(await tagsOf(us)).toEqual([undefined, TWO]);
  });
});

test("more unapplied ops than a node may keep are refused, and their origin waits", async () => {
  const us = await openMetadata(new SimKv(), "us");
  const { origin } = (await twoImages()).self;
  let base = genesis(origin);
  const next = (from: number, count: number): OpBatch => {
    const ops = Array.from({ length: count }, () => Uint8Array.of(KIND_TO_COME));
    const batch = { origin, from, ops, base, chain: ops.reduce(chainAfter, base) };
    base = batch.chain;
    return batch;
  };
  for (let from = 1; from <= UNAPPLIED_MAX; from += OP_BATCH_OPS_MAX) {
    await us.applyRemote({ kind: "ops", batch: next(from, OP_BATCH_OPS_MAX) });
  }

  const refused = await rejectionOf(us.applyRemote({ kind: "ops", batch: next(UNAPPLIED_MAX + 1, 1) }));

  expect(refused).toBeInstanceOf(MalformedBytesError);
  expect(us.versionVector()).toEqual(VersionVector.from([{ origin, upto: UNAPPLIED_MAX, beyond: [] }]));
});

test("an op that carries another manifest than its digest names is never shown (distribution CVE-2026-85747)", async () => {
  const eu = await twoImages();
  const us = await openMetadata(new SimKv(), "us");
  const batch = await writtenLater(eu, []);
  const content = imageNamed("eno").bytes;
  const ops = batch.ops.map((op, index) => (index === 0 ? encodeChange({ ...decodeChange(op), content }) : op));

  await us.applyRemote({
    kind: "ops",
    batch: { ...batch, ops, chain: ops.reduce(chainAfter, genesis(eu.self.origin)) },
  });

  expect(await us.reader.content(ONE)).toBeUndefined();
  expect(await tagsOf(us)).toEqual([undefined, TWO]);
  expect(us.unapplied.size).toBe(1);
});
