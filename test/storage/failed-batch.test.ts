/** A batch may fail after it has reached the store. The node is fenced then, and goes on reading. */
import { describe, expect, test } from "vitest";

import { SimKv } from "../../cluster-sim/sim-kv.ts";
import type { KvWrite } from "../../nodes/ports/kv.ts";
import type { Metadata } from "../../nodes/storage/metadata.ts";
import { parseTag } from "../../shared/reference.ts";
import { imageNamed, LATEST, openMetadata, push, REPO, sync } from "../support/metadata-fixture.ts";

const [OLD, NEW] = [imageNamed("old"), imageNamed("new")];
const NEXT = parseTag("next");

/** A store that can be told to fail after it has written. */
class LateFailingKv extends SimKv {
  isFailing = false;

  override readonly commit = async (writes: readonly KvWrite[]): Promise<void> => {
    this.apply(writes);
    if (this.isFailing) await Promise.reject(new Error("EIO"));
  };
}

/** Returns a node whose second push has failed. Its log is so short that peers are served from the live index. */
async function fenced(): Promise<Metadata> {
  const kv = new LateFailingKv();
  const eu = await openMetadata(kv, "eu", { opLogOpsMax: 1 });
  await push(eu, OLD);
  kv.isFailing = true;
  await expect(push(eu, NEW, [LATEST, NEXT])).rejects.toMatchObject({ code: "UNAVAILABLE" });
  return eu;
}

describe("a node whose batch has failed in the store", () => {
  test("sends a peer every change that the end of the session vouches for", async () => {
    const eu = await fenced();
    const us = await openMetadata(new SimKv(), "us");

    await sync(eu, us);

    const shown = [await us.reader.tag(REPO, LATEST), await us.reader.tag(REPO, NEXT)];
    expect([us.upto(eu.self.origin), ...shown.map((tag) => tag?.digest)]).toEqual([5, NEW.digest, NEW.digest]);
  });

  test("finds the rows of that batch, as its lists do", async () => {
    const eu = await fenced();

    expect((await eu.reader.tag(REPO, NEXT))?.digest).toBe(NEW.digest);
  });
});
