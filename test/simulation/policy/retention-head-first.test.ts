/** Retention, for clients that send no manifest if their HEAD finds it. They push at a node that does not delete. */
import { expect, test } from "vitest";
import { named, startRegions } from "./repository.ts";

const match = "ci/**";
const [first, second, third] = [named("first"), named("second"), named("third")];

test.for([
  { pusher: "certain", periodMs: 20_000, isSent: true },
  { pusher: "possible", periodMs: 90_000, isSent: false },
] as const)(
  "keepFor and untagged of $periodMs ms count from the second push of a $pusher pusher, also after a restart",
  async ({ pusher, periodMs, isSent }) => {
    const period = `${periodMs / 1_000}s`;
    const { cluster, owner, other } = await startRegions({ retention: [{ match, keepFor: period, untagged: period }] });
    const pushAll = async () => [
      await other.pushHeadFirst(first, "main", pusher),
      await other.pushHeadFirst(second, second.digest, pusher),
    ];
    await pushAll();
    await cluster.world.runFor(periodMs - 3_000);

    expect(await pushAll()).toEqual([isSent, isSent]);
    await other.member.stop();
    await other.member.start();
    await cluster.world.runFor(periodMs - 5_000);
    expect(await owner.runRetention()).toEqual({ tags: 0, manifests: 0 });
    expect([await owner.tags(), await owner.has(second)]).toEqual([["main"], true]);

    await cluster.world.runFor(5_000);
    await owner.runRetention();
    expect([await owner.tags(), await owner.has(second)]).toEqual([[], false]);
  },
);

test.for([
  { keep: "keepLast", pusher: "certain", tags: ["a", "c"] },
  { keep: "keepImages", pusher: "certain", tags: ["a", "c"] },
  { keep: "keepLast", pusher: "possible", tags: ["a", "b", "c"] },
  { keep: "keepImages", pusher: "possible", tags: ["a", "b", "c"] },
] as const)("$keep of 2 leaves $tags when a $pusher pusher pushes a, b, a and c", async ({ keep, pusher, tags }) => {
  const { owner, other } = await startRegions({ retention: [{ match, [keep]: 2 }] });
  const pushes = [first, second, first, third];
  for (const [at, content] of pushes.entries()) await other.pushHeadFirst(content, "abac".charAt(at), pusher);

  await owner.runRetention();

  expect(await owner.tags()).toEqual(tags);
});

test("a tool that looks up the old tags does not make keepLast delete the newest", async () => {
  const { cluster, owner, other } = await startRegions({ retention: [{ match, keepLast: 1 }] });
  for (const tag of ["v1", "v2", "v3"]) await other.push(first, tag);
  for (const tag of ["v3", "v2", "v1"]) {
    await cluster.world.runFor(10);
    await other.pushHeadFirst(first, tag, "possible");
  }

  await owner.runRetention();

  expect(await owner.tags()).toEqual(["v1", "v3"]);
});

test("a hundred HEADs of a possible pusher cause next to no writes", async () => {
  const { cluster, other } = await startRegions({ retention: [{ match, keepLast: 3, keepFor: "1h" }] });
  await other.push(first, "main");
  await cluster.world.runFor(120_000);
  const before = other.member.kv.commits;

  for (let count = 0; count < 100; count += 1) await other.pushHeadFirst(first, "main", "possible");

  expect(other.member.kv.commits - before).toBeLessThanOrEqual(2);
});

test("a push that is noted while retention deletes a long list is spared", async () => {
  const { cluster, owner, other } = await startRegions({ retention: [{ match, keepFor: "5s" }] });
  for (let count = 0; count < 120; count += 1) await owner.push(first, `v${count}`);
  await cluster.world.runFor(6_000);
  const running = owner.member.node.operations.retention.run(new AbortController().signal);
  while ((await owner.tags()).length === 120) await cluster.world.runFor(10);

  expect(await other.pushHeadFirst(first, "v0", "possible")).toBe(false);
  await cluster.world.run(running);

  expect(await owner.tags()).toEqual(["v0"]);
});
