/** What deleted images leave behind, who reads it, and how it expires. */
import { describe, expect, test } from "vitest";
import { Images } from "../../../nodes/storage/images/images.ts";
import { Overlay, StoredView } from "../../../nodes/storage/rows/view.ts";
import * as keys from "../../../nodes/storage/schema/keys.ts";
import { encodeNumber } from "../../../nodes/storage/schema/rows.ts";
import { parseNodeConfig } from "../../../shared/config/config.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, addAlice, change } from "../accounts/secure-cluster.ts";
import { named, Repository } from "../policy/repository.ts";

const repo = parseRepositoryName("ci/app");
const match = "ci/**";
const gc = { grace: "1s", trash: "0s", interval: "2s" };
const history = { deletedTags: "20s" };
const EXPIRED_MS = 30_000;
const YEAR_MS = 365 * 24 * 60 * 60 * 1000;
const PREVIEWS = { retention: [{ match, tags: "pr-*", untagged: "0s" }] };
const [WHOLE, REMOVAL] = [["ada, current", "ada, replaced"], ["ada, current"]];
const [app, other] = [named("app"), named("other")];

async function start(config = {}, names = ["eu-1"]) {
  const cluster = await SimCluster.start(names, { config });
  const member = cluster.at("eu-1");
  const pass = async (ms: number): Promise<void> => await cluster.world.runFor(ms);
  return { cluster, member, pass, eu: new Repository(member) };
}

async function churn(client: Repository, images: number, prefix = "build"): Promise<void> {
  for (let number = 0; number < images; number += 1) {
    const image = named(`${prefix} ${number}`);
    await client.push(image, `${prefix}-${number}`);
    await client.remove(image.digest);
  }
}

async function tagBriefly(client: Repository, tag: string, image = app): Promise<void> {
  await client.push(image, tag);
  await client.remove(tag);
}

async function restartWith(member: Member, edit: (rows: Overlay) => void): Promise<void> {
  await member.stop();
  const rows = new Overlay(new StoredView(member.kv));
  edit(rows);
  await member.kv.commit(rows.checksummedWrites());
  await member.start();
}

async function swept({ rowsRead }: Member): Promise<readonly string[]> {
  const pages = await Array.fromAsync(new Images(new StoredView(rowsRead.kv)).all());
  return pages.flat().map(({ digest }) => digest);
}

/** Returns the letter of each row whose key has the text. */
async function rowsNaming({ kv }: Member, text: string): Promise<string> {
  const all = (await Array.fromAsync(kv.entries(keys.ALL))).flat().map(({ key }) => keys.keyOf(key));
  return all.flatMap((key) => (key.includes(text) ? key.charAt(0) : [])).join("");
}

async function verified(member: Member): Promise<unknown> {
  return await member.run(async ({ verifyState }) => await verifyState.run(5_000, SIGNAL));
}

describe("tombstones", () => {
  test.each(["kept", "rebuilt"])(
    "cost lists, search, sweeps and retention nothing once the index is %s",
    async (how) => {
      const { cluster, member, pass, eu } = await start();
      await cluster.apply({ retention: [{ match, keepLast: 9, untagged: "1h" }] });
      await eu.push(other, "v1");
      await tagBriefly(eu, "pr-1");
      const readers = [
        async () => await eu.tags(),
        async () => await member.run(async ({ search }) => await search.tags(repo, "v", { limit: 9 })),
        async () => await swept(member),
        async () => await eu.runRetention(),
      ];
      const costs = async (): Promise<readonly unknown[]> => {
        if (how === "rebuilt") await restartWith(member, (rows) => rows.delete(keys.FEED_BOOT));
        await pass(10_000);
        await eu.runRetention();
        return await Array.fromAsync(readers, async (read) => {
          member.rowsRead.take();
          await read();
          return member.rowsRead.take().byLetter;
        });
      };
      await churn(eu, 3, "few");
      const few = await costs();

      await churn(eu, 130);

      expect(await costs()).toEqual(few);
      expect(few).not.toContainEqual({});
    },
  );

  test.each([
    ["an older release", keys.FEED_BOOT],
    ["a restore or salvage", keys.SUSPECTED_LOSS],
  ])("are read again after %s, until the index is rebuilt", async (_, mark) => {
    const { member, pass, eu } = await start();
    await eu.push(app, "v1");
    await restartWith(member, (rows) => {
      rows.put(mark, encodeNumber(0));
      rows.delete(keys.NON_DELETED_TAGS.row(repo, parseTag("v1")));
      rows.delete(keys.NON_DELETED_MANIFESTS.row(repo, parseDigest(app.digest)));
      rows.put(keys.NON_DELETED_TAGS.row(repo, parseTag("stale")), new Uint8Array());
    });

    expect([await swept(member), await eu.tags()]).toEqual([[app.digest], ["v1"]]);
    await pass(1_000);
    expect([await swept(member), await eu.tags()]).toEqual([[app.digest], ["v1"]]);
    expect(await rowsNaming(member, "\0v1\0")).toBe("+Tt");
  });

  test("a missing row of the index makes retention delete nothing", async () => {
    const { cluster, member, pass, eu } = await start();
    for (const image of [app, other]) await eu.push(image, "stable");
    await tagBriefly(eu, "pr-1");
    await restartWith(member, (rows) => rows.delete(keys.NON_DELETED_TAGS.row(repo, parseTag("stable"))));
    await pass(1_000);

    await cluster.apply(PREVIEWS);
    await eu.runRetention();

    expect(await eu.has(app)).toBe(true);
  });

  test.each(["as it is", "pushed again", "with many tags", "indexed anew"])(
    "retention knows the removed tags of an image %s",
    async (how) => {
      const { cluster, member, pass, eu } = await start();
      for (let number = 0; number < (how === "with many tags" ? 20 : 1); number += 1) {
        await tagBriefly(eu, `pr-${number}`);
      }
      await tagBriefly(eu, "stable");
      if (how === "pushed again") await eu.remove(app.digest);
      for (const image of [app, other]) await eu.push(image, "pr-last");
      await eu.remove("pr-last");
      if (how === "indexed anew") await restartWith(member, (rows) => rows.delete(keys.FEED_BOOT));
      await pass(1_000);

      await cluster.apply(PREVIEWS);
      await eu.runRetention();

      expect(await eu.present({ app, other })).toEqual(["app"]);
    },
  );

  test("and by default the history are all that a collected image leaves under its names", async () => {
    const { member, pass, eu } = await start({ gc });
    await churn(eu, 1);

    await pass(EXPIRED_MS);

    expect([await rowsNaming(member, named("build 0").digest), await rowsNaming(member, "build-0")]).toEqual([
      "m",
      "cct",
    ]);
  });
});

test("background retention learns of a push although the disk is full right after it", async () => {
  const { cluster, member, pass, eu } = await start();
  await cluster.apply({ retention: [{ match, keepLast: 1 }] });
  await eu.push(app, "v1");
  await pass(310_000);
  await member.upload("other", Buffer.from("makes the feed pause for a batch"));
  await pass(50);
  await eu.push(other, "v2");
  member.storageFaults.takenBytes = member.disk.reserve.freeBytes();
  member.kv.needSpace(() => member.disk.reserve.freeBytes() > 0);

  await pass(310_000);

  expect(await eu.tags()).toEqual(["v2"]);
});

describe("the history of a deleted tag", () => {
  test("shrinks to the removal at its age, on that node alone, and begins again with a push", async () => {
    const { cluster, member, pass, eu } = await start({ gc }, ["eu-1", "us-1"]);
    await member.stop();
    await member.start({ config: { gc, history } });
    await pass(EXPIRED_MS);
    await churn(eu, 40);
    for (const image of [app, other]) await eu.push(image, "latest");

    await pass(15_000);
    expect(await eu.history("build-9")).toEqual(WHOLE);
    await pass(15_000);
    expect([await eu.history("build-9"), await eu.history("latest")]).toEqual([REMOVAL, WHOLE]);
    expect(await rowsNaming(member, "build-")).not.toContain("c");
    expect(await new Repository(cluster.at("us-1")).history("build-9")).toEqual(WHOLE);
    expect(await verified(member)).toMatchObject([{ node: "us-1", verdict: "equal" }]);
    await eu.push(app, "build-9");
    expect(await eu.history("build-9")).toEqual(WHOLE);
  });

  test("stays while undelete can bring its image back", async () => {
    const { pass, eu } = await start({ history });
    await churn(eu, 1);
    await tagBriefly(eu, "untagged");

    await pass(EXPIRED_MS);

    expect([await eu.history("build-0"), await eu.history("untagged")]).toEqual([WHOLE, WHOLE]);
  });

  test("still gives its image the longest rule after it has expired", async () => {
    const { cluster, pass, eu } = await start({ history });
    await eu.push(app, "pr-1");
    await tagBriefly(eu, "stable");
    await pass(EXPIRED_MS);
    await eu.remove("pr-1");

    await cluster.apply(PREVIEWS);
    await eu.runRetention();

    expect([await eu.history("stable"), await eu.has(app)]).toEqual([REMOVAL, true]);
  });

  test("stays if it spans a gap, in which the tag may have pointed to any image", async () => {
    const { cluster, member, pass, eu } = await start({ gc, history });
    await eu.push(app, "pr-1");
    await eu.push(other, "stable");
    await restartWith(member, (rows) => rows.put(keys.SUSPECTED_LOSS, encodeNumber(0)));
    await pass(EXPIRED_MS);
    for (const reference of ["pr-1", other.digest]) await eu.remove(reference);
    await pass(EXPIRED_MS);

    await cluster.apply(PREVIEWS);
    await eu.runRetention();

    expect([await eu.history("stable"), await eu.has(app)]).toEqual([WHOLE, true]);
  });

  test("stays while a member is away", async () => {
    const { cluster, member, pass, eu } = await start({ history }, ["eu-1", "us-1"]);
    const heal = cluster.isolate(member);
    await eu.push(app, "v1");
    await tagBriefly(eu, "stable");

    await pass(2 * EXPIRED_MS);
    expect(await eu.history("stable")).toEqual(WHOLE);
    const worker = member.node.operations.workers.status().find(({ name }) => name === "history-expiry");
    expect(worker).toMatchObject({ backlog: 1, failures: 0 });
    heal();
    await pass(2 * EXPIRED_MS);
    expect(await eu.history("stable")).toEqual(REMOVAL);
  });

  test("does not age by a jump of the clock, even across a restart", async () => {
    const { member, pass, eu } = await start({ history });
    await pass(EXPIRED_MS);
    await eu.push(app, "v1");
    await tagBriefly(eu, "stable");

    member.clock.shift(YEAR_MS);
    await eu.push(app, "v2");
    await restartWith(member, () => {});
    await pass(14_000);

    expect(await eu.history("stable")).toEqual(WHOLE);
  });

  test("expires at its age in a registry that was quiet before the age was set", async () => {
    const { member, pass, eu } = await start();
    await eu.push(app, "v1");
    await member.stop();
    member.clock.shift(YEAR_MS);
    await member.start({ config: { history } });
    await tagBriefly(eu, "stable");

    await pass(EXPIRED_MS);

    expect(await eu.history("stable")).toEqual(REMOVAL);
  });

  test("expires within two ages after the clock was put forward, even across restarts", async () => {
    const { member, pass, eu } = await start({ history });
    await pass(11_000);
    member.clock.shift(YEAR_MS);
    await eu.push(app, "v1");
    await tagBriefly(eu, "stable");

    for (let run = 0; run < 4; run += 1) {
      await restartWith(member, () => {});
      await pass(11_000);
    }

    expect(await eu.history("stable")).toEqual(REMOVAL);
  });

  test("is not read again because of a restart", async () => {
    const { member, pass, eu } = await start();
    await churn(eu, 1);
    await pass(200_000);
    await member.upload(repo, Buffer.from("saves the running time"));
    const movesReadAtStart = async (): Promise<number> => {
      await member.stop();
      member.rowsRead.take();
      await member.start({ config: { history: { deletedTags: "200s" } } });
      await pass(11_000);
      return member.rowsRead.take().byLetter["c"] ?? 0;
    };

    expect(await movesReadAtStart()).toBeGreaterThan(0);
    expect(await movesReadAtStart()).toBe(0);
  });
});

test("old entries of the audit log go on every node, but for the first of each founder", async () => {
  const { cluster, member, pass } = await start(AUTH, ["eu-1", "us-1"]);
  const logOf = async (one: Member) => await one.run(async () => await accountsOf(one).auditLog.list({ limit: 999 }));
  await addAlice(member, "hash");
  for (let number = 0; number < 110; number += 1) await change(member, "grant", `app-${number}`);
  const founding = new Map((await logOf(member)).map((entry) => [entry.author.node, entry]));
  await member.run(
    async ({ accounts }) => await accounts.auditLog.record("ci", { action: "image.untag", subject: "app:v1" }),
  );
  await member.stop();
  await member.start({ config: { ...AUTH, history: { auditLog: "20s" } } });

  await pass(15_000);
  await change(member, "revoke", "app-0");
  const [recent] = await logOf(member);
  await pass(15_000);

  for (const one of cluster.members) expect(new Set(await logOf(one))).toEqual(new Set([recent, ...founding.values()]));
  expect(await verified(member)).toMatchObject([{ node: "us-1", verdict: "equal" }]);
});

test.each(["deletedTags", "auditLog"])("an age of 0 for %s is refused, since it might mean for ever", (key) => {
  expect(parseNodeConfig({ history: { [key]: "0s" } })).toMatchObject({
    problems: [{ path: ["history", key], message: "must be at least 10s; leave it out to keep everything" }],
  });
});
