/** The rarer cases of `forgetDeletesAfter`. `forget-deletes.test.ts` has the main ones. */
import { describe, expect, test, vi } from "vitest";
import { changesIn } from "../../../nodes/cluster/admission/accepted-changes.ts";
import { addChecksum } from "../../../nodes/storage/schema/envelope.ts";
import { bytesOf, LAST_DELETES, SUSPECTED_LOSS } from "../../../nodes/storage/schema/keys.ts";
import { encodeChange } from "../../../shared/crdt/change.ts";
import { mergeRegisters } from "../../../shared/crdt/register.ts";
import { ANTI_ENTROPY_PERIOD_MS } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseReference, parseTag } from "../../../shared/oci/reference.ts";
import { type Member, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { indexOf } from "../../unit/registry/regions.ts";
import { push, tag } from "../placement/placing.ts";
import {
  deleteOld,
  expectEqual,
  forgetWithout,
  forgottenWithoutAp,
  imageOf,
  KEPT,
  LATER,
  OLD,
  registerOf,
  repo,
  rowsAbout,
  served,
  started,
  UNTIL_FORGOTTEN_MS,
} from "./forgetting-cluster.ts";

async function versionsOf(member: Member, name: string): Promise<number> {
  return (await registerOf(member, name)).versions.length;
}

/** Returns the number of origins in the tag's causal context. */
async function writersOf(member: Member, name: string): Promise<number> {
  return (await registerOf(member, name)).context.size;
}

describe("forgetDeletesAfter", () => {
  test("lets a forgotten tag be pushed again without a conflict on a node that still has its tombstone", async () => {
    const { cluster, world, eu, us, ap } = await started();
    // ap knows the floor, but does not get to its tombstones before it restarts.
    // oxlint-disable-next-line vitest/no-restricted-vi-methods -- holds a state that lasts only a moment
    vi.spyOn(ap.parts.storage.floor, "isApplied", "get").mockReturnValue(true);
    await eu.deleteManifest("app", imageOf(OLD));
    await world.runFor(UNTIL_FORGOTTEN_MS);
    expect([await versionsOf(us, "old"), await versionsOf(ap, "old")]).toEqual([0, 1]);

    await push(us, "app:old", LATER);
    await world.runFor(1_000);

    expect([await served(ap, "old"), await versionsOf(ap, "old")]).toEqual([imageOf(LATER), 1]);
    await ap.stop();
    await ap.start();
    await world.runFor(5_000);
    await expectEqual(cluster, ap);
  });

  test("leaves the same register on all nodes if the node that deleted a tag pushes it again", async () => {
    const { world, eu, us, ap } = await started();
    // oxlint-disable-next-line vitest/no-restricted-vi-methods -- holds a state that lasts only a moment
    vi.spyOn(ap.parts.storage.floor, "isApplied", "get").mockReturnValue(true);
    await us.deleteManifest("app", imageOf(OLD));
    await world.runFor(UNTIL_FORGOTTEN_MS);

    // The push replaces the tombstone at ap, but has not seen eu's first push.
    await push(us, "app:old", LATER);
    await world.runFor(1_000);

    expect(await Promise.all([eu, ap].map(async (member) => await writersOf(member, "old")))).toEqual([1, 1]);
  });

  test("keeps the tombstone of an index's deleted child, without which a new node could not serve the index", async () => {
    const { world, eu, ap } = await started();
    const index = indexOf([imageOf(OLD), imageOf(KEPT)]);
    await tag(eu, "app:index", index);
    await eu.push("app", LATER);
    for (const layer of [OLD, LATER]) await eu.deleteManifest("app", imageOf(layer));
    await world.runFor(2 * UNTIL_FORGOTTEN_MS);

    const { reader } = ap.parts.storage;
    const links = [OLD, LATER].map(
      async (layer) => await reader.register({ kind: "manifest", repo, digest: imageOf(layer) }),
    );
    const [child, other] = await world.run(Promise.all(links));

    expect([child?.versions[0]?.value.kind, other?.versions]).toEqual(["removed", []]);
    expect([await served(ap, "index"), await served(ap, imageOf(OLD))]).toEqual([digestOf(index), undefined]);
  });

  test("raises no further floor for the deleted children of a deleted index that another index lists", async () => {
    const { world, eu } = await started();
    const inner = indexOf([imageOf(OLD)]);
    await tag(eu, "app:inner", inner);
    await tag(eu, "app:outer", indexOf([digestOf(inner)]));
    for (const digest of [digestOf(inner), imageOf(OLD)]) await eu.deleteManifest("app", digest);
    await world.runFor(2 * UNTIL_FORGOTTEN_MS);
    expect(await versionsOf(eu, "inner")).toBe(0);
    const held = eu.parts.storage.metadata.versionVector().entries();

    await world.runFor(2 * UNTIL_FORGOTTEN_MS);

    expect(eu.parts.storage.metadata.versionVector().entries()).toEqual(held);
    expect(rowsAbout(eu, OLD)).not.toEqual([]);
  });

  test("does not let retention count an image as untagged for longer than it is", async () => {
    const { cluster, world, eu } = await started();
    await world.runFor(100_000);
    await deleteOld(eu);
    await world.runFor(UNTIL_FORGOTTEN_MS);
    expect(await versionsOf(eu, "old")).toBe(0);
    // A node that joins now never learns when the repository's last delete was.
    for (const { parts } of cluster.members) {
      await world.run(
        parts.storage.metadata.transact("test", async (rows) => rows.deleteLocal(LAST_DELETES.row(repo))),
      );
    }
    const retain = async (): Promise<void> => {
      for (const member of cluster.members) await member.run(async ({ gc }) => await gc.perform("retain"));
      await world.runFor(1_000);
    };

    await cluster.apply({ retention: [{ match: "app", tags: "old", untagged: "60s" }] });
    await retain();
    expect(await served(eu, imageOf(OLD))).toBe(imageOf(OLD));
    await world.runFor(60_000);
    await retain();

    expect(await served(eu, imageOf(OLD))).toBeUndefined();
  });
});

describe("a node from before the floor", () => {
  test("drops what was deleted even if every other member is behind too", async () => {
    const { eu, us, ap, readmit } = await forgottenWithoutAp();
    // oxlint-disable-next-line vitest/no-restricted-vi-methods -- holds a state that lasts only a moment
    for (const { parts } of [eu, us]) vi.spyOn(parts.storage.floor, "isBehind", "get").mockReturnValue(true);

    await readmit();

    expect([await served(ap, "old"), await served(ap, "kept")]).toEqual([undefined, imageOf(KEPT)]);
  });

  test.each([
    ["keeps what they may have lost, and says so", 0, imageOf(OLD)],
    ["drops it too once they have compared their stores", 2 * ANTI_ENTROPY_PERIOD_MS, undefined],
  ])("drops a later image if its peers' stores were damaged, and %s", async (_, comparingMs, old) => {
    const { cluster, world, eu, us, ap } = await started();
    for (const member of [eu, us]) {
      const key = bytesOf(SUSPECTED_LOSS);
      await member.stop();
      await world.run(member.kv.commit([{ kind: "put", key, value: addChecksum(key, Buffer.from("a torn journal")) }]));
      await member.start();
      // An equal comparison would vouch for the damaged store.
      // oxlint-disable-next-line vitest/no-restricted-vi-methods -- stops the comparison alone
      if (comparingMs === 0) vi.spyOn(member.parts.audit.state, "sums").mockReturnValue(undefined);
    }
    await push(eu, "app:later", LATER);
    await world.runFor(2_000 + comparingMs);
    const readmit = await forgetWithout(cluster, ap, async () => {
      for (const layer of [OLD, LATER]) await eu.deleteManifest("app", imageOf(layer));
    });

    await readmit();

    expect([await served(ap, "later"), await served(ap, "old")]).toEqual([undefined, old]);
    expect(JSON.stringify(ap.telemetry.logs).includes("no peer can tell")).toBe(old !== undefined);
  });

  test("is told that forgotten deletes would merge, and undelete does not claim that the image never existed", async () => {
    const { world, eu, ap } = await forgottenWithoutAp();
    const have = ap.parts.storage.metadata.versionVector();

    const changes = await world.run(
      Array.fromAsync(changesIn(eu.node.peerService(ap.node.self).pull(have, SIGNAL), have)),
    );
    const request = { repo, reference: parseReference(imageOf(OLD)), actor: "test" };

    expect(changes).toContainEqual(expect.objectContaining({ subject: expect.stringContaining("are forgotten") }));
    await expect(eu.run(async ({ undelete }) => await undelete(request, SIGNAL))).rejects.toThrow("has been forgotten");
  });

  test("takes a later push of a forgotten tag without a conflict", async () => {
    const { cluster, us, ap, readmit } = await forgottenWithoutAp();
    await push(us, "app:old", LATER);

    await readmit();

    expect([await served(ap, "old"), await versionsOf(ap, "old")]).toEqual([imageOf(LATER), 1]);
    await expectEqual(cluster, ap);
  });

  test("takes a later push by the node that had pushed the forgotten tag, and keeps no trace of the others", async () => {
    const { cluster, world, eu, us, ap } = await started();
    await push(us, "app:old", KEPT);
    await world.runFor(1_000);
    const readmit = await forgetWithout(cluster, ap, async () => await deleteOld(eu));
    await push(us, "app:old", LATER);

    await readmit();

    expect([await served(ap, "old"), await writersOf(ap, "old")]).toEqual([imageOf(LATER), 1]);
    await expectEqual(cluster, ap);
  });

  test("keeps the context of its unreplicated push of a forgotten tag, as an op and as a whole register", async () => {
    const { world, eu, ap } = await forgottenWithoutAp();
    await push(ap, "app:old", LATER);
    const changes = await world.run(ap.node.peerService(eu.node.self).lookup(repo, parseReference("old"), SIGNAL));

    await world.run(eu.parts.storage.metadata.applyRemote({ kind: "live", changes }));

    expect([await writersOf(ap, "old"), await writersOf(eu, "old")]).toEqual([2, 2]);
  });

  test("cannot add forgotten writes to a tag's context by its answer to a lookup", async () => {
    const { world, eu, us, ap } = await forgottenWithoutAp();
    await push(us, "app:old", LATER);
    await world.runFor(1_000);
    const lookup = async (at: Member) =>
      await world.run(at.node.peerService(eu.node.self).lookup(repo, parseReference("old"), SIGNAL));
    await world.run(ap.parts.storage.metadata.applyRemote({ kind: "live", changes: await lookup(us) }));

    await world.run(eu.parts.storage.metadata.applyRemote({ kind: "live", changes: await lookup(ap) }));

    expect([await writersOf(ap, "old"), await writersOf(eu, "old")]).toEqual([2, 1]);
  });

  test.each([
    ["a lookup, while the tombstone is still here", "live", false],
    ["a repair", "repairs", true],
  ] as const)("cannot make a forgotten delete the sibling of a later push by %s", async (_, kind, isRemoved) => {
    const { world, eu, us, ap } = await started();
    const key = { kind: "tag", repo, tag: parseTag("old") } as const;
    // oxlint-disable-next-line vitest/no-restricted-vi-methods -- holds a state that lasts only a moment
    if (!isRemoved) vi.spyOn(ap.parts.storage.floor, "isApplied", "get").mockReturnValue(true);
    await deleteOld(eu);
    const tombstone = await registerOf(eu, "old");
    await world.runFor(UNTIL_FORGOTTEN_MS);
    await push(us, "app:old", LATER);
    if (isRemoved) await world.runFor(1_000);
    expect((await registerOf(ap, "old")).versions).toMatchObject([{ value: { kind: isRemoved ? "tag" : "removed" } }]);
    const pushed = await registerOf(us, "old");
    const changes = [encodeChange({ key, register: mergeRegisters(tombstone, pushed), content: undefined })];

    await world.run(ap.parts.storage.metadata.applyRemote({ kind, changes }));

    expect(await registerOf(ap, "old")).toEqual(pushed);
  });

  test("refuses clients from the end of its catch-up until a peer has answered", async () => {
    const { world, eu, ap, readmit } = await forgottenWithoutAp();
    const have = ap.parts.storage.metadata.versionVector();

    const frames = await world.run(Array.fromAsync(eu.node.peerService(ap.node.self).pull(have, SIGNAL)));
    for (const frame of frames) await world.run(ap.parts.storage.metadata.applyRemote(frame));
    await ap.stop();
    await ap.start();
    await world.runFor(5_000);

    const { newNode } = ap.node.operations;
    await expect(world.run(newNode.awaitCatchUp(SIGNAL))).rejects.toThrow("which of its images were deleted long ago");
    await readmit();
    expect([newNode.isWaiting, await served(ap, "old")]).toEqual([false, undefined]);
  });
});
