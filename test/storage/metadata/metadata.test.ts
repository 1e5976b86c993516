import { describe, expect, test } from "vitest";

import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import type { Kv, KvEntries, KvRange, KvWrite } from "../../../nodes/ports/kv.ts";
import type { PullFrame } from "../../../nodes/ports/peers.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import type { Referrer } from "../../../nodes/storage/reader/lists.ts";
import { MetadataReader } from "../../../nodes/storage/reader/metadata-reader.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import { addChecksum, DamagedRowError } from "../../../nodes/storage/schema/envelope.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import {
  decodeMove,
  decodeTagRow,
  encodeMove,
  encodeRepository,
  hasVisibleVersion,
} from "../../../nodes/storage/schema/rows.ts";
import { parseNodeId, parseOrigin, parseRegion } from "../../../shared/cluster/identity.ts";
import { encodeRegister } from "../../../shared/crdt/change.ts";
import { hlcAt } from "../../../shared/crdt/hlc.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { ByteWriter } from "../../../shared/encoding/bytes.ts";
import { MANIFEST_INLINE_BYTES_MAX, TAG_HISTORY_MOVES_MAX } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseTag } from "../../../shared/oci/reference.ts";
import {
  fetchContents,
  imageNamed,
  indexOf,
  LATEST,
  type MadeManifest,
  openMetadata,
  push,
  REPO,
  stillClock,
  sync,
} from "../../support/fixtures/metadata-fixture.ts";

const ALL = { limit: 100 };

/** A store whose disk can be told to fail. */
class BreakableKv implements Kv {
  readonly #kv = new SimKv();
  isBroken = false;
  readonly get = this.#kv.get;
  readonly getMany = this.#kv.getMany;
  readonly entries = this.#kv.entries;
  readonly erase = this.#kv.erase;
  readonly onFailed = this.#kv.onFailed;
  readonly close = this.#kv.close;

  readonly commit = async (writes: readonly KvWrite[]): Promise<void> => {
    if (this.isBroken) throw new Error("EIO");
    await this.#kv.commit(writes);
  };
}

/** A store whose files can't be read where a range begins. */
class UnreadableKv extends SimKv {
  override readonly entries = ({ from }: KvRange): KvEntries => {
    const failing = async (): Promise<never> =>
      await Promise.reject(new DamagedRowError(from, "a block can't be read"));
    return { [Symbol.asyncIterator]: () => ({ next: failing }) };
  };
}

/** A store that counts reads and iterations. Each iteration holds a snapshot until it ends. */
class CountingKv implements Kv {
  readonly #kv = new SimKv();
  begun = 0;
  ended = 0;
  reads = 0;
  readonly get = async (key: Uint8Array): Promise<Uint8Array | undefined> => {
    this.reads += 1;
    return await this.#kv.get(key);
  };
  readonly getMany = async (wanted: readonly Uint8Array[]): Promise<readonly (Uint8Array | undefined)[]> => {
    this.reads += 1;
    return await this.#kv.getMany(wanted);
  };
  readonly commit = this.#kv.commit;
  readonly erase = this.#kv.erase;
  readonly onFailed = this.#kv.onFailed;
  readonly close = this.#kv.close;

  readonly entries = (range: KvRange): KvEntries => {
    this.begun += 1;
    return this.#counted(this.#kv.entries(range));
  };

  async *#counted(entries: KvEntries): KvEntries {
    try {
      yield* entries;
    } finally {
      this.ended += 1;
    }
  }
}

describe("a push", () => {
  test("shows its tag and its manifest once it is recorded", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const image = imageNamed("one");

    await push(eu, image);

    expect((await eu.reader.tag(REPO, LATEST))?.digest).toBe(image.digest);
    expect(await eu.reader.manifest(REPO, image.digest)).toEqual({
      digest: image.digest,
      mediaType: image.mediaType,
      bytes: image.bytes,
    });
    expect(await eu.lists.repositories(ALL)).toEqual([REPO]);
    expect(eu.counts()).toEqual({ repositories: 1, tags: 1 });
  });

  test("survives a restart, with the same origin, the next boot number and a new nonce", async () => {
    const kv = new SimKv();
    const before = await openMetadata(kv, "eu");
    await push(before, imageNamed("one"));

    const after = await openMetadata(kv, "eu", { seed: 99 });

    expect(after.self).toEqual({ ...before.self, boot: 2, nonce: after.self.nonce });
    expect(after.self.nonce).not.toBe(before.self.nonce);
    expect(after.versionVector()).toEqual(before.versionVector());
    expect(after.stateHash()).toBe(before.stateHash());
    expect(await after.lists.tags(REPO, ALL)).toEqual([LATEST]);
  });

  test("of a new manifest scans no range of rows, however many tags its repository has", async () => {
    const kv = new CountingKv();
    const eu = await openMetadata(kv, "eu");
    await push(eu, imageNamed("one"));
    const before = kv.begun;

    await push(eu, imageNamed("two"), [parseTag("v2")]);

    expect(kv.begun).toBe(before);
    expect((await eu.reader.tag(REPO, parseTag("v2")))?.digest).toBe(imageNamed("two").digest);
  });

  test("updates the metrics of repositories, tags and batch sizes, and the counts survive a restart", async () => {
    const kv = new SimKv();
    const telemetry = new SimTelemetry();
    const metadata = await openMetadata(kv, "eu", { telemetry });
    await Promise.all(["a", "b", "c"].map(async (name) => await push(metadata, imageNamed(name), [parseTag(name)])));
    const restarted = new SimTelemetry();

    await openMetadata(kv, "eu", { telemetry: restarted });

    expect(telemetry.observed("meridian_kv_commit_turns")).toEqual([1, 2]);
    for (const told of [telemetry, restarted]) {
      expect([told.read("meridian_repositories"), told.read("meridian_tags")]).toEqual([1, 3]);
    }
  });

  test("that writes what is there already creates no op", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    await push(eu, imageNamed("one"));
    const held = eu.versionVector();

    await push(eu, imageNamed("one"));

    expect(eu.versionVector()).toEqual(held);
  });

  test("whose transaction throws writes nothing, and does not affect concurrent turns", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const image = imageNamed("one");

    const refused = eu.transact("tester", async (transaction) => {
      await transaction.set({ kind: "tag", repo: REPO, tag: parseTag("half") }, { kind: "tag", digest: image.digest });
      throw new Error("changed its mind");
    });
    const accepted = push(eu, image);

    await expect(refused).rejects.toThrow("changed its mind");
    await accepted;
    expect(await eu.lists.tags(REPO, ALL)).toEqual([LATEST]);
    expect(eu.versionVector().upto(eu.self.origin)).toBe(2);
  });

  test("leaves the manifest it replaced reachable by digest", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const [old, young] = [imageNamed("old"), imageNamed("young")];
    await push(eu, old);
    await push(eu, young);

    expect((await eu.reader.manifest(REPO, old.digest))?.digest).toBe(old.digest);
    expect(await eu.reader.tagsAt(REPO, old.digest)).toEqual([]);
    expect(await eu.reader.tagsAt(REPO, young.digest)).toEqual([LATEST]);
  });

  test("makes its tags appear in lists in byte order, which can start after any name", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const names = ["B", "a", "A", "b", "1", "_", "a-b", "a.b", "ab"].map(parseTag);
    await push(eu, imageNamed("one"), names);

    expect(await eu.lists.tags(REPO, ALL)).toEqual(names.toSorted());
    expect(await eu.lists.tags(REPO, { after: "AA", limit: 2 })).toEqual(["B", "_"]);
  });
});

describe("a delete", () => {
  test("of a tag hides the tag and leaves the manifest", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const image = imageNamed("one");
    await push(eu, image);

    await eu.transact(
      "tester",
      async (transaction) => await transaction.set({ kind: "tag", repo: REPO, tag: LATEST }, { kind: "removed" }),
    );

    expect(await eu.reader.tag(REPO, LATEST)).toBeUndefined();
    expect(await eu.reader.manifest(REPO, image.digest)).toBeDefined();
    expect(eu.counts()).toEqual({ repositories: 1, tags: 0 });
  });

  test("of a manifest hides the tags that name it, its entry among the referrers, and its links to blobs", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const subject = imageNamed("subject");
    const layer = { mediaType: "application/octet-stream", digest: digestOf(Buffer.from("layer")), size: 5 };
    const reference = { mediaType: subject.mediaType, digest: subject.digest, size: subject.bytes.length };
    const image = imageNamed("one", { layers: [layer], subject: reference });
    await push(eu, image);
    expect(await eu.reader.linksBlob(REPO, layer.digest)).toBe(true);
    const referrers = async (): Promise<readonly Referrer[]> =>
      (await Array.fromAsync(eu.lists.referrers(REPO, subject.digest))).flat();
    expect((await referrers()).map(({ digest }) => digest)).toEqual([image.digest]);

    await eu.transact("tester", async (transaction) => {
      await transaction.set({ kind: "manifest", repo: REPO, digest: image.digest }, { kind: "removed" });
    });

    expect(await eu.reader.tag(REPO, LATEST)).toBeUndefined();
    expect(await eu.reader.manifest(REPO, image.digest)).toBeUndefined();
    expect(await eu.reader.linksBlob(REPO, layer.digest)).toBe(false);
    expect(await referrers()).toEqual([]);
    expect(eu.counts()).toEqual({ repositories: 0, tags: 0 });
  });

  test("of a manifest is undone for its tags when it is pushed again by digest", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const image = imageNamed("one");
    const key = { kind: "manifest", repo: REPO, digest: image.digest } as const;
    await push(eu, image);
    await eu.transact("tester", async (transaction) => await transaction.set(key, { kind: "removed" }));

    await push(eu, image, []);

    expect((await eu.reader.tag(REPO, LATEST))?.digest).toBe(image.digest);
    expect(eu.counts()).toEqual({ repositories: 1, tags: 1 });
  });

  test("of a manifest that never arrived here leaves its tag empty, instead of showing the previous manifest", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 1 });
    const us = await openMetadata(new SimKv(), "us");
    await push(eu, imageNamed("one"));
    await sync(eu, us);
    const two = imageNamed("two");
    await push(eu, two);
    await eu.transact("tester", async (transaction) => {
      await transaction.set({ kind: "manifest", repo: REPO, digest: two.digest }, { kind: "removed" });
    });

    await sync(eu, us);

    expect(await us.reader.tag(REPO, LATEST)).toBeUndefined();
    expect(us.stateHash()).toBe(eu.stateHash());
  });

  test("of a manifest hides the tag that still shows it while the next one is on its way", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    const shown = imageNamed("shown");
    await push(eu, shown);
    await sync(eu, us);
    await push(eu, largeImage("awaited"));
    await sync(eu, us);
    expect((await us.reader.tag(REPO, LATEST))?.digest).toBe(shown.digest);

    await us.transact("tester", async (transaction) => {
      await transaction.set({ kind: "manifest", repo: REPO, digest: shown.digest }, { kind: "removed" });
    });

    expect(await us.reader.tag(REPO, LATEST)).toBeUndefined();
    expect(us.counts()).toEqual({ repositories: 1, tags: 0 });
  });

  test("of a blob is undone by uploading it again, in every region", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    const layer = { mediaType: "application/octet-stream", digest: digestOf(Buffer.from("layer")), size: 5 };
    await push(eu, imageNamed("one", { layers: [layer] }));
    await eu.transact(
      "tester",
      async (transaction) =>
        await transaction.set({ kind: "blob", repo: REPO, digest: layer.digest }, { kind: "removed" }),
    );
    await sync(eu, us);
    expect(await us.reader.linksBlob(REPO, layer.digest)).toBe(false);

    await eu.transact("tester", async (transaction) => await transaction.linkBlob(REPO, layer.digest));
    await sync(eu, us);

    expect(await eu.reader.linksBlob(REPO, layer.digest)).toBe(true);
    expect(await us.reader.linksBlob(REPO, layer.digest)).toBe(true);
  });
});

test("a tag that has moved on no longer waits for the manifest that it named", async () => {
  const kv = new SimKv();
  const eu = await openMetadata(kv, "eu");
  const deleted = imageNamed("deleted");
  await push(eu, deleted);
  const key = { kind: "manifest", repo: REPO, digest: deleted.digest } as const;
  await eu.transact("tester", async (transaction) => await transaction.set(key, { kind: "removed" }));
  const waiting = keys.waitRow(deleted.digest, { kind: "tags", repo: REPO });
  expect(await kv.get(keys.bytesOf(waiting))).toBeDefined();

  await push(eu, imageNamed("next"));

  expect(await kv.get(keys.bytesOf(waiting))).toBeUndefined();
});

test("the row of a tag is read as format 2 wrote it, with a copy of the version that is shown", async () => {
  const eu = await openMetadata(new SimKv(), "eu");
  await push(eu, imageNamed("one"));
  const { register, visible } = await eu.reader.tagRow(REPO, LATEST);

  const bytes = encodeRegister(register);
  const earlier = new ByteWriter().writeBytes(bytes).writeBytes(bytes).writeVarint(1).finish();

  expect(decodeTagRow(earlier)).toEqual({ register, visible, moves: 1 });
  expect(hasVisibleVersion(earlier)).toBe(true);
});

test("a change that would take a counter below zero is held without a trace, and its origin goes on", async () => {
  const kv = new SimKv();
  const eu = await openMetadata(new SimKv(), "eu");
  const { digest } = imageNamed("one");
  await push(eu, imageNamed("one"));
  await sync(eu, await openMetadata(kv, "us"));
  const key = keys.bytesOf(keys.REPOSITORIES.row(REPO));
  kv.apply([{ kind: "put", key, value: addChecksum(key, encodeRepository({ manifests: 0, tags: 1 })) }]);
  await eu.transact("tester", async (transaction) => {
    await transaction.set({ kind: "manifest", repo: REPO, digest }, { kind: "removed" });
    await transaction.set({ kind: "tag", repo: REPO, tag: parseTag("later") }, { kind: "tag", digest });
  });

  await sync(eu, await openMetadata(kv, "us"));
  const us = await openMetadata(kv, "us");

  expect({ upto: us.upto(eu.self.origin), held: us.unapplied.size }).toEqual({ upto: 4, held: 1 });
  expect(await us.reader.tag(REPO, parseTag("later"))).toMatchObject({ digest });
});

describe("the history of a tag", () => {
  test("is read from the rows of earlier versions, which do not say what the writer had seen", () => {
    const dot = { origin: parseOrigin("0000000000000001"), seq: 3 };
    const author = { node: parseNodeId("eu-1"), region: parseRegion("eu"), actor: "ci" };
    const move = {
      dot,
      at: hlcAt(1),
      author,
      from: undefined,
      to: imageNamed("one").digest,
      repeats: undefined,
      hasLost: false,
      followsExpired: false,
    };

    // Only the length of the context, which is 0, follows what an earlier version wrote.
    const earlier = encodeMove({ ...move, seen: new Map() }).subarray(0, -1);

    expect(decodeMove(earlier)).toEqual({ ...move, seen: undefined });
  });

  test("needs no row for the first push, which it shows all the same, and keeps when the tag moves", async () => {
    const kv = new SimKv();
    const clock = stillClock();
    const eu = await openMetadata(kv, "eu", { clock });
    const [one, two] = [imageNamed("one"), imageNamed("two")];
    await push(eu, one);
    await eu.applyRemote({ kind: "live", changes: await eu.lookup(REPO, { kind: "tag", tag: LATEST }) });
    const history = await eu.reader.history(REPO, LATEST);
    const rows = kv.image().filter(({ name }) => name.startsWith("c"));

    clock.move(1_000);
    await push(eu, two);

    expect(rows).toEqual([]);
    expect(history).toMatchObject([{ from: undefined, to: one.digest, outcome: "current" }]);
    expect((await eu.reader.history(REPO, LATEST)).slice(1)).toEqual([{ ...history[0], outcome: "replaced" }]);
  });

  test("lists every move and what it replaced, even when the moves of two nodes arrived one node after the other", async () => {
    const clock = stillClock();
    const eu = await openMetadata(new SimKv(), "eu", { clock });
    const us = await openMetadata(new SimKv(), "us", { clock });
    const ap = await openMetadata(new SimKv(), "ap", { clock });
    const images = ["one", "two", "three", "four"].map((name) => imageNamed(name));
    for (const [index, image] of images.entries()) {
      clock.move(1_000);
      const [here, there] = index % 2 === 0 ? [eu, us] : [us, eu];
      await push(here, image);
      await sync(here, there);
    }

    await sync(eu, ap);

    const [one, two, three, four] = images.map(({ digest }) => digest);
    for (const node of [eu, us, ap]) {
      expect((await node.reader.history(REPO, LATEST)).map(({ from, to }) => [from, to])).toEqual([
        [three, four],
        [two, three],
        [one, two],
        [undefined, one],
      ]);
    }
  });

  test("is equally long and complete on a node that received all moves of one node before those of the other", async () => {
    const clock = stillClock();
    const eu = await openMetadata(new SimKv(), "eu", { clock });
    const us = await openMetadata(new SimKv(), "us", { clock });
    const ap = await openMetadata(new SimKv(), "ap", { clock });
    for (let index = 0; index < 2 * TAG_HISTORY_MOVES_MAX; index += 1) {
      clock.move(1_000);
      const [here, there] = index % 2 === 0 ? [eu, us] : [us, eu];
      await push(here, imageNamed(`image ${index}`));
      await sync(here, there);
    }

    await sync(eu, ap);

    const history = await ap.reader.history(REPO, LATEST);
    expect(history).toHaveLength(TAG_HISTORY_MOVES_MAX);
    expect(history).toEqual(await eu.reader.history(REPO, LATEST));
  });
});

describe("concurrent pushes of one tag", () => {
  test("end in the same winner everywhere, with the loser in the list of conflicts and in the history", async () => {
    const clock = stillClock();
    const eu = await openMetadata(new SimKv(), "eu", { clock });
    const us = await openMetadata(new SimKv(), "us", { clock });
    const [early, late] = [imageNamed("early"), imageNamed("late")];
    await push(eu, early);
    clock.move(5);
    await push(us, late);

    await sync(eu, us);
    await sync(us, eu);

    for (const node of [eu, us]) {
      expect((await node.reader.tag(REPO, LATEST))?.digest).toBe(late.digest);
      const [conflict, ...others] = await node.reader.conflicts(ALL);
      expect(others).toEqual([]);
      expect(conflict?.winner.value).toEqual({ kind: "tag", digest: late.digest });
      expect(conflict?.losers.map(({ value }) => value)).toEqual([{ kind: "tag", digest: early.digest }]);
      const history = await node.reader.history(REPO, LATEST);
      expect(history.map(({ to, outcome }) => [to, outcome])).toEqual([
        [late.digest, "current"],
        [early.digest, "conflict-lost"],
      ]);
    }
    expect(eu.stateHash()).toBe(us.stateHash());
  });

  test("show the loser while the bytes of the winner are on their way, in whatever order everything arrived", async () => {
    const clock = stillClock();
    const eu = await openMetadata(new SimKv(), "eu", { clock });
    const us = await openMetadata(new SimKv(), "us", { clock });
    const early = await openMetadata(new SimKv(), "ap", { clock });
    const late = await openMetadata(new SimKv(), "sa", { clock });
    const loser = largeImage("loser");
    await push(eu, loser);
    clock.move(10);
    await push(us, largeImage("winner"));

    await sync(eu, early);
    await fetchContents(eu, early);
    await sync(us, early);
    await sync(eu, late);
    await sync(us, late);
    await fetchContents(eu, late);

    for (const node of [early, late]) expect((await node.reader.tag(REPO, LATEST))?.digest).toBe(loser.digest);
  });

  test("are listed page by page", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    const tags = ["a", "b", "c"].map(parseTag);
    await push(eu, imageNamed("one"), tags);
    await push(us, imageNamed("other"), tags);
    await sync(eu, us);

    const [first] = await us.reader.conflicts({ limit: 1 });
    const rest = await us.reader.conflicts({ after: `${REPO}:a`, limit: 100 });

    expect([first, ...rest].map((conflict) => conflict?.tag)).toEqual(tags);
  });

  test.each([
    ["ops", 1_000],
    ["whole registers", 1],
  ])("are recognized by what each writer had seen, even when they arrive as %s", async (_, opLogOpsMax) => {
    const clock = stillClock();
    const eu = await openMetadata(new SimKv(), "eu", { clock, opLogOpsMax });
    const us = await openMetadata(new SimKv(), "us", { clock, opLogOpsMax });
    await push(eu, imageNamed("early"));
    clock.move(5);
    await push(us, imageNamed("late"));
    await sync(eu, us);
    await sync(us, eu);

    for (const node of [eu, us]) {
      expect((await node.reader.history(REPO, LATEST)).map(({ from }) => from)).toEqual([undefined, undefined]);
    }
  });

  test("are resolved by the next push that has seen both, and the history still names the loser", async () => {
    const clock = stillClock();
    const eu = await openMetadata(new SimKv(), "eu", { clock });
    const us = await openMetadata(new SimKv(), "us", { clock });
    await push(eu, imageNamed("early"));
    clock.move(5);
    await push(us, imageNamed("late"));
    await sync(us, eu);

    await push(eu, imageNamed("final"));
    await sync(eu, us);

    expect(await us.reader.conflicts(ALL)).toEqual([]);
    expect((await eu.reader.history(REPO, LATEST)).map(({ outcome }) => outcome)).toEqual([
      "current",
      "replaced",
      "conflict-lost",
    ]);
  });

  test.each(["eu", "us"])(
    "have the same loser in every node's history, even if its write arrived after the conflict had ended: that of %s",
    async (loser) => {
      const clock = stillClock();
      const first = await openMetadata(new SimKv(), loser, { clock });
      const second = await openMetadata(new SimKv(), loser === "eu" ? "us" : "eu", { clock });
      const ap = await openMetadata(new SimKv(), "ap", { clock });
      await push(first, imageNamed("replaced by its own node"));
      clock.move(5);
      await push(first, imageNamed("early"));
      clock.move(5);
      await push(second, imageNamed("late"));
      await sync(first, second);
      clock.move(5);
      await push(second, imageNamed("final"));
      await sync(second, first);
      await sync(second, ap);

      for (const node of [first, second, ap]) {
        expect((await node.reader.history(REPO, LATEST)).map(({ outcome }) => outcome)).toEqual([
          "current",
          "replaced",
          "conflict-lost",
          "replaced",
        ]);
      }
    },
  );

  test("are no conflict when they have the same digest", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    await push(eu, imageNamed("same"));
    await push(us, imageNamed("same"));

    await sync(eu, us);

    expect(await us.reader.conflicts(ALL)).toEqual([]);
  });

  test("from a clock ten years ahead win once and never again", async () => {
    const fast = stillClock(2_015_000_000_000);
    const eu = await openMetadata(new SimKv(), "eu", { clock: fast });
    const us = await openMetadata(new SimKv(), "us");
    await push(eu, imageNamed("from the future"));
    await push(us, imageNamed("now"));
    await sync(eu, us);
    expect((await us.reader.tag(REPO, LATEST))?.digest).toBe(imageNamed("from the future").digest);

    await push(us, imageNamed("later"));
    await sync(us, eu);

    for (const node of [eu, us]) expect((await node.reader.tag(REPO, LATEST))?.digest).toBe(imageNamed("later").digest);
  });
});

describe("data that arrives out of order", () => {
  test("stays hidden until the manifest's bytes are here, and the tag shows its previous manifest", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    const small = imageNamed("small");
    const large = imageNamed("large", { annotations: { padding: "x".repeat(40_000) } });
    await push(eu, small);
    await sync(eu, us);
    await push(eu, large);
    await sync(eu, us);

    expect((await us.reader.tag(REPO, LATEST))?.digest).toBe(small.digest);
    expect(await us.reader.manifestLink(REPO, large.digest)).toBeDefined();
    expect((await us.wantedContents()).map(({ digest, authors }) => [digest, authors.map(({ node }) => node)])).toEqual(
      [[large.digest, ["eu-1"]]],
    );

    await fetchContents(eu, us);

    expect((await us.reader.tag(REPO, LATEST))?.digest).toBe(large.digest);
    expect(await us.wantedContents()).toEqual([]);
  });

  test("keeps an index hidden until the last of its children is here", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    const child = imageNamed("child", { annotations: { padding: "x".repeat(40_000) } });
    const index = indexOf([child, imageNamed("other")]);
    await push(eu, child, []);
    await push(eu, imageNamed("other"), []);
    await push(eu, index);
    await sync(eu, us);
    expect(await us.reader.tag(REPO, LATEST)).toBeUndefined();

    await fetchContents(eu, us);

    expect((await us.reader.tag(REPO, LATEST))?.digest).toBe(index.digest);
  });

  test("is refused when it does not match its digest, and nothing of it is kept (distribution CVE-2026-85747)", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    const large = imageNamed("large", { annotations: { padding: "x".repeat(40_000) } });
    await push(eu, large);
    await sync(eu, us);

    const forged = us.applyRemote({ kind: "content", digest: large.digest, bytes: Buffer.from("{}") });

    await expect(forged).rejects.toThrow(large.digest);
    expect(await us.reader.content(large.digest)).toBeUndefined();
  });

  test("is skipped while there is a gap before it, and accepted when the gap is filled", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    await push(eu, imageNamed("one"));
    await push(eu, imageNamed("two"));
    const second = await eu.opsFrom(eu.self.origin, 3);
    const all = await eu.opsFrom(eu.self.origin, 1);
    if (second === undefined || all === undefined) throw new Error("the log holds both pushes");

    await us.applyRemote({ kind: "ops", batch: second });
    expect(us.versionVector().upto(eu.self.origin)).toBe(0);
    await us.applyRemote({ kind: "ops", batch: all });
    await us.applyRemote({ kind: "ops", batch: all });

    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
    expect(us.stateHash()).toBe(eu.stateHash());
  });

  test("is merged with few reads from the store, however many ops there are", async () => {
    const kv = new CountingKv();
    const eu = await openMetadata(new SimKv(), "eu");
    await push(await openMetadata(kv, "us"), imageNamed("earlier"), []);
    const us = await openMetadata(kv, "us");
    await sync(us, eu);
    const image = imageNamed("one");
    for (let number = 1; number <= 50; number += 1) await push(eu, image, [parseTag(`v${number}`)]);
    for (let number = 1; number <= 50; number += 2) await push(eu, imageNamed("two"), [parseTag(`v${number}`)]);
    const batch = await eu.opsFrom(eu.self.origin, 1);
    if (batch === undefined) throw new Error("the log holds the pushes");
    const before = kv.reads;

    await us.applyRemote({ kind: "ops", batch });

    expect(batch.ops).toHaveLength(77);
    // Reads of the origin and its pages, of what the ops touch, and of the two manifests' media types.
    expect(kv.reads - before).toBeLessThanOrEqual(5);
    expect(us.stateHash()).toBe(eu.stateHash());
  });

  test("is not counted twice when a lookup has already brought some of its ops", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    const tags = ["a", "b", "c", "d"].map(parseTag);
    for (const tag of tags) await push(eu, imageNamed(tag), [tag]);
    const changes = await eu.lookup(REPO, { kind: "tag", tag: parseTag("c") });
    const batch = await eu.opsFrom(eu.self.origin, 1);
    if (batch === undefined) throw new Error("the log holds the pushes");

    await us.applyRemote({ kind: "live", changes });
    await us.applyRemote({ kind: "ops", batch });

    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
    expect(us.stateHash()).toBe(eu.stateHash());
    expect(await us.lists.tags(REPO, ALL)).toEqual(tags);
  });
});

/** Returns an image that is too large to travel in an op. */
function largeImage(name: string): MadeManifest {
  return imageNamed(name, { annotations: { name, filling: "x".repeat(MANIFEST_INLINE_BYTES_MAX) } });
}

/** Returns the last frame of a session with an empty node. */
async function endOf(source: Metadata): Promise<PullFrame & { readonly kind: "end" }> {
  for await (const frame of source.missing(new VersionVector())) if (frame.kind === "end") return frame;
  throw new Error("a session has an end");
}

describe("catching up", () => {
  test("sends the live registers when the op log has dropped what is missing, without superseded values", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 2 });
    const us = await openMetadata(new SimKv(), "us", { opLogOpsMax: 2 });
    for (const name of ["one", "two", "three", "four"]) await push(eu, imageNamed(name));

    const kinds: string[] = [];
    for await (const frame of eu.missing(us.versionVector())) {
      kinds.push(frame.kind);
      await us.applyRemote(frame);
    }

    expect(kinds).toEqual(["live", "end"]);
    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
    expect(us.stateHash()).toBe(eu.stateHash());
    expect((await us.reader.tag(REPO, LATEST))?.digest).toBe(imageNamed("four").digest);
  });

  test("advances no head before the end of the session, but records each op that it brought", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 1 });
    const us = await openMetadata(new SimKv(), "us");
    await push(eu, imageNamed("one"));
    await push(eu, imageNamed("two"));

    await sync(eu, us, 3);

    // Op 2, the first move of the tag, is superseded and was not sent.
    expect(us.versionVector().entries()).toEqual([{ origin: eu.self.origin, upto: 1, beyond: [{ from: 3, to: 4 }] }]);
    await sync(eu, us);
    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
  });

  test("yields the hash chains as well, so that the node can vouch for its data to the next", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 1 });
    const us = await openMetadata(new SimKv(), "us");
    for (const tag of ["a", "b"].map(parseTag)) await push(eu, imageNamed(tag), [tag]);
    await sync(eu, us);

    const [ofEu, ofUs] = [await endOf(eu), await endOf(us)];

    expect(ofEu.chains.get(eu.self.origin)).toHaveLength(16);
    expect(ofUs).toEqual(ofEu);
  });

  test("after lookups have brought single changes ahead still lets the node pass on the next ops", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    const ap = await openMetadata(new SimKv(), "ap");
    const sa = await openMetadata(new SimKv(), "sa");
    const stream = async (from: number, target: Metadata): Promise<void> => {
      const batch = await eu.opsFrom(eu.self.origin, from);
      if (batch !== undefined) await target.applyRemote({ kind: "ops", batch });
    };
    await push(eu, imageNamed("one"));
    for (const node of [us, ap, sa]) await sync(eu, node);
    await push(eu, imageNamed("two"));
    await sync(eu, sa);
    // A client of `us` has pulled the tag before the stream brought it.
    await us.applyRemote({ kind: "live", changes: await eu.lookup(REPO, { kind: "tag", tag: LATEST }) });
    await stream(3, us);
    await sync(us, ap);
    await push(eu, imageNamed("three"));
    await stream(5, ap);

    await sync(ap, sa);

    expect(await ap.opsFrom(eu.self.origin, 5)).toBeDefined();
    expect(sa.versionVector().equals(eu.versionVector())).toBe(true);
  });

  test("sends the first op of a truncated log with the hash chain before it", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 2 });
    const us = await openMetadata(new SimKv(), "us");
    await push(eu, imageNamed("one"));
    await sync(eu, us);
    await push(eu, imageNamed("two"));

    const batch = await eu.opsFrom(eu.self.origin, 3);
    const dropped = await eu.opsFrom(eu.self.origin, 2);

    expect([batch?.base.length, batch?.ops.length, dropped]).toEqual([16, 2, undefined]);
    if (batch !== undefined) await us.applyRemote({ kind: "ops", batch });
    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
  });

  test("announces no hash chain that the node does not know", async () => {
    const eu = await openMetadata(new SimKv(), "eu", { opLogOpsMax: 1 });
    const us = await openMetadata(new SimKv(), "us");
    for (const tag of ["a", "b"].map(parseTag)) await push(eu, imageNamed(tag), [tag]);
    await sync(eu, us, 1);

    const { held, chains } = await endOf(us);

    expect(held.upto(eu.self.origin)).toBe(1);
    expect(chains).toEqual(new Map());
  });

  test("ends every scan that it has started when the other side disconnects", async () => {
    const kv = new CountingKv();
    const eu = await openMetadata(kv, "eu", { opLogOpsMax: 1 });
    const us = await openMetadata(new SimKv(), "us");
    for (const name of ["one", "two"]) {
      await push(eu, imageNamed(name));
      await push(us, imageNamed(`${name} of us`));
    }
    await sync(us, eu);
    kv.begun = 0;
    kv.ended = 0;

    for await (const _ of eu.missing(new VersionVector())) break;

    expect(kv.begun).toBeGreaterThan(2);
    expect(kv.ended).toBe(kv.begun);
  });

  test("requests nothing when nothing is missing", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    await push(eu, imageNamed("one"));

    const frames = await Array.fromAsync(eu.missing(eu.versionVector()));

    expect(frames).toEqual([{ kind: "end", held: new VersionVector(), chains: new Map() }]);
  });
});

describe("a store that fails", () => {
  test("fences the node for good, and reads continue", async () => {
    const kv = new BreakableKv();
    const eu = await openMetadata(kv, "eu");
    await push(eu, imageNamed("one"));
    kv.isBroken = true;

    await expect(push(eu, imageNamed("two"))).rejects.toMatchObject({ code: "UNAVAILABLE", status: 503 });
    kv.isBroken = false;
    await expect(push(eu, imageNamed("three"))).rejects.toMatchObject({ code: "UNAVAILABLE" });

    expect(eu.fenceReason()?.message).toBe("EIO");
    expect((await eu.reader.tag(REPO, LATEST))?.digest).toBe(imageNamed("one").digest);
  });

  test("also fails the writes that were waiting when the node was fenced", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const underWay = Promise.allSettled([push(eu, imageNamed("one")), push(eu, imageNamed("two"))]);

    eu.fence(new Error("a disk that cannot sync"));

    expect((await underWay).map(({ status }) => status)).toEqual(["rejected", "rejected"]);
    expect(eu.versionVector()).toEqual(new VersionVector());
    expect(await eu.lists.tags(REPO, ALL)).toEqual([]);
  });

  test("does not keep others from catching up with what is there", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    const us = await openMetadata(new SimKv(), "us");
    await push(eu, imageNamed("one"));
    eu.fence(new Error("a disk that cannot sync"));

    await sync(eu, us);

    expect(us.stateHash()).toBe(eu.stateHash());
    expect(us.versionVector().equals(eu.versionVector())).toBe(true);
  });

  test("leaves no caller waiting when a listener for commits throws", async () => {
    const eu = await openMetadata(new SimKv(), "eu");
    eu.onCommitted(() => {
      throw new Error("a mistake of ours");
    });

    const [first, second] = await Promise.allSettled([push(eu, imageNamed("one")), push(eu, imageNamed("two"))]);

    expect([first.status, second.status]).toEqual(["fulfilled", "rejected"]);
    expect(eu.fenceReason()?.message).toBe("a mistake of ours");
  });
});

test("a tag counts as behind while it shows a concurrent write instead of a later one whose manifest is on its way", async () => {
  const [eu, ap] = [await openMetadata(new SimKv(), "eu"), await openMetadata(new SimKv(), "ap")];
  const us = await openMetadata(new SimKv(), "us", { clock: stillClock(1_700_000_001_000) });
  await push(eu, imageNamed("one"));
  const large = imageNamed("large", { annotations: { note: "x".repeat(40_000) } });
  await push(us, large);
  await sync(eu, ap);
  await sync(us, ap);

  expect((await ap.reader.tag(REPO, LATEST))?.digest).toBe(imageNamed("one").digest);
  expect(await ap.reader.isBehind(REPO, LATEST)).toBe(true);
  await fetchContents(us, ap);
  expect((await ap.reader.tag(REPO, LATEST))?.digest).toBe(large.digest);
  expect(await ap.reader.isBehind(REPO, LATEST)).toBe(false);
});

test("a manifest without a media type keeps its links even if its bytes arrive before any repository names it", async () => {
  const [eu, us] = [await openMetadata(new SimKv(), "eu"), await openMetadata(new SimKv(), "us")];
  const layer = { mediaType: "application/octet-stream", digest: digestOf(Buffer.from("layer")), size: 5 };
  const image = imageNamed("untyped", { layers: [layer], mediaType: undefined });

  await us.applyRemote({ kind: "content", digest: image.digest, bytes: image.bytes });
  await push(eu, image);
  await sync(eu, us);

  expect(await us.reader.linksBlob(REPO, layer.digest)).toBe(true);
});

test("bytes that come with a later link are read as that link says, not as the one that it replaces", async () => {
  const eu = await openMetadata(new SimKv(), "eu");
  const image = imageNamed("retyped");
  const mistyped = { kind: "manifest", mediaType: indexOf([]).mediaType, size: image.bytes.length } as const;
  await eu.transact(
    "tester",
    async (transaction) => await transaction.set({ kind: "manifest", repo: REPO, digest: image.digest }, mistyped),
  );

  await push(eu, image);

  expect((await eu.reader.contentRow(image.digest))?.mediaType).toBe(image.mediaType);
});

test("finding who has pushed a base layer takes no more reads for a thousand images than for a hundred", async () => {
  const kv = new SimKv();
  const eu = await openMetadata(kv, "eu");
  const layer = { mediaType: "application/octet-stream", digest: digestOf(Buffer.from("base")), size: 4 };
  const stored = new StoredView(kv);
  const readsAfter = async (images: number): Promise<number> => {
    const made = Array.from({ length: images }, (_, at) => imageNamed(`${at} of ${images}`, { layers: [layer] }));
    await Promise.all(made.map(async (image) => await push(eu, image, [])));
    let reads = 0;
    const get = async (key: keys.Key): Promise<Uint8Array | undefined> => {
      reads += 1;
      return await stored.get(key);
    };
    const reader = new MetadataReader({ get, rows: (span, options) => stored.rows(span, options) });
    expect(await reader.blobAuthors(REPO, layer.digest)).toEqual([{ node: "eu-1", region: "eu", actor: "tester" }]);
    return reads;
  };

  expect(await readsAfter(100)).toBe(await readsAfter(900));
});

test.each(["uploads", "members"] as const)(
  "%s whose table cannot be read end there, and the error is reported once",
  async (kind) => {
    const reader = new MetadataReader(new StoredView(new UnreadableKv()));
    const told: Error[] = [];

    const rows: AsyncIterable<unknown> = reader.nodeState[kind]((error) => told.push(error));

    expect(await Array.fromAsync(rows)).toEqual([]);
    expect(told).toHaveLength(1);
  },
);
