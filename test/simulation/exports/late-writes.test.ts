/** A write of a tag reaches the target after a newer one, which was sent while it was on its way. */
import { expect, test } from "vitest";
import { built, push, statusAt, TO, tagsAt, writerAndOther } from "../../support/simulated/exporting.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

const [ONE, TWO, THREE] = [built("1"), built("2"), built("3")];
const LATE_MS = 20_000;
/** The other side may have seen a move from the first second of a partition, so its export would wait. */
const FIRST_SECOND_MS = 1_000;

async function start() {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  const { world, target } = cluster;
  await cluster.apply({ exports: [{ match: "prod/**", to: TO }] });
  await push(cluster.at("eu-1"), "prod/app:latest", ONE);
  await world.runFor(3_000);
  const [owner, other] = writerAndOther(cluster);
  const written: string[] = [];
  target.onTag = (_name, digest) => void written.push(digest);
  const delayNextWrite = (from: Member, tag: string): void => {
    target.delayMsOf = ({ node, call, name }) => {
      if (node !== from.name || call !== "putManifest" || name !== tag) return 0;
      target.delayMsOf = () => 0;
      return LATE_MS;
    };
  };
  return { cluster, world, target, owner, other, written, delayNextWrite };
}

test.for([
  ["moves", "latest", FIRST_SECOND_MS],
  ["creates", "new", 0],
] as const)(
  "a late write that %s a tag does not undo that of the other side of a partition",
  async ([, tag, pauseMs]) => {
    const { cluster, world, owner, other, written, delayNextWrite } = await start();
    delayNextWrite(owner, tag);
    await push(owner, `prod/app:${tag}`, TWO);
    await world.runFor(2_000);
    const heal = cluster.isolate(owner);
    await world.runFor(pauseMs);
    await push(other, `prod/app:${tag}`, THREE);
    await world.runFor(60_000);
    expect(written).toEqual([THREE[0].digest]);

    heal();
    await world.runFor(60_000);
    expect(written).toEqual([THREE[0].digest]);
    expect(await statusAt(owner)).toMatchObject({ state: "current", problems: [] });
  },
);

test("a node's next write waits for its late one, even at a target that ignores conditions", async () => {
  const { world, target, owner, written, delayNextWrite } = await start();
  target.checksConditions = false;
  delayNextWrite(owner, "latest");
  await push(owner, "prod/app:latest", TWO);
  await world.runFor(2_000);
  await push(owner, "prod/app:latest", THREE);
  await world.runFor(60_000);

  expect(written).toEqual([TWO[0].digest, THREE[0].digest]);
  expect(await statusAt(owner)).toMatchObject({ state: "current", problems: [] });
});

test("a write that is refused because an older one has arrived first is repeated", async () => {
  const { cluster, world, target, owner, other, written } = await start();
  target.delayMsOf = ({ call, name }) => (call === "putManifest" && name === "latest" ? LATE_MS : 0);
  await push(owner, "prod/app:latest", TWO);
  await world.runFor(2_000);
  cluster.isolate(owner);
  await world.runFor(FIRST_SECOND_MS);
  await push(other, "prod/app:latest", THREE);
  await world.runFor(60_000);

  const writes = target.requests.filter(({ call, name }) => call === "putManifest" && name === "latest");
  expect(writes.map(({ node }) => node)).toEqual([owner, owner, other, other].map(({ name }) => name));
  expect(written).toEqual([TWO[0].digest, THREE[0].digest]);
});

test("a target that ignores conditions gets the newer image again when the partition ends", async () => {
  const { cluster, world, target, owner, other, written, delayNextWrite } = await start();
  target.checksConditions = false;
  delayNextWrite(owner, "latest");
  await push(owner, "prod/app:latest", TWO);
  await world.runFor(2_000);
  const heal = cluster.isolate(owner);
  await world.runFor(FIRST_SECOND_MS);
  await push(other, "prod/app:latest", THREE);
  await world.runFor(60_000);
  heal();
  await world.runFor(60_000);

  expect(written).toEqual([THREE, TWO, THREE].map(([{ digest }]) => digest));
});

test("a node that does not own the repository repairs what its late write has undone at such a target", async () => {
  const { cluster, world, target, owner, other, written, delayNextWrite } = await start();
  target.checksConditions = false;
  target.tags.clear();
  delayNextWrite(other, "latest");
  const run = other.node.operations.describeSync.runNow(SIGNAL);
  await world.runFor(2_000);
  await push(owner, "prod/app:latest", TWO);
  await world.run(run);
  await world.runFor(60_000);

  expect(written.slice(0, 2)).toEqual([TWO[0].digest, ONE[0].digest]);
  expect(tagsAt(cluster)).toEqual({ "mirror/prod/app:latest": TWO[0].digest });
});
