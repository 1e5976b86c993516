/** Undelete, and deleting a repository, on whole simulated nodes. */
import { expect, test, vi } from "vitest";
import { RepositoryGraph } from "../../../nodes/storage/images/repository-graph.ts";
import { digestOf, parseDigest } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { content, descriptorOf } from "../../support/fixtures/oci-fixtures.ts";
import { failingCalls } from "../../support/simulated/failing-calls.ts";
import { manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { named, Repository, signatureTag } from "../policy/repository.ts";

const repo = parseRepositoryName("ci/app");
const [actor, match] = ["ada", "ci/**"];
const [BASE, LAYER] = [Buffer.from("base"), Buffer.from("layer")];
const app = content(manifestOf([BASE, LAYER]), OCI_IMAGE_MANIFEST);
const FAST_GC = { gc: { grace: "10s", trash: "10s", interval: "1s" } };
/** A node that was away gets only the latest state. */
const NO_LOG = { opLogOpsMax: 1 };
const COLLECTED_MS = 40_000;

class Client extends Repository {
  async pushApp(tag?: string, manifest = app): Promise<void> {
    for (const blob of [BASE, LAYER]) await this.member.upload(repo, blob);
    await this.push(manifest, tag);
  }

  async removeLayer(): Promise<void> {
    await this.member.run(async ({ deleteBlob }) => await deleteBlob({ repo, digest: digestOf(LAYER), actor }, SIGNAL));
  }

  async undelete(reference: string) {
    return await this.member.run(
      async ({ undelete }) => await undelete({ repo, reference: parseReference(reference), actor }, SIGNAL),
    );
  }

  async deleted(): Promise<readonly string[]> {
    const { entries } = await this.member.run(
      async ({ listDeleted }) => await listDeleted(repo, { limit: 100 }, SIGNAL),
    );
    return entries.map(({ digest }) => digest);
  }

  async deletedTags() {
    const { entries } = await this.member.run(
      async ({ listDeleted }) => await listDeleted(repo, { limit: 100 }, SIGNAL),
    );
    return entries.map(({ restorable, earlierTags }) => ({
      together: restorable.map(({ tag }) => tag),
      earlier: earlierTags,
    }));
  }

  async undeleteAll(): Promise<readonly string[]> {
    const { images } = await this.member.run(
      async ({ undeleteRepository }) => await undeleteRepository({ repo, actor }, SIGNAL),
    );
    return images.map(({ digest }) => digest);
  }

  async removeAll() {
    return await this.member.run(async ({ deleteRepository }) => await deleteRepository({ repo, actor }, SIGNAL));
  }
}

async function start(config = {}, tunables = {}) {
  const cluster = await SimCluster.start(["eu-1", "us-1"], { config, tunables });
  const pass = async (ms = 2_000): Promise<void> => await cluster.world.runFor(ms);
  return { cluster, pass, eu: new Client(cluster.at("eu-1")), us: new Client(cluster.at("us-1")) };
}

test("an image comes back with free tags, children, layers and signatures, but not with what was removed before", async () => {
  const { pass, eu, us } = await start();
  const [root, signature, newer] = [named("root", [app]), named("signature"), named("newer")];
  const sbom = named("sbom", [], { subject: descriptorOf(app) });
  const revoked = named("revoked", [], { subject: descriptorOf(root) });
  await eu.pushApp();
  for (const tag of ["v1", "latest", "retired"]) await eu.push(root, tag);
  await eu.push(signature, signatureTag(root));
  for (const one of [sbom, revoked]) await eu.push(one);
  for (const reference of ["retired", revoked.digest]) await eu.remove(reference);
  await pass();
  await eu.removeLayer();
  for (const { digest } of [root, app, signature, sbom]) await eu.remove(digest);
  await eu.push(newer, "latest");
  await pass();
  expect(await us.deleted()).toEqual([root.digest, revoked.digest]);

  const { skippedTags } = await us.undelete("v1");
  await pass();

  expect(skippedTags).toEqual([{ tag: "latest", reason: `it now points to ${newer.digest}` }]);
  expect(await eu.tags()).toEqual(["latest", signatureTag(root), "v1"]);
  expect(await eu.present({ root, app, sbom, revoked })).toEqual(["root", "app", "sbom"]);
  await us.member.pull(repo, LAYER);
  expect(await us.undelete("v1")).toMatchObject({ digest: root.digest, token: undefined });
});

test("tags that were removed one after another come back together, and one that was removed earlier only by name", async () => {
  const { pass, eu, us } = await start();
  const [first, second] = [named("first"), named("second")];
  for (const tag of ["retired", "1", "1.0", "kept"]) await eu.push(first, tag);
  for (const tag of ["latest", "2", "2.0"]) await eu.push(second, tag);
  await eu.remove("retired");
  await pass(6 * 60_000);
  for (const tag of ["latest", "1", "2", "1.0", "2.0"]) {
    await (tag === "2" ? us : eu).remove(tag);
    await pass();
  }
  expect(await us.deletedTags()).toEqual([
    { together: ["2", "2.0", "latest"], earlier: [] },
    { together: ["1", "1.0"], earlier: ["retired"] },
  ]);

  await us.undelete("2");
  await us.undelete("kept");
  expect(await us.tags()).toEqual(["2", "kept"]);
  await us.undeleteAll();
  await us.undelete(first.digest);

  expect(await us.tags()).toEqual(["1", "1.0", "2", "2.0", "kept", "latest"]);
  expect([await us.undeleteAll(), await us.deletedTags()]).toEqual([[], [{ together: [], earlier: ["retired"] }]]);
  await us.undelete("retired");
  expect(await us.deleted()).toEqual([]);
});

test("an image that retention deleted for having no tag comes back with its last tags, but a signature's tag stays revoked", async () => {
  const { cluster, pass, eu } = await start();
  for (const tag of ["a", "b"]) await eu.pushApp(tag);
  await eu.push(named("signature"), signatureTag(app));
  for (const tag of [signatureTag(app), "a", "b"]) {
    await eu.remove(tag);
    await pass();
  }
  await cluster.apply({ retention: [{ match, untagged: "0s" }] });
  await pass();
  for (const client of [eu, new Client(cluster.at("us-1"))]) await client.runRetention();
  await pass();
  expect(await eu.has(app)).toBe(false);

  await eu.undeleteAll();

  expect(await eu.tags()).toEqual(["a", "b"]);
});

test("a delete that has not arrived yet is undone with all its tags", async () => {
  const { pass, eu, us } = await start();
  for (const tag of ["a", "b"]) await eu.pushApp(tag);
  await pass();

  await eu.remove(app.digest);
  await us.undelete("a");
  await pass();

  expect([await eu.tags(), await eu.conflicts()]).toEqual([["a", "b"], []]);
});

test("an image that is still tagged gets back a deleted child and layer", async () => {
  const { eu } = await start();
  await eu.pushApp();
  await eu.push(named("root", [app]), "v1");
  await eu.removeLayer();
  await eu.remove(app.digest);

  expect(await eu.undelete("v1")).toMatchObject({ manifests: [app.digest], blobs: [digestOf(LAYER)] });
  await eu.member.pull(repo, LAYER);
});

test("a node that missed the push and the delete learns the manifest and its tags from a peer", async () => {
  const { cluster, pass, eu, us } = await start({}, NO_LOG);
  const large = content(manifestOf([BASE, LAYER], "x".repeat(200_000)), OCI_IMAGE_MANIFEST);
  await eu.push(named("earlier"), "latest");
  await pass();
  await us.member.stop();
  for (const tag of ["latest", "v1"]) await eu.pushApp(tag, large);
  await eu.remove(large.digest);
  await us.member.start({ tunables: NO_LOG, ports: failingCalls(cluster, "historyCoverage") });
  await pass(10_000);
  expect(await us.history("v1")).toHaveLength(1);
  expect(await us.deleted()).toEqual([large.digest]);

  await us.undelete("latest");

  expect([await us.resolve("v1"), await us.resolve("latest")]).toEqual([large.digest, large.digest]);
  await us.member.pull(repo, LAYER);
});

test("a node that has collected its copy restores from a region that has not, once it can be reached", async () => {
  const { cluster, pass, eu, us } = await start();
  await us.member.stop();
  await us.member.start({ config: FAST_GC });
  await pass(5_000);
  await us.pushApp("v1");
  await pass(5_000);
  await us.remove(app.digest);
  await pass(COLLECTED_MS);
  expect(cluster.holders(LAYER)).toEqual(["eu-1"]);

  const heal = cluster.isolate(eu.member);
  await expect(us.undelete("v1")).rejects.toMatchObject({ status: 503 });
  heal();
  await pass(20_000);
  await us.undelete("v1");

  await us.member.pull(repo, LAYER);
});

test("listing does not hold up collection, after which the image is neither listed nor restored", async () => {
  const { cluster, pass, eu, us } = await start(FAST_GC);
  await cluster.apply({ replication: [{ match, minRegions: 1 }] });
  await eu.pushApp("v1");
  // Keeps the bytes of the manifest, but not its layers.
  await eu.member.push("other", app.bytes);
  await eu.remove(app.digest);

  const lists = [];
  for (let step = 0; step < 8; step += 1) {
    await pass(COLLECTED_MS / 8);
    lists.push(await us.deleted());
  }

  expect([lists[0], lists.at(-1)]).toEqual([[app.digest], []]);
  await expect(us.undelete("v1")).rejects.toMatchObject({ status: 404 });
  expect(await us.has(app)).toBe(false);
});

test.each(["by name", "with the trash"])("an image that was purged %s stays deleted", async (how) => {
  const { pass, eu, us } = await start();
  await eu.pushApp("v1");
  await eu.member.push("other", LAYER, BASE);
  await eu.remove(app.digest);
  await pass();

  const target = how === "by name" ? { repo, digest: parseDigest(app.digest) } : "trash";
  await eu.member.run(async ({ purge }) => await purge({ target, actor }, SIGNAL));

  expect(await us.deleted()).toEqual([]);
  await expect(us.undelete("v1")).rejects.toMatchObject({ status: 404 });
});

test.each(["with", "without"])(
  "%s a copy of the histories, nothing of another repository is opened, by digest or as a sparse part",
  async (copy) => {
    const { cluster, pass, eu, us } = await start({ allowSparse: true }, NO_LOG);
    const secret = await eu.member.push("secret", LAYER);
    await us.member.pull("secret", LAYER);
    await us.member.upload(repo, BASE);
    await us.member.stop();
    await eu.member.upload(repo, BASE);
    await eu.push(app, "v1");
    await eu.remove(app.digest);
    const settings = { config: { allowSparse: true }, tunables: NO_LOG };
    await us.member.start(
      copy === "with" ? settings : { ...settings, ports: failingCalls(cluster, "historyCoverage") },
    );
    await pass(10_000);

    await expect(us.undelete(secret)).rejects.toThrow("never had");
    // Without the histories, only eu knows that the manifest was sparse.
    const heal = cluster.isolate(eu.member);
    const alone = await us.undelete(app.digest).then(({ tags }) => tags.map(({ tag }) => tag).join(), String);
    expect(alone).toMatch(copy === "without" ? "cannot be restored" : /^v1$/);
    heal();
    await pass(20_000);
    await us.undelete("v1");
    await pass();

    for (const { member } of [eu, us]) await expect(member.pull(repo, LAYER)).rejects.toMatchObject({ status: 404 });
  },
);

test("quota, never and write concern apply as to a push", async () => {
  const { cluster, pass, eu, us } = await start();
  const root = named("root", [app]);
  await eu.pushApp();
  await eu.push(root, "v1");
  await eu.removeAll();

  await cluster.apply({
    quotas: [{ match, size: `${app.bytes.length + 20}B` }],
    replication: [{ match, regions: { us: "never" } }],
  });
  await expect(eu.undelete("v1")).rejects.toThrow("quota exceeded");
  await expect(us.undelete("v1")).rejects.toThrow("does not allow");
  expect(await eu.present({ root, app })).toEqual([]);

  await cluster.apply({ replication: [{ match, writeConcern: { regions: 2, timeout: "1s", onTimeout: "fail" } }] });
  const heal = cluster.isolate(us.member);
  for (const _ of [1, 2]) await expect(eu.undelete("v1")).rejects.toThrow("write concern not met");
  heal();
  await pass(20_000);
  await eu.undelete("v1");
  expect(cluster.holders(LAYER)).toEqual(["eu-1", "us-1"]);
});

test("retention leaves a restored image for a week, and never takes a newer one in its place", async () => {
  const { cluster, pass, eu, us } = await start();
  const [untagged, signature] = [named("untagged"), named("signature")];
  const retain = async (): Promise<void> => {
    await pass();
    for (const client of [eu, us]) await client.runRetention();
    await pass();
  };
  await eu.pushApp("v1");
  await eu.push(signature, signatureTag(app));
  await eu.push(untagged);
  await eu.push(named("2"), "v2");
  await cluster.apply({ retention: [{ match, keepLast: 1, untagged: "0s" }] });
  await retain();
  expect(await eu.present({ app, untagged, signature })).toEqual([]);

  for (const { digest } of [app, untagged]) await us.undelete(digest);
  await retain();
  expect([await eu.tags(), await eu.has(untagged)]).toEqual([[signatureTag(app), "v1", "v2"], true]);

  for (const { member } of [eu, us]) member.clock.elapse(7 * 86_400_000);
  await pass(20_000);
  await retain();
  expect([await eu.tags(), await eu.has(untagged)]).toEqual([["v2"], false]);
});

test("an imported tag that is restored displaces no client's tag after that week either", async () => {
  const { cluster, pass, eu } = await start();
  await eu.push(named("own"), "own");
  await eu.import(named("old"), "old");
  await eu.remove("old");
  await eu.undelete("old");
  await cluster.apply({ retention: [{ match, keepLast: 1 }] });

  for (const member of cluster.members) member.clock.elapse(7 * 86_400_000);
  await pass(20_000);
  for (const member of cluster.members) await new Repository(member).runRetention();
  await pass();

  expect(await eu.tags()).toEqual(["old", "own"]);
});

test("undoing the delete of a repository brings back exactly what it had then", async () => {
  const { eu, us } = await start();
  const root = named("root", [app]);
  const sbom = named("sbom", [], { subject: descriptorOf(app) });
  const kept = {
    app,
    root,
    sbom,
    ofSbom: named("", [], { subject: descriptorOf(sbom) }),
    untagged: named("untagged"),
    foreign: named("foreign"),
  };
  const earlier = { old: named("old", [app]), revoked: named("revoked", [], { subject: descriptorOf(root) }) };
  await eu.pushApp("amd64");
  for (const one of Object.values({ ...kept, ...earlier })) await eu.push(one);
  await eu.push(root, "v1");
  await eu.push(kept.foreign, signatureTag(named("elsewhere")));
  for (const { digest } of Object.values(earlier)) await eu.remove(digest);
  const tags = await eu.tags();

  expect(await eu.removeAll()).toEqual({ manifests: 6, tags: 3, kept: 0 });
  await expect(eu.tags()).rejects.toMatchObject({ code: "NAME_UNKNOWN" });
  const { failed } = await us.member.run(
    async ({ undeleteRepository }) => await undeleteRepository({ repo, actor }, SIGNAL),
  );

  expect([failed, await us.tags(), await us.present({ ...kept, ...earlier })]).toEqual([[], tags, Object.keys(kept)]);
});

test("each undelete of a repository undoes one more of its deletes, and nothing that was deleted between them", async () => {
  const { eu, us } = await start();
  const batches = [named("first"), named("second"), named("third")];
  for (const [at, image] of batches.entries()) {
    const alone = named(`deleted alone ${at}`);
    await eu.push(alone);
    await eu.remove(alone.digest);
    for (const tag of [`v${at}`, "latest"]) await eu.push(image, tag);
    await eu.removeAll();
  }

  const restored = [];
  for (const _ of [1, 2, 3, 4]) restored.push(await us.undeleteAll());

  expect(restored).toEqual([...batches.toReversed().map(({ digest }) => [digest]), []]);
  expect([await us.tags(), await us.resolve("latest")]).toEqual([["latest", "v0", "v1", "v2"], batches[2]?.digest]);
});

test("a purged image does not hide an earlier delete of the repository", async () => {
  const { eu } = await start();
  const first = named("first");
  await eu.push(first, "v1");
  await eu.removeAll();
  await eu.pushApp("v2");
  await eu.removeAll();
  await eu.member.run(
    async ({ purge }) => await purge({ target: { repo, digest: digestOf(app.bytes) }, actor }, SIGNAL),
  );

  expect(await eu.undeleteAll()).toEqual([first.digest]);
});

test("an immutable tag that another region has just taken keeps the repository from being deleted", async () => {
  const { cluster, eu, us } = await start();
  await cluster.apply({ immutable: [{ match, tags: "v*" }] });
  await eu.pushApp("dev");
  await us.push(named("release"), "v1");

  await expect(eu.removeAll()).rejects.toThrow("ci/app:v1 is immutable");
  expect(await eu.tags()).toEqual(["dev", "v1"]);
});

test("an image that is pushed while its repository is deleted stays whole", async () => {
  // No simulated time passes between the pushes below, so there must be no peer to wait for.
  const eu = new Client((await SimCluster.start(["eu-1"])).at("eu-1"));
  const root = named("root", [app]);
  await eu.pushApp();
  for (let at = 0; at < 200; at += 1) await eu.push(named(`${at}`), `t${at}`);

  const result = await eu.member.run(async ({ deleteRepository, listTags, pushManifest }) => {
    const deleting = deleteRepository({ repo, actor }, SIGNAL);
    const push = {
      repo,
      actor,
      tags: [],
      contentType: undefined,
      precondition: { oneOf: undefined, noneOf: undefined },
    };
    do await pushManifest.run({ ...push, reference: parseReference("new"), bytes: root.bytes }, SIGNAL);
    while ((await listTags(repo, { limit: 300 })).entries.length > 150);
    return await deleting;
  });

  expect(result.kept).toBeGreaterThan(0);
  expect([await eu.tags(), await eu.present({ root, app })]).toEqual([["new"], ["root", "app"]]);
});

test("a signature that was revoked after an interrupted delete of the repository stays revoked", async () => {
  const { eu } = await start();
  const later = named("deleted later");
  const revoked = {
    first: named("", [], { subject: descriptorOf(app) }),
    second: named("", [], { subject: descriptorOf(later) }),
  };
  await eu.pushApp("v1");
  for (const one of [later, ...Object.values(revoked)]) await eu.push(one);
  {
    // oxlint-disable-next-line vitest/no-restricted-vi-methods -- interrupts the delete between two of its steps
    using _ = vi.spyOn(RepositoryGraph.prototype, "parentsOf").mockThrow(new Error("interrupted"));
    await expect(eu.removeAll()).rejects.toThrow("interrupted");
  }
  for (const { digest } of [...Object.values(revoked), later]) await eu.remove(digest);

  await eu.member.run(async ({ undeleteRepository }) => await undeleteRepository({ repo, actor }, SIGNAL));

  expect(await eu.present({ later, ...revoked })).toEqual(["later"]);
});
