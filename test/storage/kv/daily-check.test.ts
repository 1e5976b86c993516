/** Damage that no request meets, in the journal and among the rows of a running node. */
import { describe, expect, onTestFinished, test } from "vitest";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { Workers } from "../../../nodes/cluster/runtime/worker.ts";
import { watchMetadata } from "../../../nodes/platform/level/watch-metadata.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { bytesOf, registerRow } from "../../../nodes/storage/schema/keys.ts";
import { METADATA_CHECK_MS, METADATA_CHECK_START_MS } from "../../../shared/limits.ts";
import { parseTag } from "../../../shared/oci/reference.ts";
import { imageNamed, openMetadata, push, REPO } from "../../support/fixtures/metadata-fixture.ts";
import { JournaledStore } from "../../support/simulated/journaled-store.ts";

const TAGS = ["v1", "v2", "v3", "v4", "v5", "v6"].map((tag) => parseTag(tag));
const ERRORS = "meridian_storage_errors_total";

/** A watched store with an image for each tag, whose journal has a checkpoint and segments. */
async function watchedStore(): Promise<{ readonly store: JournaledStore; readonly metadata: Metadata }> {
  const store = new JournaledStore({ pauseMs: 5, segmentBytes: 2_000, checkpointBytesMin: 4_000 });
  await store.open();
  const { world, kv, telemetry } = store;
  const metadata = await world.run(openMetadata(kv, "eu"));
  for (const tag of TAGS) await world.run(push(metadata, imageNamed(tag), [tag]));
  await world.runUntilIdle();
  const timers = new SimTimers(world);
  const workers = new Workers({ clock: new SimClock(world), timers, telemetry });
  watchMetadata({ kv, workers, timers, telemetry });
  workers.start();
  onTestFinished(async () => await world.run(workers.stop()));
  return { store, metadata };
}

async function tagsAfterLosingTheStore(store: JournaledStore): Promise<unknown> {
  store.end("power");
  store.rows.damage();
  await store.open();
  const { lost, journalDamage } = store.kv.report;
  return { lost, journalDamage, tags: (await store.world.run(openMetadata(store.kv, "eu"))).counts().tags };
}

describe("the daily check", () => {
  test("finds nothing in a node that takes pushes meanwhile", async () => {
    const { store, metadata } = await watchedStore();
    await store.world.runFor(METADATA_CHECK_START_MS - 50);

    for (let count = 0; count < 50; count += 1) await store.world.run(push(metadata, imageNamed(`later ${count}`)));
    await store.world.runFor(METADATA_CHECK_MS);

    expect(store.telemetry.logs.filter(({ level }) => level !== "info")).toEqual([]);
  });

  test.each([
    { kind: "checkpoint", where: 0.5 },
    { kind: "checkpoint", where: 1 },
    { kind: "segment", where: 0.5 },
    { kind: "segment", where: 1 },
  ] as const)("writes the journal anew when a bit has flipped at $where of its $kind", async ({ kind, where }) => {
    const { store, metadata } = await watchedStore();
    await store.world.runFor(METADATA_CHECK_MS);
    store.files.damage(store.filesOf(kind).at(-1) ?? "", (bytes) => {
      const at = Math.floor((bytes.length - 1) * where);
      bytes.set([(bytes[at] ?? 0) ^ 1], at);
    });

    await store.world.runFor(METADATA_CHECK_MS);
    await store.world.run(push(metadata, imageNamed("afterwards")));

    expect(store.telemetry.read(ERRORS, { operation: "read-journal" })).toBe(1);
    expect(await tagsAfterLosingTheStore(store)).toEqual({ tags: TAGS.length + 1 });
  });

  test("writes the journal anew when a file of it is gone", async () => {
    const { store } = await watchedStore();
    await store.world.run(store.files.connect().remove(store.filesOf("checkpoint").at(-1) ?? ""));

    await store.world.runFor(METADATA_CHECK_MS);

    expect(await tagsAfterLosingTheStore(store)).toEqual({ tags: TAGS.length });
  });

  test("writes the journal anew when the disk can't read it, and then fences the node", async () => {
    const { store, metadata } = await watchedStore();
    store.files.lose(store.filesOf("segment").at(-1) ?? "", 100);

    await store.world.runFor(METADATA_CHECK_MS);

    expect(metadata.fenceReason()?.message).toBe("the disk could not read the journal");
    expect(await tagsAfterLosingTheStore(store)).toEqual({ tags: TAGS.length });
  });

  test("writes the journal anew although a row is damaged too, and the node goes on", async () => {
    const { store, metadata } = await watchedStore();
    await store.world.run(store.kv.commit([{ kind: "put", key: Buffer.from("zz"), value: Buffer.from("damaged") }]));
    const checkpoint = store.filesOf("checkpoint").at(-1) ?? "";
    store.files.damage(checkpoint, (bytes) => bytes.fill(0, 200, 300));

    await store.world.runFor(2 * METADATA_CHECK_MS);

    expect(metadata.fenceReason()).toBeUndefined();
    expect(store.telemetry.read(ERRORS, { operation: "read-journal" })).toBe(1);
  });

  test("raises the alarm when a row has vanished", async () => {
    const { store } = await watchedStore();
    const key = bytesOf(registerRow({ kind: "tag", repo: REPO, tag: parseTag("v3") }));
    await store.world.run(store.kv.commit([{ kind: "delete", key }]));

    await store.world.runFor(METADATA_CHECK_MS);

    expect(store.telemetry.read(ERRORS, { operation: "count-rows" })).toBe(1);
    expect(store.telemetry.logs.at(-1)).toMatchObject({ level: "error", fields: { wrong: ["tags", "stateSum"] } });
  });
});
