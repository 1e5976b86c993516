/** What is left of a wrong clock after it was corrected, with no restart and no operator. */
import { describe, expect, test } from "vitest";
import { Overlay, StoredView } from "../../../nodes/storage/rows/view.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { encodeHlc } from "../../../nodes/storage/schema/rows.ts";
import { hlcAt, wallMsOf } from "../../../shared/crdt/hlc.ts";
import { TAG_HISTORY_MOVES_MAX } from "../../../shared/limits.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { DAY_MS } from "../../../shared/units.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { named, Repository } from "../policy/repository.ts";

const repo = parseRepositoryName("ci/app");
const HOUR_MS = 3_600_000;
const [AHEAD_MS, BEHIND_MS, YEAR_MS] = [2 * HOUR_MS, -2 * HOUR_MS, 365 * DAY_MS];
const [ONE, TWO, THREE] = [["eu-1"], ["eu-1", "us-1"], ["eu-1", "us-1", "ap-1"]];
/** Long enough for each node to compare its clock with every other, and to decide. */
const NOTICED_MS = 8_000;

async function start(names: readonly string[]) {
  const cluster = await SimCluster.start(names);
  const pass = async (ms = NOTICED_MS): Promise<void> => await cluster.world.runFor(ms);
  return { cluster, pass, eu: cluster.at("eu-1"), last: cluster.at(names.length - 1) };
}

async function push(member: Member, tag: string, image = tag): Promise<void> {
  await new Repository(member).push(named(image), tag);
}

async function stampOf(member: Member, tag: string): Promise<number | undefined> {
  const written = await member.run(async ({ manifestTags }) => await manifestTags.lastWrittenTo(repo, parseTag(tag)));
  return written && wallMsOf(written.version.hlc);
}

/** Pushes and releases at `member`. Both must have the right time, and reach every node within a second. */
async function expectRecovered(cluster: SimCluster, member: Member): Promise<void> {
  for (const tag of ["after", "v1"]) {
    await push(member, tag);
    const nowMs = member.clock.wallMs();
    await cluster.world.runFor(1_000);
    for (const one of cluster.members) expect(await stampOf(one, tag)).toBeCloseTo(nowMs, -3.5);
  }
}

describe("new writes have the right time and replicate at once", () => {
  const RELEASES = { immutable: [{ match: "**", tags: "v*" }] };
  const cases = [ONE, TWO, THREE].flatMap((names) =>
    [AHEAD_MS, BEHIND_MS, YEAR_MS].flatMap((byMs) =>
      ["while it runs", "at its start", "with all others"].map((when) => ({ names, byMs, when })),
    ),
  );

  test.for(cases)("after a clock of $names jumped by $byMs ms $when", async ({ names, byMs, when }) => {
    const { cluster, pass, eu } = await start(names);
    await cluster.apply(RELEASES);
    const wrong = when === "with all others" ? cluster.members : [eu];
    if (when === "at its start") await eu.stop();
    for (const { clock } of wrong) clock.shift(byMs);
    if (when === "at its start") await eu.start();
    await push(eu, "during");
    await pass();

    for (const { clock } of wrong) clock.shift(-byMs);
    await pass();

    await expectRecovered(cluster, eu);
    for (const member of cluster.members) expect(await new Repository(member).tags()).toContain("during");
  });

  test.for([[ONE], [TWO], [THREE]])(
    "in a directory with the clock and ceiling of 0.8.0 a year ahead (%s)",
    async ([names = []]) => {
      const { cluster, pass, eu } = await start(names);
      await cluster.apply(RELEASES);
      await eu.stop();
      const rows = new Overlay(new StoredView(eu.kv));
      for (const key of [keys.CLOCK, keys.SELF_TEST]) rows.put(key, encodeHlc(hlcAt(eu.clock.wallMs() + YEAR_MS)));
      await eu.kv.commit(rows.checksummedWrites());

      await eu.start();
      await pass(3_000);

      await expectRecovered(cluster, eu);
    },
  );
});

test.for([
  { why: "the only other clock disagrees", names: TWO, byMs: BEHIND_MS },
  { why: "it was set back by a few seconds", names: ONE, byMs: -4_000 },
])("timestamps do not follow a clock back if $why", async ({ names, byMs }) => {
  const { pass, eu } = await start(names);
  await push(eu, "before");
  eu.clock.shift(byMs);
  await pass(2_500);

  await push(eu, "after");

  expect(await stampOf(eu, "after")).toBe(await stampOf(eu, "before"));
});

describe.for([
  { names: ONE, byMs: AHEAD_MS },
  { names: ONE, byMs: BEHIND_MS },
  { names: TWO, byMs: YEAR_MS },
])("among $names, after a clock was wrong by $byMs ms", ({ names, byMs }) => {
  async function whileWrong(act: (member: Member) => Promise<void>, before: typeof act) {
    const scene = await start(names);
    const { eu, pass } = scene;
    await before(eu);
    eu.clock.shift(byMs);
    await pass();
    await act(eu);
    eu.clock.shift(-byMs);
    await pass();
    return scene;
  }

  test("a history shows the moves in their order, and a rollback undoes the last", async () => {
    const { last } = await whileWrong(
      async (eu) => await push(eu, "stable", "second"),
      async (eu) => await push(eu, "stable", "first"),
    );
    await push(last, "stable", "third");
    const name = { repo, tag: parseTag("stable") };

    const moves = await last.run(async ({ listHistory }) => await listHistory(repo, name.tag));
    const undone = await last.run(
      async ({ rollbackTag }) => await rollbackTag({ ...name, to: undefined, actor: "ada" }, SIGNAL),
    );

    expect(moves.map(({ to }) => to)).toEqual(["third", "second", "first"].map((image) => named(image).digest));
    expect(undone.digest).toBe(named("second").digest);
  });

  test("retention keeps the latest push, also once the wrong date has come", async () => {
    const { cluster, pass, eu, last } = await whileWrong(
      async (member) => await push(member, "second"),
      async (member) => await push(member, "first"),
    );
    const left = async (): Promise<readonly string[]> => {
      await pass();
      for (const member of cluster.members) await new Repository(member).runRetention();
      await pass(1_000);
      return await new Repository(last).tags();
    };
    await cluster.apply({ retention: [{ match: "**", keepLast: 1 }] });
    expect(await left()).toContain("second");

    await push(last, "third");
    expect(await left()).toContain("third");
    await push(eu, "fourth");
    for (const { clock } of cluster.members) clock.elapse(Math.abs(byMs) + HOUR_MS);
    expect(await left()).toContain("fourth");

    await push(last, "fifth");
    expect(await left()).toEqual(["fifth"]);
  });
});

test("a full history says that moves are missing after a future-dated one that has outlasted them", async () => {
  const { pass, eu } = await start(ONE);
  eu.clock.shift(AHEAD_MS);
  await push(eu, "stable", "misdated");
  eu.clock.shift(-AHEAD_MS);
  await pass(2_000);
  for (let count = 0; count < TAG_HISTORY_MOVES_MAX + 5; count += 1) await push(eu, "stable", `${count}`);

  const moves = await eu.run(async ({ listHistory }) => await listHistory(repo, parseTag("stable")));

  expect(moves.slice(-2)).toMatchObject([
    { to: named("6").digest, followsGap: true },
    { to: named("misdated").digest },
  ]);
});

test("a release from when all clocks were ahead keeps its digest, and can be pushed again", async () => {
  const { cluster, pass, eu, last } = await start(THREE);
  await cluster.apply({ immutable: [{ match: "**", tags: "v*" }] });
  for (const { clock } of cluster.members) clock.shift(AHEAD_MS);
  await pass();
  await push(eu, "v0");
  for (const { clock } of cluster.members) clock.shift(-AHEAD_MS);
  await pass();

  for (const member of [last, eu]) {
    await new Repository(member).pushHeadFirst(named("v0"), "v0", "certain");
    await push(member, "v0");
    await expect(push(member, "v0", "rival")).rejects.toMatchObject({ status: 403 });
  }
});

test.for([false, true])("a lone node whose clock is set back dates no push earlier; restarts: %s", async (restarts) => {
  const { cluster, pass, eu } = await start(ONE);
  await cluster.apply({ immutable: [{ match: "**", tags: "v*" }] });
  const rightMs = eu.clock.wallMs();
  if (restarts) await eu.stop();
  eu.clock.shift(-10 * DAY_MS);
  if (restarts) await eu.start();
  await pass();

  await push(eu, "v1");

  expect(await stampOf(eu, "v1")).toBeCloseTo(rightMs, -3.5);
});

test("two nodes report that their clocks differ, until they agree again", async () => {
  const { pass, eu, last: us } = await start(TWO);
  const alerts = (): readonly string[] =>
    [eu, us].flatMap(({ parts }) => parts.watchClock.alerts().map(({ summary }) => summary));
  us.clock.shift(BEHIND_MS);
  await pass();
  expect(alerts()).toEqual(["the clock of eu-1 is 2h ahead of another node's"]);

  us.clock.shift(-BEHIND_MS);
  await pass();

  expect(alerts()).toEqual([]);
});
