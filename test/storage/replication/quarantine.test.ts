import { describe, expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { OpBatch } from "../../../nodes/ports/peers.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { ChainError, genesis } from "../../../nodes/storage/replication/hash-chain.ts";
import { Quarantine } from "../../../nodes/storage/replication/quarantine.ts";
import { Overlay, StoredView } from "../../../nodes/storage/rows/view.ts";
import { type Change, decodeChange, UnknownKindError } from "../../../shared/crdt/change.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { OP_BATCH_OPS_MAX } from "../../../shared/limits.ts";
import { parseTag } from "../../../shared/oci/reference.ts";
import {
  imageNamed,
  LATEST,
  openMetadata,
  push,
  REPO,
  stillClock,
  sync,
} from "../../support/fixtures/metadata-fixture.ts";
import { rejectionOf } from "../../support/thrown-by.ts";

const HOUR_MS = 3_600_000;
const NOW_MS = 1_700_000_000_000;

async function opsOf(source: Metadata, from: number): Promise<OpBatch> {
  const batch = await source.opsFrom(source.self.origin, from);
  if (batch === undefined) throw new Error("the log holds the pushes");
  return batch;
}

async function shown(metadata: Metadata, tag = LATEST): Promise<string | undefined> {
  return (await metadata.reader.tag(REPO, tag))?.digest;
}

/** Returns a store that holds back every op of `source`. */
async function storeHoldingBack({ self: { origin } }: Metadata): Promise<SimKv> {
  const kv = new SimKv();
  await changeQuarantine(kv, (quarantine) => {
    const [base, chain] = [genesis(origin), genesis(origin)];
    quarantine.put(origin, {
      reason: "equivocation",
      sinceMs: 0,
      at: 1,
      upto: 0,
      untilMs: 0,
      proof: undefined,
      base,
      chain,
    });
  });
  return kv;
}

async function changeQuarantine(kv: SimKv, change: (quarantine: Quarantine) => void): Promise<void> {
  const rows = new Overlay(new StoredView(kv));
  change(new Quarantine(rows));
  await kv.commit(rows.checksummedWrites());
}

describe("an origin whose clock is an hour ahead", () => {
  test("is merged at once", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { clock: stillClock(NOW_MS + HOUR_MS) });
    const us = await openMetadata(new SimKv(), "us", { clock: stillClock(NOW_MS) });
    await push(eu, imageNamed("one"));

    await us.applyRemote({ kind: "ops", batch: await opsOf(eu, 1) });

    expect([us.quarantined(), us.stateHash()]).toEqual([[], eu.stateHash()]);
  });

  test.for([
    { reason: "clock", left: 0 },
    { reason: "equivocation", left: 1 },
  ] as const)("and that 0.8.0 has parked for the reason $reason leaves $left parked after a start", async (stored) => {
    const eu = await openMetadata(new SimKv(), "eu", { clock: stillClock(NOW_MS + HOUR_MS) });
    const kv = await storeHoldingBack(eu);
    const before = await openMetadata(kv, "us");
    await push(eu, imageNamed("one"));
    await sync(eu, before);
    await changeQuarantine(kv, (quarantine) => {
      for (const row of before.quarantined()) {
        quarantine.put(row.origin, { ...row, reason: stored.reason, untilMs: NOW_MS + HOUR_MS });
      }
    });

    const us = await openMetadata(kv, "us", { clock: stillClock(NOW_MS), seed: 5 });

    expect(us.quarantined()).toHaveLength(stored.left);
    expect(us.stateHash() === eu.stateHash()).toBe(stored.left === 0);
  });
});

describe("a parked origin", () => {
  test("is released with everything received since, even after a restart, while other origins are merged", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const ap = await openMetadata(new SimKv(), "ap");
    const kv = await storeHoldingBack(eu);
    const before = await openMetadata(kv, "us");
    for (const name of ["one", "two"]) {
      await push(eu, imageNamed(name));
      await sync(eu, before);
    }
    await push(ap, imageNamed("three"), [parseTag("other")]);
    await sync(ap, before);
    const us = await openMetadata(kv, "us", { seed: 5 });
    expect([await shown(us), await shown(us, parseTag("other"))]).toEqual([undefined, imageNamed("three").digest]);

    expect([await us.release(eu.self.origin), await us.release(eu.self.origin)]).toEqual([true, false]);

    expect([us.upto(eu.self.origin), await shown(us)]).toEqual([4, imageNamed("two").digest]);
  });

  test("keeps only ops that its origin really wrote, and refuses forged ones", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(await storeHoldingBack(eu), "us");
    await push(eu, imageNamed("one"));
    await us.applyRemote({ kind: "ops", batch: await opsOf(eu, 1) });
    await push(eu, imageNamed("two"));
    const { ops, ...later } = await opsOf(eu, 3);

    const refused = await rejectionOf(us.applyRemote({ kind: "ops", batch: { ...later, ops: ops.toReversed() } }));

    expect(refused).toBeInstanceOf(ChainError);
    expect(us.quarantined()).toMatchObject([{ at: 1, upto: 2 }]);
  });

  test("is released even if registers have brought more of it in the meantime than one batch may hold", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: OP_BATCH_OPS_MAX });
    const us = await openMetadata(await storeHoldingBack(eu), "us");
    for (let pushed = 0; pushed < OP_BATCH_OPS_MAX; pushed += 2) {
      await push(eu, imageNamed(`${pushed}`), [parseTag(`${pushed}`)]);
    }
    await sync(eu, us);
    await push(eu, imageNamed("last"));
    await us.applyRemote({ kind: "ops", batch: await opsOf(eu, OP_BATCH_OPS_MAX + 1) });
    // The session breaks after all registers but the last, so the hash chain of the new head is not known.
    await sync(eu, us, OP_BATCH_OPS_MAX + 1);

    await us.release(eu.self.origin);

    expect(us.quarantined()).toEqual([]);
    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
    expect(us.stateHash()).toBe(eu.stateHash());
  });

  test("is not claimed as complete by a catch-up session that began before the release", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(await storeHoldingBack(eu), "us");
    await push(eu, imageNamed("one"));
    await push(eu, imageNamed("two"));
    await us.applyRemote({ kind: "ops", batch: await opsOf(eu, 1) });
    const begunAt = us.releases;
    await us.release(eu.self.origin);
    const held = us.versionVector();
    const chains = new Map();
    const told = new VersionVector();
    told.advance(eu.self.origin, 40);

    await us.applyRemote({ kind: "end", held: told, chains, begunAt });

    expect(us.versionVector()).toEqual(held);
  });
});

describe("an origin that tells two different histories", () => {
  async function forked(): Promise<{ readonly us: Metadata; readonly first: Metadata; readonly second: Metadata }> {
    const us = await openMetadata(new SimKv(), "us");
    const first = await openMetadata(new SimKv(), "eu", { seed: 7 });
    const second = await openMetadata(new SimKv(), "eu", { seed: 7 });
    await push(first, imageNamed("one"));
    await push(second, imageNamed("another"));
    await push(second, imageNamed("more"));
    await sync(first, us);
    return { us, first, second };
  }

  test("is parked with the proof, whether the disputed ops are sent again or only those that follow", async () => {
    for (const from of [1, 3]) {
      const { us, first, second } = await forked();
      const batch = await opsOf(second, from);
      const { ops: told, chain } = await opsOf(second, 1);

      await us.applyRemote({ kind: "ops", batch });

      const [parked] = us.quarantined();
      expect(parked).toMatchObject({ origin: first.self.origin, reason: "equivocation", at: 3, upto: 4, untilMs: 0 });
      expect(parked?.proof?.seq).toBe(2);
      expect(parked?.proof?.ops).toEqual(from === 1 ? told.slice(0, 2) : []);
      expect(parked?.proof?.held).not.toEqual(chain);
      expect(us.versionVector().upto(first.self.origin)).toBe(2);
      expect(us.stateHash()).toBe(first.stateHash());
    }
  });

  test("stays parked until an operator releases it, and then continues with its current history", async () => {
    const { us, first, second } = await forked();
    await us.applyRemote({ kind: "ops", batch: await opsOf(second, 1) });
    const waiting = us.quarantined().length;
    await us.release(first.self.origin);
    await push(second, imageNamed("last"));

    await us.applyRemote({ kind: "ops", batch: await opsOf(second, 5) });

    expect(waiting).toBe(1);
    expect(us.quarantined()).toEqual([]);
    expect(us.versionVector().upto(first.self.origin)).toBe(6);
    expect(await shown(us)).toBe(imageNamed("last").digest);
  });

  test("cannot be faked by another node that sends ops which do not match their hash chain", async () => {
    const { us, first, second } = await forked();
    await push(first, imageNamed("two"));
    const twisted = { ...(await opsOf(first, 3)), ops: (await opsOf(second, 3)).ops };

    expect(await rejectionOf(us.applyRemote({ kind: "ops", batch: twisted }))).toBeInstanceOf(ChainError);
    expect(us.quarantined()).toEqual([]);
  });

  test("cannot be faked to nodes that do not know its hash chain, either", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 2 });
    const us = await openMetadata(new SimKv(), "us");
    for (const name of ["one", "two"]) await push(eu, imageNamed(name), [parseTag(name)]);
    // The session breaks, so `us` has all of these ops, but does not know their hash chain.
    await sync(eu, us, 4);
    await push(eu, imageNamed("three"));
    const batch = await opsOf(eu, 5);
    const { ops } = await opsOf(eu, 6);

    for (const twisted of [
      { ...batch, ops },
      { ...batch, ops, base: new Uint8Array() },
    ]) {
      expect(await rejectionOf(us.applyRemote({ kind: "ops", batch: twisted }))).toBeInstanceOf(ChainError);
    }
  });

  test("converges to the same state everywhere once all nodes have released it", async () => {
    const { us, first, second } = await forked();
    const ap = await openMetadata(new SimKv(), "ap");
    await sync(second, ap);
    const exchange = async (from: Metadata, to: Metadata): Promise<void> => {
      const changes: Uint8Array[] = [];
      for await (const row of await from.registers()) changes.push(await from.changeOf(row));
      await to.applyRemote({ kind: "live", changes });
    };
    await us.applyRemote({ kind: "ops", batch: await opsOf(second, 1) });
    await us.release(first.self.origin);

    await exchange(us, ap);
    await exchange(ap, us);

    expect(us.stateHash()).toBe(ap.stateHash());
  });
});

describe("a catch-up session that lacks what a parked op has overwritten", () => {
  const OTHER = parseTag("other");

  /** Returns a store with six ops. Op 6 covers op 4, and an op of `eu` will cover op 2: sessions leave out both. */
  async function writtenOver(): Promise<Metadata> {
    const ap = await openMetadata(new SimKv(), "ap");
    await push(ap, imageNamed("one"));
    await push(ap, imageNamed("two"), [OTHER]);
    await push(ap, imageNamed("three"), [OTHER]);
    return ap;
  }

  test("claims everything else, and the rest once the op's origin is released", async () => {
    const ap = await writtenOver();
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 2 });
    const us = await openMetadata(await storeHoldingBack(eu), "us");
    await sync(ap, eu);
    await push(eu, imageNamed("four"));
    await sync(eu, us);
    const before = us.versionVector().entries();
    const chainBefore = us.chain(ap.self.origin);
    await us.release(eu.self.origin);

    await sync(eu, us);

    expect(chainBefore).toHaveLength(0);
    expect(before).toEqual([{ origin: ap.self.origin, upto: 1, beyond: [{ from: 3, to: 6 }] }]);
    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
    expect(us.chain(ap.self.origin)).toEqual(ap.chain(ap.self.origin));
    expect(us.stateHash()).toBe(eu.stateHash());
  });

  test("claims everything when another op, which is merged, has overwritten the same", async () => {
    const ap = await writtenOver();
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 2 });
    const us = await openMetadata(await storeHoldingBack(eu), "us");
    const eve = await openMetadata(new SimKv(), "ve");
    await sync(ap, eu);
    await sync(ap, eve);
    await push(eu, imageNamed("four"));
    await push(eve, imageNamed("five"));
    await us.applyRemote({ kind: "ops", batch: await opsOf(eve, 1) });

    await sync(eu, us);

    expect(us.quarantined()).toMatchObject([{ origin: eu.self.origin }]);
    expect(us.versionVector().upto(ap.self.origin)).toBe(6);
  });

  test("claims everything when the op is released before the session ends", async () => {
    const ap = await writtenOver();
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 2 });
    const us = await openMetadata(await storeHoldingBack(eu), "us");
    await sync(ap, eu);
    await push(eu, imageNamed("four"));
    const begunAt = us.releases;
    const frames = await Array.fromAsync(eu.missing(us.versionVector()));
    for (const frame of frames) if (frame.kind !== "end") await us.applyRemote(frame);
    await us.release(eu.self.origin);

    for (const frame of frames) if (frame.kind === "end") await us.applyRemote({ ...frame, begunAt });

    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
    expect(us.stateHash()).toBe(eu.stateHash());
  });

  test("claims everything when the source has no ops of that origin and sent whole registers", async () => {
    const ap = await writtenOver();
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 2 });
    const us = await openMetadata(await storeHoldingBack(eu), "us");
    const sa = await openMetadata(new SimKv(), "sa", { opLogOpsMax: 2 });
    await sync(ap, eu);
    await sync(ap, sa);
    await push(eu, imageNamed("four"));
    await us.applyRemote({ kind: "ops", batch: await opsOf(eu, 1) });
    // `sa` merges it, and then gets more by a session that breaks.
    await sync(eu, sa);
    await push(eu, imageNamed("five"));
    await push(eu, imageNamed("six"), [OTHER]);
    await sync(eu, sa, 4);

    await sync(sa, us);

    expect(us.quarantined()).toMatchObject([{ at: 1, upto: 2 }]);
    expect(us.versionVector().entry(eu.self.origin)).toMatchObject({ upto: 1, beyond: [{ from: 3, to: 6 }] });
    expect(us.versionVector().upto(ap.self.origin)).toBe(6);
    expect(us.stateHash()).toBe(sa.stateHash());
  });

  /** What registers bring of `ap`: neither op 2, which only an op that is set aside has covered, nor op 4. */
  const BROUGHT = {
    upto: 1,
    beyond: [
      { from: 3, to: 3 },
      { from: 5, to: 6 },
    ],
  };

  test("claims nothing when this version cannot read the parked op", async () => {
    const ap = await writtenOver();
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 2 });
    const read = (bytes: Uint8Array): Change => {
      const change = decodeChange(bytes);
      const isLater = change.key.kind === "tag" && change.register.context.has(eu.self.origin);
      if (isLater) throw new UnknownKindError("a kind of a later version");
      return change;
    };
    const us = await openMetadata(await storeHoldingBack(eu), "us", { read });
    await sync(ap, eu);
    await push(eu, imageNamed("four"));

    await sync(eu, us);

    expect(us.quarantined()).toMatchObject([{ at: 1, upto: 2 }]);
    expect(us.versionVector().entry(ap.self.origin)).toMatchObject(BROUGHT);
  });

  /** `us` has set aside ops of `second`. `first` has since written as many or more, which cover ops of `ap`. */
  async function forkedOver(pushes: number): Promise<Readonly<Record<"ap" | "us" | "first", Metadata>>> {
    const ap = await writtenOver();
    const us = await openMetadata(new SimKv(), "us");
    const first = await openMetadata(new SimKv(), "eu", { seed: 7, opLogOpsMax: 4 });
    const second = await openMetadata(new SimKv(), "eu", { seed: 7 });
    await push(first, imageNamed("four"), [parseTag("fourth")]);
    await push(second, imageNamed("five"), [parseTag("fifth")]);
    await push(second, imageNamed("six"), [parseTag("sixth")]);
    await sync(first, us);
    await us.applyRemote({ kind: "ops", batch: await opsOf(second, 1) });
    await sync(ap, first);
    for (let left = pushes; left > 0; left -= 1) await push(first, imageNamed(`seven-${left}`));
    return { ap, us, first };
  }

  test("claims nothing when it brought more of the parked origin than is kept, or another history", async () => {
    for (const pushes of [1, 2]) {
      const { ap, us, first } = await forkedOver(pushes);

      await sync(first, us);

      expect(us.quarantined()).toMatchObject([{ reason: "equivocation", at: 3, upto: 4 }]);
      expect(us.versionVector().entry(ap.self.origin)).toMatchObject(BROUGHT);
    }
  });

  test("claims nothing when such an origin was released during the session", async () => {
    const { ap, us, first } = await forkedOver(2);
    const begunAt = us.releases;
    const frames = await Array.fromAsync(first.missing(us.versionVector()));
    for (const frame of frames) if (frame.kind !== "end") await us.applyRemote(frame);
    await us.release(first.self.origin);

    for (const frame of frames) if (frame.kind === "end") await us.applyRemote({ ...frame, begunAt });

    expect(us.quarantined()).toEqual([]);
    expect(us.versionVector().upto(first.self.origin)).toBe(4);
    expect(us.versionVector().entry(ap.self.origin)).toMatchObject(BROUGHT);
  });
});
