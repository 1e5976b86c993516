/** A batch may fail after it has reached the store. The node is fenced then, and goes on reading. */
import { describe, expect, test } from "vitest";

import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { QueryCache } from "../../../nodes/storage/reader/query-cache.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { parseTag, type Tag } from "../../../shared/oci/reference.ts";
import { imageNamed, LATEST, openMetadata, push, REPO, sync } from "../../support/fixtures/metadata-fixture.ts";
import { LateKv } from "../../support/simulated/late-kv.ts";

const [OLD, NEW] = [imageNamed("old"), imageNamed("new")];
const TAGS = [LATEST, parseTag("next")];

/** Returns a node that has one image. Its log is so short that peers are served from the live index. */
async function openNode(isRestarted: boolean): Promise<{ readonly eu: Metadata; readonly fail: () => Promise<void> }> {
  const kv = new LateKv();
  const first = await openMetadata(kv, "eu", { opLogOpsMax: 1 });
  await push(first, OLD);
  const eu = isRestarted ? await openMetadata(kv, "eu", { opLogOpsMax: 1 }) : first;
  const fail = async (): Promise<void> => {
    kv.isFailing = true;
    await expect(push(eu, NEW, TAGS)).rejects.toMatchObject({ code: "UNAVAILABLE" });
  };
  return { eu, fail };
}

async function shownAt({ reader }: Metadata): Promise<readonly (Digest | undefined)[]> {
  return await Promise.all(TAGS.map(async (tag) => (await reader.tag(REPO, tag))?.digest));
}

describe.for([
  { node: "a new node", isRestarted: false },
  { node: "a restarted node", isRestarted: true },
])("$node whose batch has failed in the store", ({ isRestarted }) => {
  test("sends a peer every change that the end of the session vouches for", async () => {
    const { eu, fail } = await openNode(isRestarted);
    const us = await openMetadata(new SimKv(), "us");
    await Promise.all([shownAt(eu), eu.reader.content(NEW.digest)]);
    await fail();

    await sync(eu, us);

    expect([us.upto(eu.self.origin), await shownAt(us)]).toEqual([5, [NEW.digest, NEW.digest]]);
  });

  test("shows what the store has, whatever it had cached", async () => {
    const { eu, fail } = await openNode(isRestarted);
    const answers = new QueryCache<Digest>(eu.rowSource(), { bytesMax: 1024 * 1024, bytesOf: () => 0 });
    const ask = async (tag: Tag): Promise<Digest | undefined> =>
      await answers.get(tag, async (reader) => (await reader.tag(REPO, tag))?.digest);
    await Promise.all(TAGS.map(ask));

    await fail();

    expect(await Promise.all(TAGS.map(ask))).toEqual([NEW.digest, NEW.digest]);
  });
});

test("a node whose batch has failed in the store knows which manifests that batch waits for", async () => {
  const kv = new LateKv();
  const eu = await openMetadata(kv, "eu");
  const link = { kind: "manifest", mediaType: NEW.mediaType, size: NEW.bytes.length } as const;
  kv.isFailing = true;

  const linking = eu.transact(
    "tester",
    async (transaction) => await transaction.set({ kind: "manifest", repo: REPO, digest: NEW.digest }, link),
  );

  await expect(linking).rejects.toMatchObject({ code: "UNAVAILABLE" });
  expect(await eu.wantedContents()).toMatchObject([{ digest: NEW.digest }]);
});
