/** The rarer cases of clean-up without a member. `absent-member.test.ts` has the main ones. */
import { describe, expect, test } from "vitest";
import { LatestMailbox } from "../../../nodes/cluster/runtime/latest.ts";
import type { SubscriberFrame } from "../../../nodes/ports/peers.ts";
import { pendingDeletes } from "../../../nodes/storage/registers/pending-deletes.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { parseReference } from "../../../shared/oci/reference.ts";
import { type Member, manifestOf, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { blob, descriptorOf, EAGER, LAZY, push, tag } from "../placement/placing.ts";
import {
  absent,
  expectWhole,
  GC,
  imageOf,
  isServed,
  NEW,
  NEWER,
  OLD,
  pushAndDelete,
  repo,
  retain,
  started,
  stateOf,
  UNTIL_FROZEN_MS,
  UNTIL_REMOVED_MS,
} from "./absent-region.ts";

const KEEP_ONE = [{ match: "app", keepImages: 1, untagged: "1s" }];

async function restart(member: Member, settings = member.settings): Promise<void> {
  await member.stop();
  await member.start(settings);
  await member.runFor(5_000);
}

describe("collection without a member", () => {
  test.each([
    [
      "before gc.absentAfter is over",
      { gc: { absentAfter: "1h" } },
      "clean-up goes on after 1h without contact with ap-1",
    ],
    ["with gc.absentAfter: 0", { gc: { absentAfter: 0 } }, "gc.absentAfter is 0"],
  ])("waits %s, and says so", async (_, options, why) => {
    const { cluster, world, eu } = await absent(options);

    await pushAndDelete(eu, NEW);
    await world.runFor(UNTIL_REMOVED_MS);

    expect(cluster.holders(NEW)).toEqual(["eu-1"]);
    const reason = `ap-1 cannot be reached; ${why}`;
    expect(stateOf(eu)).toMatchObject({ state: "waiting", reason, waitingFor: ["ap-1"] });
    expect(stateOf(eu).waitsForSilence ?? false).toBe(why.startsWith("clean-up goes on"));
  });

  test("waits for the node with the longest gc.absentAfter", async () => {
    const { cluster, world, eu, us, ap } = await started();
    await restart(us, { config: { gc: { ...GC, absentAfter: "1h" } } });
    cluster.isolate(ap);
    await world.runFor(UNTIL_FROZEN_MS);

    await eu.upload("app", NEW);
    await world.runFor(UNTIL_REMOVED_MS);

    expect(cluster.holders(NEW)).toEqual(["eu-1"]);
    expect(stateOf(eu).reason).toContain("us-1: clean-up goes on after 1h without contact with ap-1");
  });

  test("goes on although its stream of changes is still open, as on a silent link", async () => {
    const { cluster, world, eu, ap } = await started();
    const acks = new LatestMailbox<SubscriberFrame>();
    acks.put({ kind: "ack", held: eu.parts.storage.metadata.versionVector() });
    const frames = Array.fromAsync(eu.node.peerService(ap.node.self).replicate(acks, SIGNAL));
    cluster.isolate(ap);

    for (let build = 0; build < 10; build += 1) {
      await pushAndDelete(eu, blob(`build ${build}`));
      await world.runFor(3_000);
    }

    expect(stateOf(eu).state).toBe("on");
    expect((await world.run(frames)).map(({ kind }) => kind)).toContain("ops");
  });

  test("goes on although an evicted node still asks for images, which it would get without an absence", async () => {
    const { cluster, world, eu, us, ap } = await started();
    await world.run(eu.parts.members.membership.setEvicted(us.name, true));
    const lookUp = async () =>
      await world.run(eu.node.peerService(us.node.self).lookup(repo, parseReference("old"), SIGNAL));
    expect(await lookUp()).toHaveLength(2);
    cluster.isolate(ap);
    await world.runFor(UNTIL_FROZEN_MS);

    await expect(lookUp()).rejects.toThrow("us-1 is no longer a member");
    await pushAndDelete(eu, NEW);
    await world.runFor(UNTIL_REMOVED_MS);

    expect(cluster.holders(NEW)).toEqual([]);
  });

  test("closes the deletes of new images, and leaves those of frozen ones pending", async () => {
    const { world, eu, us } = await absent();

    await eu.deleteManifest("app", imageOf(OLD));
    await pushAndDelete(eu, NEW);
    await world.runFor(5_000);

    const pages = await world.run(Array.fromAsync(pendingDeletes(new StoredView(us.kv))));
    expect(pages.flat().map(({ key }) => key)).toEqual([{ kind: "manifest", repo, digest: imageOf(OLD) }]);
    expect(await world.run(us.node.operations.addWins.settle(true))).toBeUndefined();
    expect(await world.run(us.node.operations.addWins.settle())).toBe("ap-1 may have tagged a deleted image");
  });
});

describe("the member's return", () => {
  test.each(["tag", "subject"])(
    "restores such an image with a later signature that is attached by %s",
    async (kind) => {
      const { world, eu, us, ap, heal } = await absent({ policy: { retention: [{ match: "app", untagged: "1s" }] } });
      const subject = kind === "subject" ? { subject: descriptorOf(manifestOf([OLD])) } : {};
      const signature = Buffer.from(JSON.stringify({ ...JSON.parse(manifestOf([NEW]).toString()), ...subject }));
      const name = kind === "tag" ? `${imageOf(OLD).replace(":", "-")}.sig` : digestOf(signature);
      await eu.upload("app", NEW);
      await (kind === "tag" ? tag(eu, `app:${name}`, signature) : eu.putManifest("app", signature));

      await tag(ap, "app:kept", manifestOf([OLD]));
      await eu.deleteManifest("app", imageOf(OLD));
      await world.runFor(2_000);
      await retain([eu, us]);
      await world.runFor(UNTIL_REMOVED_MS);
      heal();
      await world.runFor(UNTIL_REMOVED_MS);

      await expectWhole(us, "kept", OLD);
      await expectWhole(us, name, NEW);
    },
  );

  test("keeps an image that it has learned of in a brief contact with another node than the holder", async () => {
    const { cluster, world, eu, us, ap, heal } = await absent();
    const image = await eu.push("app", NEW);
    cluster.network.heal(us.name, ap.name);
    await world.runFor(5_000);
    cluster.network.cut(us.name, ap.name);

    await tag(ap, "app:kept", manifestOf([NEW]));
    await eu.deleteManifest("app", image);
    await world.runFor(UNTIL_FROZEN_MS + UNTIL_REMOVED_MS);
    await pushAndDelete(eu, NEWER);
    await world.runFor(UNTIL_REMOVED_MS);
    expect(cluster.holders(NEWER)).toEqual([]);
    heal();
    await world.runFor(UNTIL_REMOVED_MS);

    await expectWhole(us, "kept", NEW);
  });

  test.each([
    ["", false],
    [", although the node that froze it has restarted", true],
  ])("finds a layer that it had pinned, which has since moved for an image that is gone%s", async (_, isRestarted) => {
    const replication = [{ match: "moved", minRegions: 1, regions: { us: "eager" } }, LAZY];
    const { cluster, world, eu, us, ap } = await started({ storage: { cacheSize: 0 }, policy: { replication } });
    await eu.upload("app", NEW);
    await ap.head("app", NEW);
    await tag(ap, "app:own", manifestOf([NEW]));
    const heal = cluster.isolate(ap);
    await world.runFor(UNTIL_FROZEN_MS);
    expect([cluster.holders(NEW), await isServed(eu, "own")]).toEqual([["eu-1"], false]);

    await us.upload("moved", NEW);
    await eu.upload("moved", NEW);
    const image = await us.putManifest("moved", manifestOf([NEW], "moved"));
    await world.runFor(20_000);
    expect(cluster.holders(NEW)).toEqual(["us-1"]);
    await us.deleteManifest("moved", image);
    await world.runFor(UNTIL_REMOVED_MS);
    if (isRestarted) await restart(eu);
    await world.runFor(UNTIL_FROZEN_MS + UNTIL_REMOVED_MS);
    expect(stateOf(us).state).toBe("on");
    heal();
    await world.runFor(5_000);

    await expectWhole(ap, "own", NEW);
  });
});

describe("retention without a member", () => {
  test.each([
    ["eu-1", "us-1", "ap-1"],
    ["us-1", "ap-1", "eu-1"],
    ["ap-1", "eu-1", "us-1"],
  ])("lets later images expire while %s is absent, and frozen ones once it is back", async (name, second, third) => {
    const { cluster, world } = await started({ policy: { replication: [EAGER], retention: KEEP_ONE } });
    const [pusher, other] = [cluster.at(second), cluster.at(third)];
    const heal = cluster.isolate(cluster.at(name));
    await world.runFor(UNTIL_FROZEN_MS);

    await push(pusher, "app:new", NEW);
    await push(pusher, "app:newer", NEWER);
    await world.runFor(70_000 + UNTIL_REMOVED_MS);

    expect([await isServed(other, "old"), await isServed(other, "new")]).toEqual([true, false]);
    expect(cluster.holders(NEW)).toEqual([]);

    heal();
    await world.runFor(35_000);

    expect(await isServed(other, "old")).toBe(false);
    await expectWhole(cluster.at(name), "newer", NEWER);
  });

  test.each(["us-1", "ap-1"])(
    "removes a frozen tag soon after %s is back, although nothing changes then",
    async (name) => {
      const { cluster, world, eu } = await started({ policy: { retention: [{ match: "app", keepLast: 1 }] } });
      const heal = cluster.isolate(cluster.at(name));
      await world.runFor(UNTIL_FROZEN_MS);
      await push(eu, "app:new", NEW);
      await world.runFor(35_000);
      expect(await isServed(eu, "old")).toBe(true);

      heal();
      await world.runFor(35_000);

      expect(await isServed(eu, "old")).toBe(false);
    },
  );
});

describe("a purge without a member", () => {
  const ABSENT = "ap-1: it is absent, so it was not asked, and what is frozen for it stays";

  async function purge(member: Member, digest: Digest | "trash") {
    const target = digest === "trash" ? "trash" : { repo, digest };
    return await member.run(async (operations) => await operations.purge({ target, actor: "admin" }, SIGNAL));
  }

  /** `old` is deleted, and so is a later image that has its layer and one more. */
  async function withDeletedImages() {
    const scene = await absent({ gc: { grace: "1h" } });
    const image = await scene.eu.push("app", OLD, NEW);
    for (const digest of [image, imageOf(OLD)]) await scene.eu.deleteManifest("app", digest);
    return { ...scene, image };
  }

  test.each(["trash", "image"])("of the %s removes what is not frozen, and is incomplete", async (what) => {
    const { cluster, us, image } = await withDeletedImages();

    const result = await purge(us, what === "trash" ? "trash" : image);

    expect(result).toMatchObject({ complete: false, problems: [ABSENT] });
    expect(result.purged.toSorted()).toEqual([image, digestOf(NEW)].toSorted());
    expect([cluster.holders(OLD), cluster.holders(NEW)]).toEqual([["eu-1"], []]);
  });

  test("does not claim that no node stores an unknown image", async () => {
    const { us } = await absent();

    const { problems } = await purge(us, imageOf(NEW));

    expect(problems).toEqual([`no reachable node stores app@${imageOf(NEW)}`, ABSENT]);
  });
});
