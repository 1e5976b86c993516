/** Three real processes with a wide-area network between them, driven as CI and operators drive them. */

import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../cluster-sim/lab/mesh.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { eventually } from "../support/eventually.ts";
import { applyPolicy, LAZY_POLICY } from "../support/fixtures/lazy-policy.ts";
import { hashedBlobs, taggedDigest, writeOciLayout } from "../support/fixtures/oci-layout.ts";
import { effort } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";

const run = promisify(execFile);

const CYCLES = effort(3, 20);
const LARGE_MIB = effort(32, 256);
const MIB = 1024 * 1024;
/** For a process of its own. In this one it would stall the lab's links until the nodes drop their connections. */
const SIXTEEN_PULLS = `
  import { createHash } from "node:crypto";
  await Promise.all(Array.from({ length: 16 }, async () => {
    const hash = createHash("sha256");
    for await (const chunk of (await fetch(process.argv[1])).body) hash.update(chunk);
    console.log("sha256:" + hash.digest("hex"));
  }));`;

let lab: Lab;
let eu: RegionClient;
let us: RegionClient;
let ap: RegionClient;

beforeAll(async () => {
  lab = await startLab({ latencies: "wan" });
  eu = new RegionClient(lab.node("eu"));
  us = new RegionClient(lab.node("us"));
  ap = new RegionClient(lab.node("ap"));
  await isMeshedWithin(lab.nodes, 30_000);
  await applyPolicy(eu.registry, LAZY_POLICY);
});

// Nodes agree through a third one before their own link is back, but layers need that link.
beforeEach(async () => {
  if (!(await isMeshedWithin(lab.nodes, 30_000))) throw new Error("the regions do not reach each other");
});

afterAll(async () => {
  await lab.stop();
});

/** Waits until all regions report the same hash of their state. */
async function agreed(): Promise<void> {
  await eventually(async () => {
    const hashes = await Promise.all([eu, us, ap].map(async (region) => await region.stateHash()));
    return hashes.every((hash) => hash === hashes[0]);
  });
}

describe("a push in one region", () => {
  test("is visible in the others, and pulled there first from the peer and then from the local disk", async () => {
    const layer = randomBytes(3 * MIB);
    const digest = await eu.pushImage("shop/api", ["1"], [layer]);

    await eventually(async () => (await ap.digestOf("shop/api", "1")) === digest);
    const first = await ap.pullBlob("shop/api", sha256(layer));
    await eventually(async () => (await ap.pullBlob("shop/api", sha256(layer))).source === "local");

    expect(first).toEqual({ source: "peer:eu", isIntact: true });
  });

  test(`of a ${LARGE_MIB} MiB blob crosses the ocean once for sixteen clients`, async () => {
    const layer = randomBytes(LARGE_MIB * MIB);
    const digest = await eu.pushImage("shop/large", ["1"], [layer]);
    await eventually(async () => (await us.digestOf("shop/large", "1")) === digest);
    const before = await us.metric("meridian_wan_bytes_total", { kind: "blob" });
    const url = `http://${us.registry}/v2/shop/large/blobs/${sha256(layer)}`;

    const { stdout } = await run(process.execPath, ["--input-type=module", "--eval", SIXTEEN_PULLS, url]);

    expect(stdout).toBe(
      `${sha256(layer)}
`.repeat(16),
    );
    expect((await us.metric("meridian_wan_bytes_total", { kind: "blob" })) - before).toBe(layer.length);
  });

  test("is pulled in a region whose disk is full, which keeps a copy only once it has room", async () => {
    const layer = randomBytes(12 * MIB);
    const blob = sha256(layer);
    const digest = await eu.pushImage("shop/full", ["1"], [layer]);
    await eventually(async () => (await us.digestOf("shop/full", "1")) === digest);
    await lab.node("us").fill();
    // The node relies on a reading of the free space for a moment.
    await eventually(async () => (await fetch(`http://${us.registry}/healthz/region`)).status === 503);

    const whileFull = [await us.pullBlob("shop/full", blob), await us.pullBlob("shop/full", blob)];
    await lab.node("us").free();
    const withRoom = [await us.pullBlob("shop/full", blob), await us.pullBlob("shop/full", blob)];
    // A node that needed its reserve refuses the pushes of the next test until its next reading.
    await eventually(async () => (await fetch(`http://${us.registry}/healthz/region`)).status === 200);

    expect([...whileFull, ...withRoom]).toEqual(
      ["peer:eu", "peer:eu", "peer:eu", "local"].map((source) => ({ source, isIntact: true })),
    );
  });

  test("that three regions make at once to one tag ends in one winner, with the others listed as conflicts", async () => {
    // A push takes several requests: on a busy machine, one could arrive elsewhere before the next is made.
    await lab.cut("eu", "us");
    await lab.cut("eu", "ap");
    await lab.cut("us", "ap");
    const digests = await Promise.all(
      [eu, us, ap].map(
        async (region, index) => await region.pushImage("shop/race", ["latest"], [Buffer.from(`${index}`)]),
      ),
    );
    await lab.heal();
    await agreed();

    const winners = await Promise.all([eu, us, ap].map(async (region) => await region.digestOf("shop/race", "latest")));
    expect(new Set(winners).size).toBe(1);
    for (const region of [eu, us, ap]) {
      const losers = digests.filter((digest) => digest !== winners[0]);
      expect(new Set(await region.conflictLosers("shop/race", "latest"))).toEqual(new Set(losers));
      expect(new Set(await region.historyOf("shop/race", "latest"))).toEqual(new Set(digests));
    }
  });
});

describe("a partition", () => {
  test(`stops neither side, and ${CYCLES} times in a row all regions converge after its end`, async () => {
    for (let cycle = 0; cycle < CYCLES; cycle += 1) {
      await lab.cut("eu", "us");
      await lab.cut("eu", "ap");
      const inside = await eu.pushImage("shop/cut", ["latest", `in-${cycle}`], [Buffer.from(`inside ${cycle}`)]);
      const outside = await us.pushImage("shop/cut", ["latest", `out-${cycle}`], [Buffer.from(`outside ${cycle}`)]);
      await lab.heal();

      await agreed();
      for (const region of [eu, us, ap]) {
        expect(await region.digestOf("shop/cut", `in-${cycle}`)).toBe(inside);
        expect(await region.digestOf("shop/cut", `out-${cycle}`)).toBe(outside);
        expect(await region.conflictLosers("shop/cut", "latest")).toHaveLength(1);
      }
    }
  });

  test("makes blobs that only the other side holds unavailable, names their holders, and ends that when it heals", async () => {
    const layer = randomBytes(MIB);
    const digest = await eu.pushImage("shop/far", ["1"], [layer]);
    await eventually(async () => (await ap.digestOf("shop/far", "1")) === digest);
    await lab.cut("eu", "us");
    await lab.cut("eu", "ap");

    await eventually(async () => (await ap.refusalOfBlob("shop/far", sha256(layer)))?.status === 503);
    const refusal = await ap.refusalOfBlob("shop/far", sha256(layer));
    await lab.heal();

    expect(refusal?.retryAfter).toMatch(/^[1-9]/);
    expect(refusal?.body).toContain("eu");
    await eventually(async () => (await ap.refusalOfBlob("shop/far", sha256(layer))) === undefined);
    expect((await ap.pullBlob("shop/far", sha256(layer))).isIntact).toBe(true);
  });
});

describe("SIGKILL", () => {
  test("in the middle of a push loses nothing that was acknowledged", async () => {
    const acknowledged: { readonly tag: string; readonly digest: string; readonly layer: Buffer }[] = [];
    const killing = new AbortController();
    const pushing = (async () => {
      for (let count = 0; !killing.signal.aborted; count += 1) {
        const layer = randomBytes(256 * 1024);
        const digest = await eu.pushImage("shop/kill", [`${count}`], [layer]).catch(() => undefined);
        if (digest === undefined) return;
        acknowledged.push({ tag: `${count}`, digest, layer });
      }
    })();
    await eventually(async () => await Promise.resolve(acknowledged.length >= 10));

    await lab.node("eu").kill();
    killing.abort();
    await pushing;
    await lab.node("eu").restart();

    await agreed();
    for (const { tag, digest, layer } of acknowledged) {
      expect(await eu.digestOf("shop/kill", tag)).toBe(digest);
      expect(await ap.digestOf("shop/kill", tag)).toBe(digest);
      expect((await eu.pullBlob("shop/kill", sha256(layer))).isIntact).toBe(true);
    }
  });

  test("in the middle of a fetch leaves no partial blob, and the next pull succeeds", async () => {
    const layer = randomBytes(64 * MIB);
    // Hashed once: at every poll it would stall the lab's links, which run in this process.
    const blob = sha256(layer);
    const digest = await eu.pushImage("shop/half", ["1"], [layer]);
    await eventually(async () => (await ap.digestOf("shop/half", "1")) === digest);

    const broken = ap.pullBlob("shop/half", blob).catch(() => undefined);
    await eventually(async () => (await ap.metric("meridian_blob_fetches_in_progress", {})) > 0);
    await lab.node("ap").kill();
    await broken;
    await lab.node("ap").restart();

    await eventually(async () => (await ap.digestOf("shop/half", "1")) === digest);
    await eventually(async () => (await ap.refusalOfBlob("shop/half", blob)) === undefined);
    expect((await ap.pullBlob("shop/half", blob)).isIntact).toBe(true);
  });
});

describe("skopeo", needs("skopeo"), () => {
  test("copies a real image of over 100 MB into eu and out of ap, byte for byte", async () => {
    const folder = await mkdtemp(join(tmpdir(), "meridian-e2e-"));
    try {
      const image = await writeOciLayout(join(folder, "in"));
      expect(image.bytes).toBeGreaterThan(100_000_000);
      const copy = async (source: string, target: string): Promise<void> => {
        const words = [
          "copy",
          "--insecure-policy",
          "--preserve-digests",
          "--src-tls-verify=false",
          "--dest-tls-verify=false",
          source,
          target,
        ];
        await run("skopeo", words);
      };

      await copy(`oci:${image.directory}:1`, `docker://${eu.registry}/real/image:1`);
      await eventually(async () => (await ap.digestOf("real/image", "1")) === image.manifestDigest);
      await copy(`docker://${ap.registry}/real/image:1`, `oci:${join(folder, "out")}:1`);

      expect(await taggedDigest(join(folder, "out"))).toBe(image.manifestDigest);
      expect(await hashedBlobs(join(folder, "out"))).toEqual(await hashedBlobs(image.directory));
    } finally {
      await rm(folder, { recursive: true });
    }
  });
});
