import { describe, expect, test } from "vitest";
import { addChecksum } from "../../../nodes/storage/schema/envelope.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { isListedVersion } from "../../../shared/crdt/listed-version.ts";
import { WANTED_IMAGES } from "../../../shared/crdt/wanted-images.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { index } from "../../support/fixtures/oci-fixtures.ts";
import { built, push, statusAt } from "../../support/simulated/exporting.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";

const APP = parseRepositoryName("shop/app");
const CONFIG = { gc: { grace: "1s", trash: "0s", interval: "1s" } };
const UNTIL_FORGOTTEN_MS = 18_000;
const OLD_TAG_ROW = keys.TAGS.row(APP, parseTag("old"));

/** A hub with the tags `old` and `kept`, and an edge that has copied them. */
async function started(names = ["eu-1"], policy: object = { forgetDeletesAfter: "10s" }, edgeConfig = {}) {
  const hub = await SimCluster.start(names, { config: CONFIG });
  await hub.apply(policy);
  const eu = hub.at("eu-1");
  const old = await push(eu, "shop/app:old", built("old"));
  await push(eu, "shop/app:kept", built("kept"));
  const { edge, link } = await hub.startEdge("shop-1", { every: "1m" }, edgeConfig);
  await hub.world.runFor(5_000);
  const returnTo = async (member: Member): Promise<void> => {
    link.routeTo(member);
    await hub.world.runFor(70_000);
  };
  return { hub, world: hub.world, eu, edge, link, old, returnTo };
}

async function remove(member: Member, name: string): Promise<void> {
  const request = { repo: APP, reference: parseReference(name), actor: "test" };
  await member.run(async ({ deleteManifest }) => await deleteManifest(request));
}

async function listed(member: Member) {
  const { tags, manifests } = await member.run(async ({ listDigests }) => await listDigests.withVersions(APP));
  return { tags: tags.map(({ tag }) => tag), manifests: manifests.map(({ digest }) => digest).toSorted() };
}

function rowsAbout({ kv }: Member, ...names: readonly string[]): readonly string[] {
  return kv
    .image()
    .map(({ key }) => keys.keyOf(key))
    .filter((key) => names.some((name) => key.includes(name)));
}

describe("an edge that was away while its hub forgot a delete", () => {
  test("drops deleted tags, the former image of a moved tag, and the children of a deleted index", async () => {
    const { world, eu, edge, link, old, returnTo } = await started();
    const child = built("child");
    await push(eu, "shop/app:multi", child);
    const multi = await push(eu, "shop/app:multi", [index([child[0]]), []]);
    const moved = await push(eu, "shop/app:moved", built("before"));
    await world.runFor(10_000);
    expect((await listed(edge)).manifests).toHaveLength(5);
    link.routeTo(undefined);
    await push(eu, "shop/app:moved", built("after"));
    for (const digest of [old, multi, child[0].digest, moved]) await remove(eu, digest);
    await world.runFor(UNTIL_FORGOTTEN_MS);
    expect(rowsAbout(eu, old, multi, moved)).toEqual([]);

    await returnTo(eu);

    expect(await listed(edge)).toEqual(await listed(eu));
    expect(await statusAt(edge)).toMatchObject({ state: "current", problems: [] });
  });

  test("drops an image that had lost its tag before, although it copies no untagged images", async () => {
    const { hub, world, eu, old } = await started();
    const { edge, link } = await hub.startEdge("shop-2", { every: "1m", tags: "*" });
    const untagged = await push(eu, "shop/app:moved", built("before"));
    await world.runFor(5_000);
    await remove(eu, "old");
    await push(eu, "shop/app:moved", built("after"));
    await world.runFor(5_000);
    expect((await listed(edge)).manifests).toEqual(expect.arrayContaining([old, untagged]));
    link.routeTo(undefined);
    await remove(eu, old);
    await world.runFor(UNTIL_FORGOTTEN_MS);

    link.routeTo(eu);
    await world.runFor(70_000);

    expect((await listed(eu)).manifests).toContain(untagged);
    expect(await listed(edge)).toEqual(await listed(eu));
  });

  test("takes a later push of the tag", async () => {
    const { world, eu, edge, link, old, returnTo } = await started();
    link.routeTo(undefined);
    await remove(eu, old);
    await world.runFor(UNTIL_FORGOTTEN_MS);
    await push(eu, "shop/app:old", built("again"));

    await returnTo(eu);

    expect(await listed(edge)).toEqual(await listed(eu));
  });

  test("does not take the tag back from a node that has missed the delete", async () => {
    const { hub, world, eu, edge, link, old, returnTo } = await started(["eu-1", "us-1"]);
    const us = hub.at("us-1");
    link.routeTo(undefined);
    hub.isolate(us);
    await world.run(eu.parts.members.membership.setEvicted(us.name, true));
    await remove(eu, old);
    await world.runFor(UNTIL_FORGOTTEN_MS);
    await returnTo(eu);

    await returnTo(us);

    expect([(await listed(us)).tags, (await listed(edge)).tags]).toEqual([["kept", "old"], ["kept"]]);
  });

  test("keeps a tag that the answering node has not received", async () => {
    const { hub, world, eu, edge, returnTo } = await started(["eu-1", "us-1"]);
    await remove(eu, "old");
    await world.runFor(UNTIL_FORGOTTEN_MS);
    hub.isolate(hub.at("us-1"));
    await push(eu, "shop/app:new", built("new"));
    await world.runFor(5_000);

    await returnTo(hub.at("us-1"));

    expect((await listed(edge)).tags).toEqual(["kept", "new"]);
  });

  test.each(["silently", "to known damage"])("keeps and reports a tag that the hub has lost %s", async (how) => {
    const { world, eu, edge, returnTo } = await started();
    await remove(eu, "kept");
    await world.runFor(UNTIL_FORGOTTEN_MS);
    await eu.stop();
    const lost: Uint8Array[] = [OLD_TAG_ROW, keys.NON_DELETED_TAGS.row(APP, parseTag("old"))].map(keys.bytesOf);
    if (how === "to known damage") {
      lost.push(
        ...eu.kv.image().flatMap(({ key }) => (keys.keyOf(key).startsWith(keys.LIVE_INDEX.all.from) ? [key] : [])),
      );
      const key = keys.bytesOf(keys.SUSPECTED_LOSS);
      await world.run(eu.kv.commit([{ kind: "put", key, value: addChecksum(key, Buffer.from("a torn journal")) }]));
    }
    await world.run(eu.kv.commit(lost.map((key) => ({ kind: "delete", key }))));
    await eu.start();

    await returnTo(eu);

    expect((await listed(edge)).tags).toEqual(["old"]);
    expect((await statusAt(edge)).problems[0]?.message).toContain("may have lost 1 tag");
  });
});

test("an edge keeps a tag that its hub was seen to have lost, even when the floor has passed it", async () => {
  const { world, eu, edge, returnTo } = await started();
  const volumeSnapshot = eu.kv.image();
  await push(eu, "shop/app:release", built("release"));
  await world.runFor(5_000);
  await eu.stop();
  await world.run(eu.kv.commit(eu.kv.image().map(({ key }) => ({ kind: "delete", key }))));
  await world.run(eu.kv.commit(volumeSnapshot.map((row) => ({ kind: "put", ...row }))));
  await eu.start();
  // These writes take the sequence numbers of the release.
  const build = await push(eu, "shop/app:build", built("build"));
  await returnTo(eu);

  await remove(eu, build);
  await returnTo(eu);

  expect(rowsAbout(eu, build)).toEqual([]);
  expect((await listed(edge)).tags).toEqual(["kept", "old", "release"]);
  expect((await statusAt(edge)).problems[0]?.message).toContain("may have lost 1 tag");
});

test("a hub confirms a forgotten delete, also after a second one, but not while it is behind the floor", async () => {
  const { world, eu } = await started();
  const { tags } = await eu.run(async ({ listDigests }) => await listDigests.withVersions(APP));
  const known = tags.map(({ version }) => version).findLast(isListedVersion);
  const ask = async () =>
    await eu.run(async ({ listDigests }) => await listDigests.tombstone(APP, parseReference("old"), known));
  await remove(eu, "old");
  await world.runFor(UNTIL_FORGOTTEN_MS);
  await eu.stop();
  await eu.start({ config: { ...CONFIG, forceSolo: true } });
  await push(eu, "shop/app:old", built("again"));
  expect(await ask()).toBeUndefined();
  await remove(eu, "old");
  expect(await ask()).toBe(known);

  await world.run(
    eu.parts.storage.metadata.transact("test", async (transaction) =>
      transaction.putLocal(keys.BEHIND_FLOOR, Buffer.of()),
    ),
  );

  expect(await ask()).not.toBe(known);
});

test.each([
  ["forgets its own records of a delete by its hub's period", { forgetDeletesAfter: "10s" }, true],
  ["forgets nothing if its hub does not", {}, false],
])("an edge %s", async (_, policy, forgets) => {
  const { world, eu, edge, old } = await started(["eu-1"], policy, CONFIG);

  await remove(eu, old);
  await world.runFor(3 * UNTIL_FORGOTTEN_MS);

  expect((await listed(edge)).tags).toEqual(["kept"]);
  expect(rowsAbout(edge, old, "app old", "app\0old").length === 0).toBe(forgets);
  expect(edge.parts.storage.floor.current() !== undefined).toBe(forgets);
});

test("an edge keeps its record of a delete while the tag must stay, so that it does not report it as lost", async () => {
  const { world, eu, edge, old } = await started(["eu-1"], undefined, CONFIG);
  const text = "immutable: [{ match: shop/** }]";
  await edge.run(async ({ applyPolicy }) => await applyPolicy.run({ text, actor: "test" }));

  await remove(eu, old);
  await world.runFor(5_000);
  const record = async () => await world.run(edge.parts.storage.reader.document(WANTED_IMAGES, "shop/app old"));
  const before = await record();
  await world.runFor(3 * UNTIL_FORGOTTEN_MS);

  expect(await record()).toEqual(before);
  expect((await statusAt(edge)).problems[0]?.message).toContain("must stay here");
});
