/** Retention on whole simulated nodes. */
import { expect, test } from "vitest";
import { descriptorOf } from "../../support/fixtures/oci-fixtures.ts";
import { ROUND_TRIP_MS, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { tag as pushTag } from "../placement/placing.ts";
import { named, signatureTag, startRegions } from "./repository.ts";

const match = "ci/**";
const [a, b, c] = [named("a"), named("b"), named("c")];

test("a tag stays if any keep holds or it is immutable, the delete names the rule, and manifests stay", async () => {
  const { cluster, owner, other } = await startRegions({
    immutable: [{ match, tags: "v*" }],
    retention: [{ match, keepLast: 1, keepFor: "10s", keepTags: ["release-*"] }],
  });
  for (const tag of ["v1", "release-1", "old"]) await other.push(named(tag), tag);
  await cluster.world.runFor(11_000);
  for (const tag of ["young", "newest"]) await other.push(named(tag), tag);

  expect(await other.runRetention()).toEqual({ tags: 0, manifests: 0 });
  expect(await owner.runRetention()).toEqual({ tags: 1, manifests: 0 });
  expect(await other.tags()).toEqual(["newest", "release-1", "v1", "young"]);

  await cluster.world.runFor(30_000);
  expect(await other.tags()).toEqual(["newest", "release-1", "v1"]);
  expect(await other.history("old")).toEqual(["retention: rule 1 (ci/**), current", "ada, replaced"]);
  expect(await other.present({ old: named("old") })).toEqual(["old"]);
});

test("keepImages keeps the newest images with all their tags, and a tagged platform is part of its index", async () => {
  const { owner } = await startRegions({ retention: [{ match, keepImages: 3 }] });
  const [first, old, amd64, arm64] = [named("first"), named("old"), named("amd64"), named("arm64")];
  await owner.push(first, "first");
  for (const tag of ["old", "0.9"]) await owner.push(old, tag);
  for (const tag of ["latest", "1.4.0", "1.4", "sha-5cc7"]) await owner.push(a, tag);
  await owner.push(amd64, "2-amd64");
  await owner.push(arm64, "2-arm64");
  await owner.push(named("both", [amd64, arm64]), "2");
  await owner.push(first, "stable");

  expect(await owner.runRetention()).toEqual({ tags: 2, manifests: 0 });
  expect((await owner.tags()).join(" ")).toBe("1.4 1.4.0 2 2-amd64 2-arm64 first latest sha-5cc7 stable");
});

test("keepImages keeps an index whose platforms were tagged after it", async () => {
  const { owner } = await startRegions({ retention: [{ match, keepImages: 2 }] });
  for (const image of [a, b, c]) await owner.push(image);
  await owner.push(named("oldest", [c]), "v0");
  await owner.push(named("older", [b, c]), "v1");
  for (const tag of ["v2", "latest"]) await owner.push(named("newest", [a, b]), tag);
  await owner.push(a, "v2-amd64");
  await owner.push(b, "v2-arm64");

  await owner.runRetention();

  expect(await owner.tags()).toEqual(["latest", "v1", "v2", "v2-amd64", "v2-arm64"]);
});

test("a plan does not wait for the other regions once for each repository", async () => {
  const { cluster, owner } = await startRegions({});
  for (let count = 0; count < 64; count += 1) await pushTag(owner.member, `ci/app-${count}:old`, a.bytes);
  await cluster.apply({ retention: [{ match, keepLast: 0 }] });
  const beganMs = cluster.world.nowMs;

  const plan = await owner.member.run(
    async ({ retention, applyPolicy }) => await retention.plan(applyPolicy.current(), SIGNAL),
  );

  expect(plan.deletes.length).toBe(64);
  expect((cluster.world.nowMs - beganMs) / ROUND_TRIP_MS).toBeLessThan(16);
});

test("an index keeps its children and an image its attachments, and they go with it as the plan said", async () => {
  const { owner, other } = await startRegions({ retention: [{ match, keepLast: 1, untagged: "0s" }] });
  const [old, kept] = [named("old", [a, b]), named("kept", [b, c])];
  const sboms = {
    sbomOfA: named("", [], { subject: descriptorOf(a) }),
    sbomOfC: named("", [], { subject: descriptorOf(c) }),
  };
  const signatures = { oldSignature: named("1"), keptSignature: named("2"), foreignSignature: named("3") };
  for (const manifest of [a, b, c, ...Object.values(sboms)]) await owner.push(manifest);
  await owner.push(old, "old");
  await owner.push(kept, "kept");
  await owner.push(signatures.oldSignature, signatureTag(old));
  await owner.push(signatures.keptSignature, signatureTag(kept));
  await owner.push(signatures.foreignSignature, signatureTag(named("in another repository")));

  const plan = await owner.member.run(
    async ({ retention, applyPolicy }) => await retention.plan(applyPolicy.current(), SIGNAL),
  );

  expect(plan.rules).toMatchObject([{ tags: 1, manifests: 4 }]);
  expect(await owner.runRetention()).toEqual({ tags: 1, manifests: 4 });
  expect(await other.present({ a, b, c, old, kept, ...sboms, ...signatures })).toEqual([
    "b",
    "c",
    "kept",
    "sbomOfC",
    "keptSignature",
    "foreignSignature",
  ]);
});

test.each(["saw", "missed"])("untagged counts from the loss of the tag, at a node that %s the moves", async (how) => {
  const { cluster, owner, other } = await startRegions({ retention: [{ match, untagged: "20s" }] }, { opLogOpsMax: 1 });
  if (how === "missed") await owner.member.stop();
  await other.push(a, "latest");
  await cluster.world.runFor(25_000);
  await other.push(b, "latest");
  if (how === "missed") await owner.member.start();
  await cluster.world.runFor(12_000);

  expect(await owner.runRetention()).toEqual({ tags: 0, manifests: 0 });

  // Neither a restart nor later pushes make it count from the start again.
  await owner.member.stop();
  await owner.member.start();
  await other.push(c, "other");
  await cluster.world.runFor(12_000);
  await owner.runRetention();
  expect(await other.present({ a, b, c })).toEqual(["b", "c"]);
});

test("nothing goes during a cut or a conflict of policies, and the loser of a tag's conflict is spared", async () => {
  const policy = { retention: [{ match, keepLast: 0, untagged: "0s" }] };
  const { cluster, owner, other } = await startRegions(policy);
  const heal = cluster.isolate(other.member);
  await owner.push(c, "expired");
  for (const [side, manifest] of [
    [owner, a],
    [other, b],
  ] as const) {
    const text = `${JSON.stringify(policy)} # ${side.member.name}`;
    await side.member.run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor: "ada" }));
    await side.push(manifest, "disputed");
  }

  expect(await owner.runRetention()).toEqual({
    tags: 0,
    manifests: 0,
    waitingFor: `not caught up with ${other.member.name}; clean-up goes on after 1h without contact with ${other.member.name}`,
  });

  heal();
  await cluster.world.runFor(15_000);
  expect(await owner.runRetention()).toEqual({
    tags: 0,
    manifests: 0,
    waitingFor: "concurrent edits of the policy conflict",
  });

  await cluster.apply(policy);
  await owner.runRetention();
  expect(await other.present({ a, b, c })).toEqual(["a", "b"]);
});

test("a push that retention has not seen wins against its later delete, and is no conflict", async () => {
  const { cluster, owner, other } = await startRegions({ retention: [{ match, keepFor: "5s" }] });
  await other.push(a, "latest");
  await cluster.world.runFor(6_000);

  // The last question to the members is answered after 450 ms, and the delete is made after 500.
  const run = owner.member.node.operations.retention.run(SIGNAL);
  await cluster.world.runFor(475);
  await other.push(b, "latest");

  expect(await cluster.world.run(run)).toEqual({ tags: 1, manifests: 0 });
  expect([await owner.resolve("latest"), await other.resolve("latest")]).toEqual([b.digest, b.digest]);
  expect(await other.conflicts()).toEqual([]);
  expect(await other.history("latest")).toEqual([
    "retention: rule 1 (ci/**), conflict-lost",
    "ada, current",
    "ada, replaced",
  ]);
});
