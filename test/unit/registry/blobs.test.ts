import { Readable } from "node:stream";
import { describe, expect, test } from "vitest";
import { BLOB_INLINE_BYTES_MAX } from "../../../shared/limits.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_INDEX } from "../../../shared/oci/media-types.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { imageOf, indexOf, inRegions, inTwoRegions, REPO } from "./regions.ts";

const UNKNOWN = { status: 404, codes: ["BLOB_UNKNOWN"], detail: { digest: expect.any(String) } };
const ABSENT = digestOf(Buffer.from("absent"));
const NEVER = new AbortController().signal;
/** A blob that is too large for a row of the metadata. */
const FILE = "x".repeat(BLOB_INLINE_BYTES_MAX + 1);
/** What is written in one region is known in every other within this time. */
const KNOWN_MS_MAX = 1_000;

describe("a blob that was just uploaded in another region", () => {
  test("is available to requests here: to HEAD without its bytes, to GET with them", async () => {
    await inTwoRegions(async ({ eu, us }) => {
      const digest = await eu.pushBlob("hello");

      expect(await us.headBlob(digest)).toEqual({ size: 5, source: "peer:eu" });
      expect(await us.pullBlob(digest)).toEqual({ text: "hello", source: "peer:eu" });
      expect(await us.headBlob(digest)).toEqual({ size: 5, source: "local" });
      expect(await us.pullBlob(digest)).toMatchObject({ text: "hello" });
    });
  });

  test("belongs to the repository that received it, and to no other", async () => {
    await inTwoRegions(async ({ eu, us }) => {
      const digest = await eu.pushBlob("hello");
      await us.pullBlob(digest);

      for (const region of [eu, us]) {
        expect(await region.headBlob(digest, "other/app")).toEqual(UNKNOWN);
        expect(await region.pullBlob(digest, "other/app")).toEqual(UNKNOWN);
      }
    });
  });

  test("can be mounted here, and named by a manifest", async () => {
    await inTwoRegions(async ({ eu, us }) => {
      const digest = await eu.pushBlob("hello");

      expect(await us.mount(digest, REPO, "other/app")).toBe(true);
      expect(await us.pullBlob(digest, "other/app")).toMatchObject({ text: "hello" });
      expect(await us.mount(digest, "nobody/made", "third/app")).toBe(false);
      expect(await us.pushImage("v1", [digest])).toMatch(/^sha256:/);
    });
  });
});

describe("a delete of a blob that was just uploaded", () => {
  test("takes effect in every region, not only near the one that has it", async () => {
    await inRegions(["eu", "us", "ap", "sa"], async (regions) => {
      for (const holder of regions) {
        for (const asked of regions.filter((region) => region !== holder)) {
          const digest = await holder.pushBlob(`from ${holder.node.self.region}, deleted in ${asked.node.self.region}`);
          await asked.deleteBlob(digest);

          expect(await asked.pullBlob(digest)).toEqual(UNKNOWN);
        }
      }
    });
  });
});

describe("a mount of a blob whose bytes are in another region", () => {
  test("is visible in every region, so that the push can continue in any of them", async () => {
    await inRegions(["eu", "us", "ap"], async ([eu, us, ap], { world }) => {
      const digest = (await eu?.pushBlob("hello")) ?? ABSENT;

      expect(await us?.mount(digest, REPO, "other/app")).toBe(true);
      await world.runFor(KNOWN_MS_MAX);

      for (const region of [eu, us, ap]) expect(await region?.headBlob(digest, "other/app")).toMatchObject({ size: 5 });
    });
  });
});

describe("a non-distributable layer", () => {
  const image = (layer: Digest): Buffer => {
    const text = imageOf([layer]).toString();
    return Buffer.from(text.replace("image.layer.v1", "image.layer.nondistributable.v1"));
  };

  test("is part of the image in every region if it was pushed anyway", async () => {
    await inTwoRegions(async ({ eu, us, settle }) => {
      const layer = await eu.pushBlob("layer");
      await eu.pushBlob("{}");
      await eu.push("v1", image(layer));
      await settle();

      const { regions } = await us.replicationOf("v1");
      expect(regions.map(({ region, partsMissing }) => [region, partsMissing])).toEqual([
        ["us", 2],
        ["eu", 0],
      ]);
      expect(await us.pullBlob(layer)).toEqual({ text: "layer", source: "peer:eu" });
    });
  });

  test("stays part of it if it had been deleted on the other side of a partition", async () => {
    await inTwoRegions(async ({ eu, us, cut, heal, settle }) => {
      for (const region of [eu, us]) for (const text of ["layer", "{}"]) await region.pushBlob(text);
      const layer = digestOf(Buffer.from("layer"));
      await eu.push("v1", image(layer));
      await settle();
      cut();
      await eu.deleteBlob(layer);
      await settle();
      await us.push("v1", image(layer));
      heal();
      await settle();

      expect(await eu.pullBlob(layer)).toMatchObject({ text: "layer" });
      expect(await us.pullBlob(layer)).toMatchObject({ text: "layer" });
    });
  });

  test("need not exist, and gives no access to a blob of another repository", async () => {
    await inTwoRegions(async ({ eu, us, settle }) => {
      const layer = await eu.pushBlob("layer", "other/app");
      await eu.pushBlob("{}");
      expect(await eu.push("v1", image(layer))).toBe(digestOf(image(layer)));
      await settle();

      expect([await eu.pullBlob(layer), await us.pullBlob(layer)]).toEqual([UNKNOWN, UNKNOWN]);
    });
  });
});

describe("a blob that was deleted on one side of a partition", () => {
  test("is restored when the other side has pushed it later, with an image that names it", async () => {
    await inTwoRegions(async ({ eu, us, cut, heal, settle }) => {
      const layer = await eu.pushBlob("layer");
      await eu.pushImage("v1", [layer]);
      await us.pullBlob(layer);
      await settle();
      cut();
      await eu.deleteBlob(layer);
      await settle();
      await us.pushBlob("layer");
      await us.pushBlob("{}");
      await us.push("v2", imageOf([layer], undefined, "later"));
      heal();
      await settle();

      expect([await eu.pullBlob(layer), await us.pullBlob(layer)]).toMatchObject([
        { text: "layer" },
        { text: "layer" },
      ]);

      await eu.deleteBlob(layer);
      await settle();
      expect([await eu.pullBlob(layer), await us.pullBlob(layer)]).toEqual([UNKNOWN, UNKNOWN]);
      expect((await us.replicationOf("v2")).regions.map(({ partsMissing }) => partsMissing)).toEqual([1, 1]);
    });
  });

  test("stays deleted when an index names its image again", async () => {
    await inTwoRegions(async ({ eu, settle }) => {
      const layer = await eu.pushBlob("layer");
      const child = await eu.pushImage("v1", [layer]);
      await eu.deleteBlob(layer);
      for (let times = 0; times < 3; times += 1) await settle();

      await eu.push("multi", indexOf([child]));

      expect(await eu.pullBlob(layer)).toEqual(UNKNOWN);
    });
  });

  test("stays deleted when an index names a build cache that has it as an entry", async () => {
    await inTwoRegions(async ({ eu, settle }) => {
      const layer = await eu.pushBlob("layer");
      const manifests = [{ mediaType: "application/vnd.oci.image.layer.v1.tar", digest: layer, size: 5 }];
      const cache = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests }));
      await eu.push("cache", cache);
      await eu.deleteBlob(layer);
      for (let times = 0; times < 3; times += 1) await settle();

      await eu.push("multi", indexOf([digestOf(cache)]));

      expect(await eu.pullBlob(layer)).toEqual(UNKNOWN);
    });
  });

  test("stays deleted for images that were pushed before", async () => {
    await inTwoRegions(async ({ eu, us, cut, heal, settle }) => {
      const layer = await eu.pushBlob("layer");
      await eu.pushImage("v1", [layer]);
      await settle();
      cut();
      await us.pushImage("other", []);
      await settle();
      await eu.deleteBlob(layer);
      heal();
      await settle();

      expect([await eu.pullBlob(layer), await us.pullBlob(layer)]).toEqual([UNKNOWN, UNKNOWN]);
    });
  });
});

describe("a blob whose holders are on the other side of a partition", () => {
  test("is 503 to a pull, with its holders, and 404 to a HEAD, so that a push sends it again", async () => {
    await inTwoRegions(async ({ eu, us, cut, settle }) => {
      const layer = await eu.pushBlob("layer");
      await eu.pushImage("v1", [layer]);
      await settle();
      cut();
      await settle();

      expect(await us.pullBlob(layer)).toEqual({
        status: 503,
        codes: ["UNAVAILABLE"],
        detail: { digest: layer, holders: [{ node: "eu-1", region: "eu", reachable: false }] },
      });
      expect(await us.headBlob(layer)).toEqual({ ...UNKNOWN, detail: { digest: layer, known: true } });
      await us.pushBlob("layer");
      expect(await us.pushImage("v2", [layer])).toMatch(/^sha256:/);
      expect(await us.pullBlob(layer)).toEqual({ text: "layer", source: "local" });
    });
  });

  test("is not mounted, so that the client uploads it", async () => {
    await inTwoRegions(async ({ eu, us, cut, settle }) => {
      const layer = await eu.pushBlob("layer");
      await eu.pushImage("v1", [layer]);
      await settle();
      cut();
      await settle();

      expect(await us.mount(layer, REPO, "other/app")).toBe(false);
    });
  });
});

describe("a mount without a source", () => {
  test("finds blobs of the repository itself, and of others", async () => {
    await inTwoRegions(async ({ eu }) => {
      const digest = await eu.pushBlob("hello");

      expect(await eu.mount(digest, undefined, REPO)).toBe(true);
      expect(await eu.mount(digest, undefined, "other/app")).toBe(true);
    });
  });
});

describe("the only copy of a blob, while its disk can't read it", () => {
  test("is promised to no client, and is known again when the error has passed", async () => {
    await inTwoRegions(async ({ eu, us, settle }) => {
      const layer = await eu.pushBlob(FILE);
      await eu.pushImage("v1", [layer]);
      await settle();
      eu.storageFaults.isUnreadable = true;
      await eu.pullBlob(layer);

      expect(await us.headBlob(layer)).toMatchObject({ status: 404 });
      expect(await eu.mount(layer, REPO, "other/app")).toBe(false);
      expect((await us.replicationOf("v1")).regions).toMatchObject([{ level: "known" }, { level: "known" }]);
      eu.storageFaults.isUnreadable = false;
      await settle();
      expect(await us.headBlob(layer)).toEqual({ size: FILE.length, source: "peer:eu" });
    });
  });
});

describe("an image whose layers are elsewhere", () => {
  test("is pullable at a node that is full", async () => {
    await inTwoRegions(async ({ eu, us, settle }) => {
      const layer = await eu.pushBlob(FILE);
      await eu.pushImage("v1", [layer], FILE.length);
      await settle();
      us.storageFaults.isFull = true;
      await settle();

      expect(await us.pullBlob(layer)).toMatchObject({ source: "peer:eu" });
      expect((await eu.replicationOf("v1")).regions.at(-1)).toMatchObject({ level: "pullable" });
    });
  });

  test("is not pullable at a node that is fenced", async () => {
    await inTwoRegions(async ({ eu, us, settle }) => {
      const layer = await eu.pushBlob(FILE);
      await eu.pushImage("v1", [layer], FILE.length);
      await settle();
      us.node.writes.fence(new Error("the disk is gone"));
      await settle();

      expect(await us.pullBlob(layer)).toMatchObject({ status: 503 });
      expect((await eu.replicationOf("v1")).regions.at(-1)).toMatchObject({
        level: "known",
        why: "2 of 3 parts are missing, and us-1 fetches none: it is fenced, or its disk is full",
      });
    });
  });
});

describe("a node that has left", () => {
  test("takes no upload and no mount, because it would take them along", async () => {
    await inRegions(["eu", "us"], async ([eu], { world }) => {
      if (eu === undefined) throw new Error("eu was not started");
      const { uploads, changeMember } = eu.node.operations;
      const digest = await eu.pushBlob("hello");
      const { id } = await world.run(uploads.start(REPO, "test"));

      await world.run(changeMember.run(eu.node.self.node, "leave", NEVER));

      const last = { repo: REPO, id, digest: digestOf(Buffer.alloc(0)), range: undefined, actor: "test" };
      const finishing = uploads.finish({ ...last, body: Readable.from([]), signal: NEVER });
      await expect(world.run(finishing)).rejects.toThrow("it has left the cluster");
      await expect(world.run(uploads.start(REPO, "test"))).rejects.toThrow("it has left the cluster");
      expect(await eu.mount(digest, REPO, "other/app")).toBe(false);
    });
  });
});

describe("an upload session", () => {
  test("is found by its name on the node that holds it, from any other that can reach it", async () => {
    await inTwoRegions(async ({ eu, us, cut, settle }) => {
      const { id } = await started(eu.node.operations.uploads.start(parseRepositoryName("a"), "test"), settle);

      expect([eu, us].map(({ node }) => node.operations.locateUpload.isHere(id))).toEqual([true, false]);
      expect(us.node.operations.locateUpload.ownerOf(id)).toEqual({
        node: "eu-1",
        region: "eu",
        registry: "http://eu-1.test:5000",
        peer: eu.node.self.advertise.peer,
      });
      cut();
      await settle();
      expect(() => us.node.operations.locateUpload.ownerOf(id)).toThrow(
        expect.objectContaining({ code: "UNAVAILABLE" }),
      );
      for (const unknown of ["", "x", `${"0".repeat(32)}.ap-1`, `${"0".repeat(31)}.eu-1`]) {
        expect(() => us.node.operations.locateUpload.ownerOf(unknown)).toThrow(
          expect.objectContaining({ code: "BLOB_UPLOAD_UNKNOWN" }),
        );
      }
    });
  });
});

async function started<T>(promise: Promise<T>, settle: () => Promise<void>): Promise<T> {
  await settle();
  return await promise;
}
