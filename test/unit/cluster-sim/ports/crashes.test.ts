/** The simulated disks must treat a dead process and a failing call as real ones do, or the checkers blame the nodes. */
import { expect, test } from "vitest";
import { journaledStore } from "../../../../cluster-sim/host/host-store.ts";
import { SimDisk } from "../../../../cluster-sim/ports/sim-disk.ts";
import { SimJournalFiles } from "../../../../cluster-sim/ports/sim-journal-files.ts";
import { Prng } from "../../../../cluster-sim/prng.ts";
import { SILENT } from "../../../support/fixtures/metadata-fixture.ts";

const NAME = "upload-1";

test("a dead process stages no file on the disk of the next", async () => {
  const disk = new SimDisk();
  const ofDead = disk.ofProcess();

  disk.crash();

  await expect(ofDead.stage(NAME)).rejects.toThrow("has died");
  expect(await disk.staged()).toEqual([]);
});

test("a dead process does not finish closing a segment of its journal", async () => {
  const files = new SimJournalFiles();
  const segment = await files.connect().open("segment");

  const closing = segment.close();
  files.crash();

  await expect(closing).rejects.toThrow("has died");
});

test("a staged file is closed even if closing it fails", async () => {
  const state = { isFailing: false };
  const disk = new SimDisk({ fault: () => (state.isFailing ? new Error("EIO") : undefined) });
  const staging = await disk.stage(NAME);

  state.isFailing = true;
  await expect(staging.close()).rejects.toThrow("EIO");
  state.isFailing = false;

  expect(await disk.resume(NAME)).toBeDefined();
});

test("the rows of a machine without power include those that only its journal has", async () => {
  const store = journaledStore(new Prng(1), async () => await Promise.resolve());
  const ignore = (): void => undefined;
  const kv = await store.open({ random: new Prng(2), telemetry: SILENT, onRecovered: ignore, onDurable: ignore });
  const keys = Array.from({ length: 20 }, (_, index) => Uint8Array.of(1, index));
  for (const key of keys) await kv.commit([{ kind: "put", key, value: key }]);

  store.end("power");

  expect(keys.filter((key) => store.peek(key) === undefined)).toEqual([]);
});
