import { describe, expect, test } from "vitest";
import { SimBucket } from "../../../cluster-sim/ports/sim-bucket.ts";
import { SCRUB_START_MS } from "../../../nodes/cluster/health/scrub-blobs.ts";
import { CLAIM_ROW, encodeClaim } from "../../../nodes/storage/bucket/claim-row.ts";
import { CHALLENGE_MS, OWNER_POLL_MS } from "../../../nodes/storage/bucket/prefix-ownership.ts";
import { addChecksum, verifyChecksum } from "../../../nodes/storage/schema/envelope.ts";
import { bytesOf } from "../../../nodes/storage/schema/keys.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { type Member, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { blob } from "../placement/placing.ts";
import { sizeAt } from "./region.ts";
import {
  alertsOf,
  backUp,
  claim,
  collect,
  FIRST,
  PREFIX,
  refusalOf,
  SECOND,
  Site,
  snapshot,
  startProduction,
  TAKEOVER_MS,
  THIRD,
  withoutRecords,
} from "./sites.ts";

describe("another cluster", () => {
  test.for([
    ["a prefix that has an owner", () => undefined],
    ["a prefix of 0.6.0", withoutRecords],
  ] as const)("writes nothing to %s, refuses pushes, and names the ways out", async ([, prepare]) => {
    const { bucket, has } = await startProduction();
    prepare(bucket);

    const staging = await Site.start("staging", ["eu-1"], bucket);
    await staging.runFor(2 * SCRUB_START_MS);

    const reason = /s3:\/\/bucket\/meridian\/eu-1\/ belongs to another cluster; .*another prefix.*gc claim eu-1/;
    await expect(staging.at("eu-1").push("app", SECOND)).rejects.toThrow(reason);
    expect(await collect(staging.at("eu-1"))).toMatch(reason);
    expect([staging.writes(), has(FIRST)]).toEqual([[], true]);
  });

  test("does not take a prefix of 0.6.0 for the layers that it has in common, while it moves from its disk", async () => {
    const { bucket } = await startProduction();
    withoutRecords(bucket);
    const onDisk = await startProduction();
    await onDisk.production.downgrade("eu-1");
    const staging = Site.unstarted("staging", ["eu-1"], bucket, { "eu-1": snapshot(onDisk.eu) });
    staging.hasFilesToMove = true;

    await Site.startTogether(staging);

    expect([refusalOf(staging.at("eu-1")), staging.writes()]).toEqual([expect.stringContaining("another cluster"), []]);
  });

  test("does not replace the record on a server without conditional writes that was still starting", async () => {
    const { bucket, eu } = await startProduction();
    bucket.faults.ignoresConditions = true;
    bucket.faults.outage = "starting";
    bucket.faults.strike = ({ operation }) => {
      if (operation === "put") bucket.faults.outage = undefined;
      return undefined;
    };

    const staging = await Site.start("staging", ["eu-1"], bucket);

    expect([staging.writes(), await collect(eu)]).toEqual([["put meridian-store"], "on"]);
    expect(refusalOf(staging.at("eu-1"))).toMatch("belongs to another cluster");
  });

  test("is refused although it was once restored, on a disk", async () => {
    const [{ bucket }, other] = [await startProduction(), await Site.start("other", ["eu-1"], new SimBucket())];

    const staging = await Site.start("staging", ["eu-1"], bucket, { "eu-1": await backUp(other.at("eu-1"), "none") });

    expect(refusalOf(staging.at("eu-1"))).toMatch("belongs to another cluster");
  });

  test("takes a prefix by a claim, and keeps the objects that it finds until it is told to delete them", async () => {
    const { bucket, has } = await startProduction();
    const staging = await Site.start("staging", ["eu-1"], bucket);
    const eu = staging.at("eu-1");

    await claim(eu);
    await eu.deleteManifest("app", await eu.push("app", SECOND));
    await staging.runFor(2 * SCRUB_START_MS);
    expect([await collect(eu), has(FIRST), has(SECOND), alertsOf(eu)]).toEqual([
      "on",
      true,
      false,
      ["unknown-objects"],
    ]);

    await claim(eu, { deletesUnknown: true });
    await staging.runFor(1_000);
    expect([await collect(eu), has(FIRST), alertsOf(eu)]).toEqual(["on", false, []]);
  });

  test.for([false, true])("that starts at the same moment gets no second owner (no conditions: %s)", async (flag) => {
    const production = Site.unstarted("production", ["eu-1"]);
    const { bucket } = production;
    bucket.faults.ignoresConditions = flag;
    const staging = production.beside("staging", ["eu-1"]);

    await Site.startTogether(production, staging);
    await production.runFor(2 * OWNER_POLL_MS);

    const refusals = [production, staging].flatMap((site) => refusalOf(site.at("eu-1")) ?? []);
    expect(refusals).toEqual([expect.stringContaining("s3://bucket/meridian/eu-1/")]);
  });
});

describe("a restored node", () => {
  test("serves and adds blobs beside the running original, but deletes and replaces nothing", async () => {
    const { bucket, eu, first, has } = await startProduction();
    const backup = await backUp(eu);
    await eu.push("app", SECOND);

    const rehearsal = await Site.start("rehearsal", ["eu-1"], bucket, { "eu-1": backup });
    const twin = rehearsal.at("eu-1");
    await twin.pull("app", FIRST);
    await twin.push("other", SECOND, THIRD);
    await twin.deleteManifest("app", first);
    await rehearsal.runFor(2 * SCRUB_START_MS);

    expect(await collect(twin)).toMatch(/another node may still use .*meridian gc claim eu-1/);
    expect(alertsOf(twin)).toEqual(["prefix-unconfirmed"]);
    expect(rehearsal.writes()).toEqual([`put ${digestOf(THIRD)}`]);
    expect([has(FIRST), has(SECOND), await collect(eu)]).toEqual([true, true, "on"]);
  });

  test("does not even delete the sample of its self-test", async () => {
    const { bucket, eu } = await startProduction();
    const rehearsal = await Site.start("rehearsal", ["eu-1"], bucket, { "eu-1": await backUp(eu) });

    rehearsal.at("eu-1").node.operations.outcomes.requestSelfTest("store-layer");
    await rehearsal.runFor(5_000);

    expect(rehearsal.writes()).toEqual([expect.stringMatching(/^put sha256:/)]);
  });

  test("replaces a corrupt object", async () => {
    const { bucket, eu } = await startProduction();
    const rehearsal = await Site.start("rehearsal", ["eu-1"], bucket, { "eu-1": await backUp(eu) });
    bucket.corrupt(PREFIX, digestOf(FIRST));

    await rehearsal.at("eu-1").upload("app", FIRST);

    expect(bucket.digestKept(PREFIX, digestOf(FIRST))).toBe(digestOf(FIRST));
  });

  test("collects after a claim, and the original then deletes nothing and refuses pushes, also after a restart", async () => {
    const { bucket, production, eu, first, has } = await startProduction();
    const backup = await backUp(eu);
    await eu.push("app", SECOND);
    await eu.deleteManifest("app", first);
    const restored = await Site.start("restored", ["eu-1"], bucket, { "eu-1": backup });

    await claim(restored.at("eu-1"));
    await restored.runFor(1_000);
    expect([await collect(restored.at("eu-1")), has(SECOND)]).toEqual(["on", false]);

    // The original has not polled since the claim.
    await production.runFor(1_100);
    await eu.run(async ({ purge }) => await purge({ target: "trash", actor: "admin" }, SIGNAL));
    expect(has(FIRST)).toBe(true);
    for (const _ of ["running", "restarted"]) {
      await expect(eu.push("app", THIRD)).rejects.toThrow("another node has taken s3://bucket/meridian/eu-1/");
      await eu.stop();
      await eu.start();
      await production.runFor(TAKEOVER_MS);
    }
  });

  test("owns a prefix that was empty at once", async () => {
    const { eu, first } = await startProduction();
    const backup = await backUp(eu, "empty");

    const rehearsal = await Site.start("rehearsal", ["eu-1"], new SimBucket(), { "eu-1": backup });
    await rehearsal.at("eu-1").deleteManifest("app", first);

    expect([await collect(rehearsal.at("eu-1")), alertsOf(rehearsal.at("eu-1"))]).toEqual(["on", []]);
  });

  test("is not confirmed by other restored nodes, or by nodes that have joined it, although the originals are down", async () => {
    const names = ["eu-1", "us-1", "ap-1"];
    const { bucket, production, eu } = await startProduction(names);
    const backups = { "eu-1": await backUp(eu), "us-1": await backUp(production.at("us-1")) };

    // The world of production stands still.
    const rehearsal = await Site.start("rehearsal", names, bucket, backups);
    rehearsal.at("eu-1").node.operations.restored.declareTotalLoss();
    await rehearsal.runFor(3 * TAKEOVER_MS);
    expect(names.map((name) => alertsOf(rehearsal.at(name)))).toEqual(names.map(() => ["prefix-unconfirmed"]));
    expect(rehearsal.writes().filter((write) => !write.startsWith("put sha256"))).toEqual([]);

    await claim(rehearsal.at("eu-1"));
    await rehearsal.runFor(60_000 + TAKEOVER_MS);
    for (const name of names) expect(await collect(rehearsal.at(name)), name).toBe("on");
  });

  test("deletes nothing below the prefix of a member that it has evicted", async () => {
    const { bucket, production, eu } = await startProduction(["eu-1", "eu-2"]);
    const backup = await backUp(eu, "empty");
    await production.at("eu-2").push("app", SECOND);
    bucket.remove(`${PREFIX}meridian-owner`);
    const twin = (await Site.start("rehearsal", ["eu-1"], bucket, { "eu-1": backup })).at("eu-1");

    await twin.run(async ({ changeMember }) => await changeMember.run(production.at("eu-2").name, "evict", SIGNAL));
    const request = { node: "eu-2", actor: "admin", isDryRun: false, deletesUnknown: true };
    const { problems, deleted } = await twin.run(async ({ reclaim }) => await reclaim(request, SIGNAL));

    expect([problems, deleted.count]).toEqual([[expect.stringContaining("the original may still use")], 0]);
  });
});

describe("an owner", () => {
  test("collects at once after a clean restart, and after a crash as soon as its challenge has ended", async () => {
    const { production, eu } = await startProduction();

    await eu.stop();
    await eu.start();
    await production.runFor(100);
    expect(await collect(eu)).toBe("on");

    await eu.crash();
    await eu.start();
    await eu.push("app", SECOND);
    expect(await collect(eu)).toMatch("it is checking that no other node uses");
    await production.runFor(TAKEOVER_MS);
    expect(await collect(eu)).toBe("on");
  });

  test("does not count an outage of the bucket towards its challenge", async () => {
    const { bucket, production, eu } = await startProduction();
    await eu.crash();
    await eu.start();
    await production.runFor(1_000);

    bucket.faults.outage = "down";
    await production.runFor(2 * CHALLENGE_MS);
    bucket.faults.outage = undefined;
    await production.runFor(CHALLENGE_MS / 2);

    expect(await collect(eu)).toMatch("it is checking");
  });

  test("writes nothing while it is idle", async () => {
    const { production } = await startProduction();
    await production.runFor(2 * OWNER_POLL_MS);
    const writes = production.writes().length;

    await production.runFor(5 * SCRUB_START_MS);

    expect(production.writes()).toHaveLength(writes);
  });

  test("does not write its record while layers arrive, and writes it once for a restart", async () => {
    const { production, eu } = await startProduction();
    const records = (): number => production.writes().filter((write) => write === "put meridian-owner").length;

    for (let push = 0; push < 20; push += 1) {
      await eu.push("app", blob(`layer ${push}`, 20_000));
      await production.runFor(OWNER_POLL_MS);
    }
    expect(records()).toBe(1);

    await eu.stop();
    await eu.start();
    await production.runFor(2 * SCRUB_START_MS);
    expect(records()).toBe(2);
  });

  test.for([
    ["a push", async (eu: Member) => await eu.upload("app", SECOND).catch(() => undefined)],
    ["a self-test", async (eu: Member) => eu.node.operations.outcomes.requestSelfTest("store-layer")],
  ] as const)("collects the object of %s that a crash has interrupted, without a command", async ([, store]) => {
    const { bucket, production, eu } = await startProduction();
    const blobs = (): number => bucket.objects(PREFIX).filter(({ kind }) => kind === "blob").length;
    // The object is written, and nothing that follows it gets through.
    bucket.faults.strike = ({ operation }) => {
      if (blobs() > 1) return "refused";
      return operation === "put" ? "unanswered" : undefined;
    };
    await store(eu);
    await production.runFor(1_000);
    await eu.crash();
    expect(blobs()).toBe(2);

    bucket.faults.strike = () => undefined;
    await eu.start();
    await production.runFor(2 * SCRUB_START_MS);

    expect([await collect(eu), blobs(), alertsOf(eu)]).toEqual(["on", 1, []]);
  });

  test("collects an object that the bucket completes only after the restart, without a command", async () => {
    const { bucket, production, eu, has } = await startProduction();
    bucket.faults.strike = ({ operation }) => (operation === "put" ? "refused" : undefined);
    await expect(eu.upload("app", SECOND)).rejects.toThrow("503");
    await eu.crash();
    bucket.faults.strike = () => undefined;
    await eu.start();
    await production.runFor(8_000);

    production.store(SECOND);
    await production.runFor(2 * SCRUB_START_MS);

    expect([await collect(eu), has(SECOND), alertsOf(eu)]).toEqual(["on", false, []]);
  });

  test("collects after an upgrade from 0.7.0, which has crashed during a push", async () => {
    const { production, eu, first, has } = await startProduction();
    await eu.deleteManifest("app", first);
    await eu.crash();
    const key = bytesOf(CLAIM_ROW);
    const row = verifyChecksum(key, (await eu.kv.get(key)) ?? new Uint8Array());
    const { id, holders, renewal } = JSON.parse(Buffer.from(row).toString());
    await eu.kv.commit([{ kind: "put", key, value: addChecksum(key, encodeClaim({ id, holders, renewal })) }]);
    for (const { path } of production.bucket.objects(PREFIX)) {
      if (path.includes("change")) production.bucket.remove(PREFIX + path);
    }
    production.store(SECOND);

    await eu.start();
    await production.runFor(2 * SCRUB_START_MS);

    expect([await collect(eu), has(FIRST), has(SECOND), alertsOf(eu)]).toEqual([
      "on",
      false,
      true,
      ["unknown-objects"],
    ]);
  });

  test("that has lost its prefix still serves the layers of other regions", async () => {
    const { bucket, production, eu } = await startProduction(["eu-1", "us-1"]);
    await claim((await Site.start("staging", ["eu-1"], bucket)).at("eu-1"));
    await production.runFor(2 * OWNER_POLL_MS);
    const writes = production.writes().length;

    await production.at("us-1").push("app", SECOND);
    await eu.pull("app", SECOND);

    expect(refusalOf(eu)).toMatch("another node has taken");
    expect(production.writes().slice(writes)).toEqual([`put ${digestOf(SECOND)}`]);
  });

  test.for([
    ["only its own objects", false, []],
    ["another cluster's object", true, ["unknown-objects"]],
  ] as const)("of a prefix of 0.6.0 with %s claims it, and collects its own garbage", async ([, isShared, alerts]) => {
    const { bucket, production, eu, first, has } = await startProduction();
    await production.downgrade("eu-1");
    if (isShared) production.store(SECOND);

    await eu.start();
    await eu.deleteManifest("app", first);
    await production.runFor(2 * SCRUB_START_MS);

    expect([await collect(eu), has(FIRST), has(SECOND), alertsOf(eu)]).toEqual(["on", false, isShared, alerts]);
    expect(bucket.objects(PREFIX).map(({ path }) => path)).toContain("meridian-owner");
  });

  test("of a prefix of 0.6.0 keeps the objects that 0.6.0 has adopted, and those that appear later", async () => {
    const { production, eu, has } = await startProduction();
    production.store(SECOND);
    // The listing adopts it, as in 0.6.0.
    await eu.run(
      async () => await eu.node.peerService(eu.node.self).checkStore({ after: undefined, isDeep: false }, SIGNAL),
    );
    await production.runFor(100);
    expect(await sizeAt(eu, SECOND)).toBe(SECOND.length);
    await production.downgrade("eu-1");

    await eu.start();
    await production.runFor(TAKEOVER_MS);
    expect([await collect(eu), has(SECOND), alertsOf(eu)]).toEqual(["on", true, ["unknown-objects"]]);

    production.store(THIRD);
    await eu.stop();
    await eu.start();
    await production.runFor(2 * SCRUB_START_MS);
    expect([await collect(eu), has(SECOND), has(THIRD)]).toEqual(["on", true, true]);
  });

  test("reclaims no prefix of a former member that another cluster has claimed", async () => {
    const { bucket, production, eu } = await startProduction(["eu-1", "eu-2"]);
    await production.at("eu-2").crash();
    await eu.run(async ({ changeMember }) => await changeMember.run(production.at("eu-2").name, "evict", SIGNAL));
    const other = (await Site.start("staging", ["eu-2"], bucket)).at("eu-2");
    await claim(other);
    await other.push("app", SECOND);

    const request = { node: "eu-2", actor: "admin", isDryRun: false, deletesUnknown: true };
    const { problems, deleted } = await eu.run(async ({ reclaim }) => await reclaim(request, SIGNAL));

    expect([problems, deleted.count]).toEqual([[expect.stringContaining("now belongs to another cluster")], 0]);
  });
});
