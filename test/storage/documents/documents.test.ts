import { Type } from "typebox";
import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { DocumentView } from "../../../nodes/storage/documents/document-view.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import { wrongCounters } from "../../../nodes/storage/writer/recount.ts";
import { defineCollection } from "../../../shared/crdt/document.ts";
import { openMetadata, sync } from "../../support/fixtures/metadata-fixture.ts";

const NOTES = defineCollection("notes", Type.String());

async function write(metadata: Metadata, name: string, value: string | undefined, collection = NOTES): Promise<void> {
  await metadata.transact("ada", async (transaction) => {
    await (value === undefined
      ? transaction.deleteDocument(collection, name)
      : transaction.putDocument(collection, name, value));
  });
}

test("a view shows each edit as soon as it is acknowledged, and notifies only of changes to its collection", async () => {
  const metadata = await openMetadata(new SimKv(), "eu");
  await write(metadata, "a", "first");
  const view = await DocumentView.open(metadata, NOTES);
  const seen = [view.get("a")?.value];
  view.onChange(() => seen.push(view.get("a")?.value));

  await write(metadata, "a", "other", defineCollection("notes-2", Type.String()));
  for (const value of ["second", "second", undefined]) await write(metadata, "a", value);

  expect(seen).toEqual(["first", "second", undefined]);
  expect(view.all()).toEqual([]);
});

test("concurrent versions stay visible, and count in the state hash and the audit", async () => {
  const kv = new SimKv();
  const [eu, us] = [await openMetadata(kv, "eu", { seed: 1 }), await openMetadata(new SimKv(), "us", { seed: 2 })];
  await write(eu, "a", "kept");
  await write(us, "a", undefined);
  expect(eu.stateHash()).not.toBe(us.stateHash());
  await sync(eu, us);
  await sync(us, eu);

  const document = await eu.reader.document(NOTES, "a");
  expect(new Set(document.versions.map(({ value }) => value))).toEqual(new Set(["kept", undefined]));
  expect([await us.reader.document(NOTES, "a"), us.stateHash()]).toEqual([document, eu.stateHash()]);
  expect(await Array.fromAsync(await eu.registers(), ({ key }) => key.kind)).toEqual(["document"]);
  expect(await wrongCounters(new StoredView(kv), async () => {})).toEqual([]);
});

test.each([
  [{}, ["a", "b/1", "b/2", "ü"]],
  [{ prefix: "b/" }, ["b/1", "b/2"]],
  [{ prefix: "ü" }, ["ü"]],
  [{ after: "b/1" }, ["b/2", "ü"]],
  [{ after: "b/2", reverse: true }, ["b/1", "a"]],
])("the range %j lists %j", async (range, names) => {
  const metadata = await openMetadata(new SimKv(), "eu");
  for (const name of ["ü", "b/2", "a", "b/1"]) await write(metadata, name, "text");
  await write(metadata, "b/3", undefined);

  expect(await Array.fromAsync(metadata.reader.documents(NOTES, range), ({ name }) => name)).toEqual(names);
});

test("a name with a control character and an oversized document are refused", async () => {
  const metadata = await openMetadata(new SimKv(), "eu");

  await expect(write(metadata, "a\0b", "text")).rejects.toMatchObject({ code: "NAME_INVALID" });
  await expect(write(metadata, "a", "x".repeat(300_000))).rejects.toMatchObject({ status: 413 });
});
