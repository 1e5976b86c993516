import { describe, expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { OwnPastError } from "../../../nodes/storage/replication/merge-remote.ts";
import { WriteGate } from "../../../nodes/storage/writer/write-gate.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { imageNamed, LATEST, openMetadata, push, REPO, sync } from "../../support/fixtures/metadata-fixture.ts";
import { rejectionOf } from "../../support/thrown-by.ts";

type PutBack = {
  readonly us: Metadata;
  /** `eu`, restored to its state after the first push, while `us` knows three. */
  readonly eu: Metadata;
  readonly euKv: SimKv;
  readonly retained: VersionVector;
};

async function putBack(): Promise<PutBack> {
  const euKv = new SimKv();
  const lost = await openMetadata(euKv, "eu");
  await push(lost, imageNamed("one"));
  const image = euKv.image();
  const us = await openMetadata(new SimKv(), "us");
  for (const name of ["two", "three"]) await push(lost, imageNamed(name));
  await sync(lost, us);
  const restored = SimKv.from(image);
  return { us, eu: await openMetadata(restored, "eu", { seed: 99 }), euKv: restored, retained: us.versionVector() };
}

test("a data directory that is given to a node of another name becomes a separate node beside the first", async () => {
  const euKv = new SimKv();
  const eu = await openMetadata(euKv, "eu");
  await push(eu, imageNamed("one"));

  const us = await openMetadata(SimKv.from(euKv.image()), "us");
  for (const [node, name] of [[eu, "two"] as const, [us, "three"] as const]) await push(node, imageNamed(name));
  await sync(eu, us);
  await sync(us, eu);

  expect(us.self.origin).not.toBe(eu.self.origin);
  expect(us.versionVector().entries()).toEqual(eu.versionVector().entries());
  expect(us.stateHash()).toBe(eu.stateHash());
});

describe("a data directory that was restored from a backup", () => {
  test("gets a new origin, and recovers its former ops as those of a foreign node", async () => {
    const { us, eu, euKv } = await putBack();
    const sealed = eu.self.origin;

    const origin = await eu.rotateOrigin(sealed);
    await sync(us, eu);
    await push(eu, imageNamed("four"));
    await sync(eu, us);

    expect(origin).not.toBe(sealed);
    expect(eu.versionVector().entries()).toEqual(us.versionVector().entries());
    expect(eu.stateHash()).toBe(us.stateHash());
    expect((await us.reader.tag(REPO, LATEST))?.digest).toBe(imageNamed("four").digest);
    expect((await openMetadata(euKv, "eu")).self.origin).toBe(origin);
  });

  test("does not complete a catch-up session that lacks its own former ops", async () => {
    const { us, eu } = await putBack();
    const held = eu.versionVector();

    const refusal = await rejectionOf(sync(us, eu));

    expect(refusal).toBeInstanceOf(OwnPastError);
    expect(eu.versionVector()).toEqual(held);
  });

  test("takes a new origin only at its next start once it has reused sequence numbers", async () => {
    const { eu, euKv } = await putBack();
    const { origin } = eu.self;
    await push(eu, imageNamed("four"));

    expect(await eu.rotateOrigin(origin)).toBeUndefined();
    expect(eu.self.origin).toBe(origin);
    expect((await openMetadata(euKv, "eu")).self.origin).not.toBe(origin);
  });
});

describe("a node whose writes are on hold", () => {
  test("logs a warning, except for the routine check of its identity at each start", () => {
    const telemetry = new SimTelemetry();
    const writeGate = new WriteGate(telemetry);

    writeGate.defer(() => undefined);
    writeGate.hold("clock", "its clock is off");

    expect(telemetry.logs.map(({ level }) => level)).toEqual(["warn"]);
  });

  test("refuses writes that need an op, with when to retry, and accepts those that need none", async () => {
    const us = await openMetadata(new SimKv(), "us");
    const eu = await openMetadata(new SimKv(), "eu");
    await push(us, imageNamed("one"));
    eu.writeGate.hold("identity", "it has not asked yet");

    await sync(us, eu);
    const again = push(eu, imageNamed("one"));
    const another = await rejectionOf(push(eu, imageNamed("two")));

    await expect(again).resolves.toBeUndefined();
    expect(another).toEqual(
      new RegistryError("UNAVAILABLE", undefined, {
        message: "this node accepts no writes for now: it has not asked yet",
        retryAfterSeconds: 5,
      }),
    );
    expect((await eu.reader.tag(REPO, LATEST))?.digest).toBe(imageNamed("one").digest);
  });

  test("writes again once every hold is lifted", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    eu.writeGate.hold("identity", "one");
    eu.writeGate.hold("clock", "two");
    eu.writeGate.lift("identity");
    const held = await rejectionOf(push(eu, imageNamed("one")));
    eu.writeGate.lift("clock");

    await push(eu, imageNamed("one"));

    expect(held).toBeInstanceOf(RegistryError);
    expect(eu.counts()).toEqual({ repositories: 1, tags: 1 });
  });
});
