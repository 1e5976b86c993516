import { describe, expect, test } from "vitest";
import { MetadataReader } from "../../../nodes/storage/reader/metadata-reader.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { type Member, manifestOf, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { EAGER, push, THREE, tag } from "../placement/placing.ts";
import {
  absent,
  expectWhole,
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

describe("collection without a member", () => {
  test("removes what was pushed after it went, on both sides, and keeps what it may know until it is back", async () => {
    const { cluster, world, eu, ap, heal } = await absent();

    await eu.deleteManifest("app", imageOf(OLD));
    await pushAndDelete(eu, NEW);
    await pushAndDelete(ap, NEWER);
    await world.runFor(UNTIL_REMOVED_MS);

    expect([OLD, NEW, NEWER].map((layer) => cluster.holders(layer))).toEqual([["eu-1"], [], []]);
    expect(stateOf(eu)).toEqual({
      state: "on",
      waitingFor: [],
      frozen: { members: ["ap-1"], at: expect.any(String), bytes: OLD.length + manifestOf([OLD]).length },
    });
    expect(eu.telemetry.read("meridian_gc_stalled_seconds")).toBe(0);

    heal();
    await world.runFor(UNTIL_REMOVED_MS);

    expect(cluster.holders(OLD)).toEqual([]);
    expect(cluster.members.map(stateOf)).toEqual(THREE.map(() => ({ state: "on", waitingFor: [] })));
    for (const layer of [OLD, NEW]) expect(await isServed(ap, imageOf(layer))).toBe(false);
  });

  test("waits while another node still reaches the member, which so learns of new images", async () => {
    const { cluster, world, eu, ap } = await started();
    cluster.network.cut(eu.name, ap.name);
    await world.runFor(UNTIL_FROZEN_MS);

    await pushAndDelete(eu, NEW);
    await world.runFor(UNTIL_REMOVED_MS);

    expect(cluster.holders(NEW)).toEqual(["eu-1"]);
    expect(stateOf(eu).state).toBe("waiting");
  });
});

describe("the member's return", () => {
  test("restores an old image that it has tagged while the others deleted it", async () => {
    const { world, eu, us, ap, heal } = await absent();

    await eu.deleteManifest("app", imageOf(OLD));
    await tag(ap, "app:kept", manifestOf([OLD]));
    await world.runFor(UNTIL_REMOVED_MS);
    heal();
    await world.runFor(UNTIL_REMOVED_MS);

    await expectWhole(us, "kept", OLD);
  });

  test("never shows it an image that was pushed and collected meanwhile, which a client could tag", async () => {
    const { cluster, world, eu, us, ap, heal } = await absent();
    const image = await eu.push("app", NEW);
    await us.deleteManifest("app", image);
    await world.runFor(UNTIL_REMOVED_MS);
    expect(cluster.holders(NEW)).toEqual([]);

    // The delete takes longer to arrive than the push.
    cluster.network.set(us.name, ap.name, { latencyMs: 400 });
    heal();
    const reader = new MetadataReader(new StoredView(ap.kv));
    for (let step = 0; step < 500; step += 1) {
      await world.runFor(10);
      expect(await world.run(reader.manifestLink(repo, image))).toBeUndefined();
    }

    expect((await world.run(reader.register({ kind: "manifest", repo, digest: image }))).versions).toHaveLength(1);
  });
});

describe("retention without a member", () => {
  test("spares an image that is pulled only at the absent member, and needs no pause for later ones", async () => {
    const retention = [{ match: "app", keepFor: "1s", keepPulledFor: "60s", untagged: "1s" }];
    const { cluster, world, eu, us, ap, heal } = await absent({ policy: { replication: [EAGER], retention } });

    await push(eu, "app:new", NEW);
    await world.runFor(70_000);
    await expectWhole(ap, "old", OLD);
    await retain([eu, us]);
    expect(await isServed(eu, "new")).toBe(false);
    heal();
    await world.runFor(5_000);
    await retain(cluster.members);

    await expectWhole(eu, "old", OLD);
  });
});

describe("a purge without a member", () => {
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

  test("of a frozen image removes nothing, and says why", async () => {
    const { cluster, eu, us } = await absent({ gc: { grace: "1h" } });
    await eu.deleteManifest("app", imageOf(OLD));

    const { complete, problems } = await purge(us, imageOf(OLD));

    expect(complete).toBe(false);
    expect(problems).toContain(`eu-1: ${imageOf(OLD)} is frozen, because ap-1 may need it and cannot be reached`);
    expect(cluster.holders(OLD)).toEqual(["eu-1"]);
  });

  test("keeps a frozen layer even if its coordinator asks for that", async () => {
    const { cluster, eu } = await withDeletedImages();

    const step = { kind: "remove-blobs", digests: [digestOf(OLD)] } as const;
    const { problem } = await eu.run(async ({ gc }) => await gc.purgeStep(step, SIGNAL));

    expect(problem).toContain("is frozen");
    expect(cluster.holders(OLD)).toEqual(["eu-1"]);
  });
});
