/** What `wait` has confirmed still holds when the deployment follows. */
import { describe, expect, test } from "vitest";
import type { WaitedLevel } from "../../../nodes/cluster/status/image-replication.ts";
import { COPY_FREE_BYTES_MIN, EVICTION_FREE_BYTES_MIN } from "../../../nodes/storage/blobs/reservation.ts";
import { parseRegion } from "../../../shared/cluster/identity.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { content, descriptorOf, image } from "../../support/fixtures/oci-fixtures.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { blob, LAZY, push, SETTLE_MS } from "../placement/placing.ts";
import { named, signatureTag, startRegions } from "./repository.ts";

const MINUTE_MS = 60_000;
/** Not imported, because docs/pipelines.md promises this figure. */
const WAIT_LEASE_MS = 15 * MINUTE_MS;
const BOTH = ["eu-1", "us-1"];
const [LAYER, OTHER] = [blob("layer", 10_000), blob("other", 10_000)];
const repo = parseRepositoryName("ci/app");

async function wait(member: Member, name: string, level: WaitedLevel, timeoutMs = 10_000) {
  const request = { repo, reference: parseReference(name), regions: [parseRegion("us")], level, timeoutMs };
  return await member.run(async ({ clusterView }) => await clusterView.wait(request, SIGNAL));
}

/** us is lazy. */
async function pushed(config: object = {}) {
  const cluster = await SimCluster.start(BOTH, { config });
  await cluster.apply({ replication: [LAZY] });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await push(eu, "ci/app:v1", LAYER);
  await cluster.world.runFor(SETTLE_MS);
  const holdersAfter = async (afterMs: number): Promise<readonly string[]> => {
    await cluster.world.runFor(afterMs);
    return cluster.holders(LAYER);
  };
  return { cluster, eu, us, holdersAfter };
}

describe("a lazy region where an image is resident", () => {
  test("keeps it beyond the size of its cache, also through a crash, and drops it after the lease", async () => {
    const { eu, us, holdersAfter } = await pushed({ storage: { cacheSize: 5_000 } });

    expect(await wait(eu, "v1", "resident")).toMatchObject({ isReached: true });
    await us.crash();
    await us.start();

    expect(await holdersAfter(WAIT_LEASE_MS - MINUTE_MS)).toEqual(BOTH);
    expect(await holdersAfter(10 * MINUTE_MS)).toEqual(["eu-1"]);
  });

  test("drops newer copies first, although it had the image before the wait", async () => {
    const { cluster, eu, us, holdersAfter } = await pushed({ storage: { cacheSize: 15_000 } });
    await us.pull(repo, LAYER);

    expect(await wait(eu, "v1", "resident", 0)).toMatchObject({ isReached: true });
    await eu.push(repo, OTHER);
    await us.pull(repo, OTHER);

    expect([await holdersAfter(10_000), cluster.holders(OTHER)]).toEqual([BOTH, ["eu-1"]]);
  });

  test("keeps it on a short disk, until the policy's own copies need the room", async () => {
    const { eu, us, holdersAfter } = await pushed();
    await wait(eu, "v1", "resident");

    us.storageFaults.takenBytes = 2 ** 40 - EVICTION_FREE_BYTES_MIN + 1e6;
    expect(await holdersAfter(10_000)).toEqual(BOTH);
    us.storageFaults.takenBytes = 2 ** 40 - COPY_FREE_BYTES_MIN + 1e6;
    expect(await holdersAfter(20_000)).toEqual(["eu-1"]);
  });

  test("drops it at once when the policy says never", async () => {
    const { cluster, eu, holdersAfter } = await pushed();
    await wait(eu, "v1", "resident");

    await cluster.apply({ replication: [{ ...LAZY, regions: { us: "never" } }] });

    expect(await holdersAfter(10_000)).toEqual(["eu-1"]);
  });

  test("has fetched its signature too, and keeps that", async () => {
    const { cluster, eu, us } = await pushed({ storage: { cacheSize: 5_000 } });
    const subject = await eu.run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference("v1")));
    const bundle = content(OTHER, "application/vnd.dev.sigstore.bundle.v0.3+json");
    const fields = { subject: descriptorOf(content(subject.bytes, subject.mediaType)) };
    await eu.upload(repo, OTHER);
    await eu.putManifest(repo, image({ config: bundle, layers: [bundle], fields }).bytes);
    await us.pull(repo, LAYER);

    expect((await wait(eu, "v1", "resident", 0)).regions).toContainEqual(
      expect.objectContaining({ region: "us", level: "pullable", why: expect.stringContaining("attachment") }),
    );
    expect(await wait(eu, "v1", "resident")).toMatchObject({ isReached: true });
    await cluster.world.runFor(MINUTE_MS);
    await eu.crash();

    await us.pull(repo, OTHER);
  });
});

describe("retention spares an image for the lease", () => {
  const [platform, signature, later] = [named("platform"), named("signature"), named("later")];
  const app = named("app", [platform]);
  const parts = { app, platform, signature };

  test.for([
    { what: "that has no tag", name: app.digest, tags: ["later"] },
    { what: "whose tag a later build displaces", name: "build", tags: ["build", "later"] },
  ])("$what, also after the node that was asked has crashed", async ({ name, tags }) => {
    const { cluster, owner, other } = await startRegions({
      retention: [{ match: "**", keepLast: 1, untagged: "20s" }],
    });
    await other.push(platform);
    await other.push(app, name);
    await other.push(signature, signatureTag(app));

    expect(await wait(other.member, name, "pullable")).toMatchObject({ isReached: true });
    await other.push(later, "later");
    await other.member.crash();
    await other.member.start();
    await cluster.world.runFor(WAIT_LEASE_MS - MINUTE_MS);

    expect([await owner.present(parts), await owner.tags()]).toEqual([
      Object.keys(parts),
      [...tags, signatureTag(app)],
    ]);
    await cluster.world.runFor(4 * MINUTE_MS);
    expect([await owner.present(parts), await owner.tags()]).toEqual([[], ["later"]]);
  });

  test.for(["stop", "crash"] as const)("after a %s of every node", async (end) => {
    const { cluster, owner } = await startRegions({ retention: [{ match: "**", untagged: "20s" }] });
    await owner.push(platform);

    await wait(owner.member, platform.digest, "pullable");
    await cluster.world.runFor(1_000);
    for (const member of cluster.members) await member[end]();
    for (const member of cluster.members) await member.start();
    await cluster.world.runFor(2 * MINUTE_MS);

    expect(await owner.present({ platform })).toEqual(["platform"]);
  });
});
