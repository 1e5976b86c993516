/** A tag has one history, also at nodes that never saw its moves. */
import { describe, expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { dumpMetadata, loadDump, rowsOfDump } from "../../../nodes/storage/backup/metadata-dump.ts";
import { commitInGroups } from "../../../nodes/storage/kv/commit-in-groups.ts";
import { salvageRows } from "../../../nodes/storage/repair/salvage.ts";
import { DATA_FORMAT } from "../../../nodes/storage/repair/upgrades.ts";
import { Overlay, StoredView } from "../../../nodes/storage/rows/view.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { TAG_HISTORY_MOVES_MAX } from "../../../shared/limits.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import type { Content } from "../../support/fixtures/oci-fixtures.ts";
import { failingCalls } from "../../support/simulated/failing-calls.ts";
import { SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { named, Repository } from "../policy/repository.ts";

const RESTORED = { blobs: new Map() };
const repo = parseRepositoryName("ci/app");
const [actor, match] = ["ada", "ci/**"];
const [one, two, three, four] = [named("one"), named("two"), named("three"), named("four")];
/** A node that was away gets only the latest state. */
const CURRENT = { opLogOpsMax: 1 };
const SETTLED_MS = 12_000;
const REFUSED = { code: "MANIFEST_UNKNOWN", detail: { hint: expect.stringContaining("--to") } };

class Client extends Repository {
  async release(images: readonly Content[], tag = "stable"): Promise<void> {
    for (const image of images) await this.push(image, tag);
  }

  async moves(tag = "stable") {
    return await this.member.run(async ({ listHistory }) => await listHistory(repo, parseTag(tag)));
  }

  async rollBack(to?: Content, tag = "stable"): Promise<string> {
    const request = { repo, tag: parseTag(tag), to: to && parseDigest(to.digest), actor };
    return (await this.member.run(async ({ rollbackTag }) => await rollbackTag(request, SIGNAL))).digest;
  }

  async leave(): Promise<void> {
    await this.member.run(async ({ changeMember }) => await changeMember.run(this.member.name, "leave", SIGNAL));
    await this.member.stop();
  }

  async editRows(edit: (rows: Overlay) => void): Promise<void> {
    const rows = new Overlay(new StoredView(this.member.kv));
    edit(rows);
    await this.member.kv.commit(rows.checksummedWrites());
  }

  /** Earlier releases do not note which ops they have skipped. */
  async upgrade(): Promise<void> {
    await this.member.stop();
    await this.editRows((rows) => rows.delete(keys.HISTORY_GAPS));
    await this.member.start({ tunables: CURRENT });
  }
}

async function start(tunables = CURRENT, names = ["eu-1", "us-1"], copiesHistories = true) {
  const cluster = SimCluster.unstarted(names);
  await cluster.startAll({ tunables, ports: copiesHistories ? {} : failingCalls(cluster, "historyCoverage") });
  const pass = async (ms = SETTLED_MS): Promise<void> => await cluster.world.runFor(ms);
  const at = (name: string): Client => new Client(cluster.at(name));
  /** Lets the node miss `changes`, and the op log lose them. */
  const without = async ({ member }: Client, changes: () => Promise<void>, busy = at("eu-1")): Promise<void> => {
    await pass(1_000);
    await member.stop();
    await changes();
    for (let number = 0; number < 20; number += 1) await busy.push(named(`${cluster.world.nowMs} ${number}`));
    await member.start();
  };
  return { cluster, pass, at, without, eu: at("eu-1"), us: at(names.at(1) ?? "eu-1") };
}

/** Leaves the store with the suspicion of a start that has found it damaged, and with what `salvaged` finds. */
async function salvage(client: Client, isLost: (key: string) => boolean): Promise<void> {
  const { kv, telemetry } = client.member;
  const remains = SimKv.from(kv.image().filter(({ name }) => !isLost(name)));
  kv.restore([]);
  await client.editRows((rows) => rows.put(keys.SUSPECTED_LOSS, Buffer.from("the journal is damaged")));
  await commitInGroups(kv, salvageRows(ReadableStream.from([remains]), kv, telemetry));
}

test.each(["was away", "joined later", "was restored", "was salvaged"])(
  "a node that %s has the same history, and rolls back to the previous release",
  async (how) => {
    const { pass, without, eu, us } = await start();
    await eu.release([one]);
    await pass(1_000);
    const { kv } = us.member;
    const backup = SimKv.from(kv.image());
    await eu.release([two]);

    await without(us, async () => {
      await eu.release([three, four]);
      if (how === "was salvaged") await salvage(us, (key) => key.startsWith("c"));
      else if (how !== "was away") kv.restore([]);
      if (how === "was restored") await loadDump(kv, rowsOfDump(dumpMetadata(backup)), DATA_FORMAT, RESTORED);
    });
    await pass();

    expect(await us.moves()).toEqual(await eu.moves());
    expect(await us.moves()).toMatchObject([four, three, two, one].map(({ digest }) => ({ to: digest })));
    expect(await us.rollBack()).toBe(three.digest);
  },
);

test("a lone node rolls back after a restore; after a salvage it shows the moves that it found, and needs --to", async () => {
  const { eu } = await start(CURRENT, ["eu-1"]);
  const { member } = eu;
  await eu.release([one, two]);
  await member.stop();
  const backup = SimKv.from(member.kv.image());
  member.kv.restore([]);
  await loadDump(member.kv, rowsOfDump(dumpMetadata(backup)), DATA_FORMAT, RESTORED);
  await member.start();
  expect(await eu.rollBack()).toBe(one.digest);
  await eu.release([three]);

  await member.stop();
  await salvage(eu, () => false);
  await member.start();

  expect(await eu.moves()).toMatchObject([three, one, two, one].map(({ digest }) => ({ to: digest })));
  await expect(eu.rollBack()).rejects.toMatchObject(REFUSED);
});

test("histories are copied in pages, and end at the same move however many there were", async () => {
  const { pass, without, eu, us } = await start();
  const tags = Array.from({ length: 10 }, (_, number) => `v${number}`);
  const many = Array.from({ length: TAG_HISTORY_MOVES_MAX + 20 }, (_, number) => (number % 2 === 0 ? two : three));
  for (const tag of tags) await eu.release([one, four], tag);

  await without(us, async () => {
    for (const tag of tags) await eu.release(many, tag);
  });
  await pass();

  for (const tag of tags) expect(await us.moves(tag)).toEqual(await eu.moves(tag));
  expect(await us.moves("v9")).toHaveLength(TAG_HISTORY_MOVES_MAX);
});

test("both sides of a long cut end with the moves of both, and the same loser", async () => {
  const { cluster, pass, eu, us } = await start();
  const heal = cluster.isolate(us.member);
  for (let round = 0; round < 10; round += 1) {
    await eu.release([one, two]);
    await us.release([three, four]);
  }

  heal();
  await pass(2 * SETTLED_MS);

  expect(await us.moves()).toEqual(await eu.moves());
  expect((await us.moves()).map(({ followsGap }) => followsGap)).toEqual(Array.from({ length: 40 }, () => false));
});

describe("pushes of an unchanged image", () => {
  const unchanged = (image: Content, count = 2 * TAG_HISTORY_MOVES_MAX) => Array.from({ length: count }, () => image);
  const linesAt = async (client: Client) => (await client.moves()).map(({ from, to, outcome }) => [from, to, outcome]);

  test.each([
    ["ops", { opLogOpsMax: 10_000 }],
    ["a peer's history", CURRENT],
  ])(
    "leave the move before them and the latest, also if two regions take turns and a third gets %s",
    async (_, log) => {
      const { pass, at, without, eu, us } = await start(log, ["eu-1", "us-1", "ap-1"]);
      const ap = at("ap-1");
      await eu.release([one, two]);
      const [moved] = await eu.moves();

      await without(ap, async () => {
        for (let round = 0; round < 80; round += 1) {
          for (const client of [eu, us]) await client.release([two]);
          // Some pushes see each other, and some are concurrent.
          if (round % 3 > 0) await pass(300);
        }
      });
      await pass();

      const moves = await eu.moves();
      expect([await us.moves(), await ap.moves()]).toEqual([moves, moves]);
      expect(moves).toMatchObject([
        { from: two.digest, to: two.digest, outcome: "current", followsGap: false, author: { node: "us-1", actor } },
        { ...moved, outcome: "replaced" },
        { from: undefined, to: one.digest, followsGap: false },
      ]);
      expect(await ap.rollBack()).toBe(one.digest);
    },
  );

  test("that win a conflict stay in the history, so that no rollback goes to the loser", async () => {
    const { cluster, pass, eu, us } = await start({ opLogOpsMax: 10_000 });
    await eu.release([one]);
    await pass(1_000);
    const heal = cluster.isolate(us.member);
    await us.release(unchanged(one));
    await eu.release([two]);
    await us.release(unchanged(one));
    heal();
    await pass(2 * SETTLED_MS);

    await eu.release([three, ...unchanged(three)]);
    await pass(1_000);

    expect(await us.moves()).toEqual(await eu.moves());
    expect(await linesAt(us)).toEqual([
      [three.digest, three.digest, "current"],
      [one.digest, three.digest, "replaced"],
      [one.digest, one.digest, "replaced"],
      [one.digest, two.digest, "conflict-lost"],
      [undefined, one.digest, "replaced"],
    ]);
    expect(await us.rollBack()).toBe(one.digest);
  });
});

test("a node that holds back ops does not leave while only it can close the gap of a peer", async () => {
  const { pass, without, eu, us } = await start();
  await eu.release([one]);
  await us.release([one], "other");
  await pass(1_000);
  const { metadata } = eu.member.parts.core;
  const dot = { origin: us.member.node.self.origin, seq: metadata.upto(us.member.node.self.origin) };
  await eu.member.run(async () => await metadata.applyRemote({ kind: "dispute", dot, told: new Uint8Array(16) }));
  // It quarantines this op, so a copy of its histories closes no gap.
  await us.release([four], "other");
  await without(us, async () => await eu.release([two, three]));
  await pass();

  await expect(eu.leave()).rejects.toThrow("no other node has the histories of tags yet");
  await eu.member.run(async () => await metadata.release(dot.origin));
  await pass();
  await eu.leave();

  expect(await us.rollBack()).toBe(two.digest);
});

describe("while histories are not copied, as in the data of 0.2.0", () => {
  test("a rollback across a gap is refused, and works again after the upgrade", async () => {
    const { pass, without, eu, us } = await start(CURRENT, ["eu-1", "us-1"], false);
    await eu.release([one, two], "untouched");
    await eu.release([one]);
    await without(us, async () => await eu.release([two, three]));
    await pass();

    await expect(us.rollBack()).rejects.toMatchObject(REFUSED);
    expect(await us.moves()).toMatchObject([{ followsGap: true }, { followsGap: false }]);
    expect(await us.rollBack(undefined, "untouched")).toBe(one.digest);

    for (const client of [us, eu]) await client.upgrade();
    await pass();
    expect(await us.rollBack()).toBe(two.digest);
  });

  test("a rollback works with --to, and across the moves since the gap", async () => {
    const { pass, without, eu, us } = await start(CURRENT, ["eu-1", "us-1"], false);
    await eu.release([one]);
    await without(us, async () => await eu.release([two, three]));
    await pass();

    expect(await us.rollBack(two)).toBe(two.digest);
    // Despite the gap, its mark shows that this was a move back.
    await expect(us.rollBack()).rejects.toMatchObject({ ...REFUSED, code: "DENIED", status: 409 });
    await us.release([four]);
    expect(await us.rollBack()).toBe(two.digest);
  });

  test.each(["pushed", "pushed and removed"])("undelete restores no release that was %s before a gap", async (how) => {
    const { pass, without, eu, us } = await start(CURRENT, ["eu-1", "us-1"], false);
    await eu.release([one]);
    if (how !== "pushed") await eu.remove("stable");
    await without(us, async () => {
      await eu.release([two, three]);
      await eu.remove("stable");
    });
    await pass();
    await eu.member.stop();
    await us.member.run(async ({ changeMember }) => await changeMember.run(eu.member.name, "evict", SIGNAL));

    const request = { repo, reference: parseReference("stable"), actor };
    const undeleting = us.member.run(async ({ undelete }) => await undelete(request, SIGNAL));

    await expect(undeleting).rejects.toMatchObject({ code: "MANIFEST_UNKNOWN" });
  });

  test("nodes that upgrade with different gaps complete each other, although the writer is gone", async () => {
    const { pass, at, without, eu, us } = await start(CURRENT, ["eu-1", "us-1", "ap-1"], false);
    const ap = at("ap-1");
    for (const away of [us, ap]) {
      await without(away, async () => {
        for (const image of [one, two, three]) {
          await eu.release([image]);
          await pass(1_000);
        }
      });
      await pass();
    }
    const whole = await eu.moves();
    await eu.member.stop();
    expect([(await us.moves()).length, (await ap.moves()).length]).toEqual([4, 4]);

    for (const client of [us, ap]) await client.upgrade();
    await pass();

    const withoutGaps = (moves: typeof whole) => moves.map((move) => ({ ...move, followsGap: false }));
    expect([withoutGaps(await us.moves()), withoutGaps(await ap.moves())]).toEqual([whole, whole]);
  });
});

describe("with moves from a clock that is far ahead", () => {
  const AHEAD_MS = 55_000;

  /** Restarts the node as after damage, so under a new origin, and without the move `lostIndex` if there is one. */
  async function damage(client: Client, lostIndex?: number): Promise<void> {
    await client.member.stop();
    const moves = client.member.kv.image().filter(({ name }) => name.startsWith(keys.MOVES.all.from));
    await client.editRows((rows) => {
      rows.put(keys.SUSPECTED_LOSS, Buffer.from("the journal is damaged"));
      for (const [index, { name }] of moves.entries()) if (index === lostIndex) rows.delete(name);
    });
    await client.member.start();
  }

  /** `us-1` misses the second of three moves, whose only copy is then lost. The wrong times have passed at the end. */
  async function startWithGap(origins: string) {
    const started = await start();
    const { pass, without, eu, us } = started;
    eu.member.clock.shift(AHEAD_MS);
    await eu.release([one]);
    if (origins === "two origins") {
      await pass(1_000);
      await damage(eu);
      await pass(5_000);
    }
    await without(us, async () => {
      await eu.release([two, three]);
      await damage(eu, 1);
      await pass();
    });
    await pass(AHEAD_MS);
    return started;
  }

  test.each(["one origin", "two origins"])(
    "a gap among moves of %s shows, and no rollback crosses it",
    async (origins) => {
      const { us } = await startWithGap(origins);

      expect(await us.moves()).toMatchObject([
        { to: three.digest, followsGap: true },
        { to: one.digest, followsGap: false },
      ]);
      await expect(us.rollBack()).rejects.toMatchObject(REFUSED);
    },
  );

  test("a rollback works across the moves since the gap", async () => {
    const { pass, eu, us } = await startWithGap("one origin");
    await us.release([one], "later");
    await pass(1_000);
    await eu.release([two], "later");
    await pass(1_000);

    expect(await us.rollBack(undefined, "later")).toBe(one.digest);
  });
});

describe("when every node that saw the pushes has been replaced", () => {
  /** Each node leaves as soon as it may. */
  async function replaced(pushes: (eu: Client) => Promise<void>) {
    const { cluster, pass, at, without, eu, us } = await start(CURRENT, ["eu-1", "us-1", "ap-1"]);
    const ap = at("ap-1");
    await ap.member.stop();
    await without(us, async () => await pushes(eu));
    await pass(100);
    await eu.leave();
    await ap.member.start();
    await pass(100);
    await us.leave();
    await pass();
    return { cluster, pass, ap };
  }

  test("undelete restores the last image of a tag, with its tags", async () => {
    const { ap } = await replaced(async (eu) => {
      await eu.release([one, two]);
      await eu.push(two, "v2");
      await eu.remove(two.digest);
    });

    const request = { repo, reference: parseReference("stable"), actor };
    await ap.member.run(async ({ undelete }) => await undelete(request, SIGNAL));

    expect([await ap.resolve("stable"), await ap.resolve("v2")]).toEqual([two.digest, two.digest]);
  });

  test("untagged follows the tags that each image has had, even beyond the last 50 moves", async () => {
    const { cluster, ap } = await replaced(async (eu) => {
      await eu.release([one, two], "pr-1");
      await eu.remove("pr-1");
      await eu.release([one, ...Array.from({ length: 70 }, (_, number) => (number % 2 === 0 ? three : four))]);
    });
    const text = JSON.stringify({ retention: [{ match, tags: "pr-*", untagged: "0s" }] });
    await ap.member.run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor }));
    await cluster.world.runFor(1_000);

    await ap.runRetention();

    expect(await ap.present({ one, two, three })).toEqual(["one", "three"]);
  });
});

describe("a history that has expired", () => {
  const EXPIRED_MS = 40_000;

  async function startExpiring() {
    const started = await start();
    const { member } = started.eu;
    await member.stop();
    await member.start({ tunables: CURRENT, config: { history: { deletedTags: "20s" } } });
    await started.pass(EXPIRED_MS);
    for (const image of [one, two, three]) await started.eu.push(image, `keeps-${image.digest.slice(-8)}`);
    return started;
  }

  test.each(["is still removed", "was pushed again"])(
    "and came back from a peer goes again, if the tag %s",
    async (how) => {
      const { pass, eu, us } = await startExpiring();
      await eu.release([one, two]);
      await eu.remove("stable");
      await pass(EXPIRED_MS);
      if (how === "was pushed again") await eu.release([three]);
      const expired = await eu.moves();
      await pass(1_000);

      await eu.member.stop();
      await eu.editRows((rows) => rows.put(keys.SUSPECTED_LOSS, Buffer.from("the journal is damaged")));
      await eu.member.start();
      await pass(5_000);
      expect(await eu.moves()).toEqual(await us.moves());
      await pass(EXPIRED_MS);

      expect(await eu.moves()).toEqual(expired);
      expect(await us.moves()).toHaveLength(expired.length + 2);
    },
  );

  test("goes however often the last image was pushed", async () => {
    const { pass, eu } = await startExpiring();
    await eu.release([one, ...Array.from({ length: TAG_HISTORY_MOVES_MAX }, () => two)]);
    await eu.remove("stable");

    await pass(EXPIRED_MS);

    expect(await eu.moves()).toMatchObject([{ to: undefined }]);
  });

  test.each(["on", "off again"])(
    "at the peer leaves a gap at a node that had missed some of it, with expiry %s",
    async (expiry) => {
      const { cluster, pass, eu, us } = await startExpiring();
      await eu.release([one]);
      await pass(1_000);
      await us.member.stop();
      await eu.member.run(async ({ changeMember }) => await changeMember.run(us.member.name, "evict", SIGNAL));
      await eu.release([two]);
      await eu.remove("stable");
      for (let number = 0; number < 20; number += 1) await eu.push(named(`${number}`));
      await cluster.world.runFor(EXPIRED_MS);
      expect(await eu.moves()).toHaveLength(1);
      if (expiry === "off again") {
        await eu.member.stop();
        await eu.member.start({ tunables: CURRENT });
      }

      await eu.member.run(async ({ changeMember }) => await changeMember.run(us.member.name, "admit", SIGNAL));
      await us.member.start();
      await pass();

      expect(await us.moves()).toMatchObject([{ to: undefined, followsGap: true }, { to: one.digest }]);
      await expect(us.rollBack()).rejects.toMatchObject(REFUSED);
    },
  );
});
