/** Deletes that arrive without what they replaced: which skip the feed and add-wins, and which must not. */
import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { ImageChange } from "../../../nodes/storage/feed/image-changes.ts";
import { UnneededDeletes } from "../../../nodes/storage/gc/unneeded-deletes.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { type PartKey, pendingDeletes } from "../../../nodes/storage/registers/pending-deletes.ts";
import { readAhead } from "../../../nodes/storage/rows/read-ahead.ts";
import { Overlay, StoredView } from "../../../nodes/storage/rows/view.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import {
  IMAGE,
  imageNamed,
  indexOf,
  LATEST,
  openMetadata,
  push,
  REPO,
  sync,
  tombstoneOf,
} from "../../support/fixtures/metadata-fixture.ts";

const image = imageNamed("image");
const MANIFEST = { kind: "manifest", repo: REPO, digest: image.digest } as const;
const SIGNATURE_TAG = { kind: "tag", repo: REPO, tag: parseTag(`${image.digest.replace(":", "-")}.sig`) } as const;

/** Each gives the node a reason to look at the delete of `key`. */
const REASONS: Record<string, { readonly key: PartKey; readonly write: (node: Metadata) => Promise<unknown> }> = {
  "a tag": {
    key: MANIFEST,
    write: async (node) =>
      await node.transact("tester", async (transaction) => {
        await transaction.set({ kind: "tag", repo: REPO, tag: LATEST }, { kind: "tag", digest: image.digest });
      }),
  },
  "a concurrent push without bytes": {
    key: MANIFEST,
    write: async (node) => {
      const other = await openMetadata(new SimKv(), "us");
      await other.transact("tester", async (transaction) => {
        await transaction.set(MANIFEST, { kind: "manifest", mediaType: IMAGE, size: image.bytes.length });
      });
      await sync(other, node);
    },
  },
  "its bytes": { key: MANIFEST, write: async (node) => await push(node, image, [], parseRepositoryName("other")) },
  "an index with it as an entry of unknown type": {
    key: MANIFEST,
    write: async (node) => await push(node, indexOf([{ ...image, mediaType: "application/x-unknown" }])),
  },
  "the image that its tag signs": { key: SIGNATURE_TAG, write: async (node) => await push(node, image) },
};

/** Returns, for each pending delete, whether add-wins judges it. */
async function judged(node: Metadata): Promise<readonly boolean[]> {
  const pending = (await Array.fromAsync(pendingDeletes(node.reader.view))).flat();
  const unneeded = await new UnneededDeletes(node.bulkReads).among(pending);
  return pending.map(({ key }) => !unneeded.has(key));
}

async function changesOf(node: Metadata, key: PartKey): Promise<readonly ImageChange[]> {
  const { head } = node.changeLog;
  await node.applyRemote(tombstoneOf(key));
  return (await node.changeLog.read(head))?.changes ?? [];
}

test.for(Object.entries(REASONS))(
  "a delete is skipped until %s arrives, and then judged",
  async ([, { key, write }]) => {
    const node = await openMetadata(new SimKv(), "eu");
    await push(node, indexOf([]), [parseTag("unrelated")]);
    await node.applyRemote(tombstoneOf(key));
    expect(await judged(node)).toEqual([false]);

    await write(node);

    expect(await judged(node)).toEqual([true]);
  },
);

test("the delete of a blob is always judged", async () => {
  const node = await openMetadata(new SimKv(), "eu");

  await node.applyRemote(tombstoneOf({ ...MANIFEST, kind: "blob" }));

  expect(await judged(node)).toEqual([true]);
});

test("a few deletes are judged, rather than a large repository read", async () => {
  const node = await openMetadata(new SimKv(), "eu");
  for (let number = 0; number < 20; number += 1) await push(node, imageNamed(`live ${number}`), []);
  await node.applyRemote(tombstoneOf(MANIFEST));
  expect(await judged(node)).toEqual([true]);

  await node.applyRemote(tombstoneOf({ ...MANIFEST, digest: imageNamed("second").digest }, 4));

  expect(await judged(node)).toEqual([false, false]);
});

test.for([
  { reason: "nothing", kind: "tombstone" },
  { reason: "a tag", kind: "manifest" },
  { reason: "its bytes", kind: "manifest" },
])("with $reason here, the feed reports a delete as a change of the kind $kind", async ({ reason, kind }) => {
  const node = await openMetadata(new SimKv(), "eu");
  await REASONS[reason]?.write(node);

  expect(await changesOf(node, MANIFEST)).toContainEqual({ kind, repo: REPO, digest: image.digest });
});

test("scans that are read ahead return the same rows, also across and beyond the buffer", async () => {
  const kv = new SimKv();
  const store = new StoredView(kv);
  const rows = new Overlay(store);
  const spans = [3, 0, 250, 5, 300, 256, 1].map((count, index) => {
    const span = keys.MOVES.under(REPO, parseTag(`tag-${index}`));
    for (let number = 0; number < count; number += 1) rows.put(`${span.from}${number}`, Uint8Array.of(index));
    return span;
  });
  await kv.commit(rows.checksummedWrites());
  const ahead = readAhead(store, keys.MOVES.all);

  for (const span of [...spans, ...spans.toReversed(), keys.MOVES.all]) {
    for (const options of [{}, { reverse: true, limit: 2 }]) {
      const expected = await Array.fromAsync(store.rows(span, options));
      expect(await Array.fromAsync(ahead.rows(span, options))).toMatchObject(expected);
    }
  }
});
