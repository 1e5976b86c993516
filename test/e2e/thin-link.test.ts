/** On a thin link with a deep queue, a node's own background copy delays its other messages by seconds. */
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { startContainerd } from "../support/clients/container-runtimes.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";
import { noise } from "../support/fixtures/oci-fixtures.ts";
import { tarOf } from "../support/fixtures/tar-archive.ts";
import { needs } from "../support/runner/requirements.ts";
import { startLinkedNodes } from "../support/wan/linked-nodes.ts";
import { openPacketLink } from "../support/wan/packet-link.ts";
import { settledBytes } from "../support/wan/wan-link.ts";

const MIB = 1024 * 1024;
const SHAPE = { roundTripMs: 150, bytesPerSecond: 250_000, lossPercent: 0, queueMs: 3_000 };
const POLICY = JSON.stringify({
  replication: [
    { match: "eager", regions: { "*": "eager" } },
    { match: "**", minRegions: 1 },
  ],
});
const PULLS = 8;
const PULLED_BYTES = MIB / 8;
const COPIED_BYTES = 12 * MIB;
/** The headers of IP and TCP alone make it 1.036. */
const BYTES_PER_BYTE_MAX = 1.15;
const PULL = ["images", "pull", "--snapshotter=native", "--plain-http", "--platform=linux/amd64"];
/** The link needs a minute for the layers. */
const POLL = { interval: 500, timeout: 180_000 };

test(
  "at 2 Mbit/s with a queue of 3 s, containerd pulls beside an eager copy, and each layer crosses once",
  needs("linux", "root", "packetlink", "containerd"),
  async ({ annotate }) => {
    await using folder = await mkdtempDisposable(join(tmpdir(), "meridian-"));
    await using link = await openPacketLink(SHAPE, folder.path);
    await using cluster = await startLinkedNodes(link, folder.path, [
      { name: "eu-1", region: "eu", site: link.source },
      { name: "ap-1", region: "ap", site: link.target },
    ]);
    await using containerd = await startContainerd(folder.path);
    const [holder, near] = [new RegionClient(cluster.node("eu")), new RegionClient(cluster.node("ap"))];
    await applyPolicy(holder.registry, POLICY);
    const tags = Array.from({ length: PULLS }, (_, index) => `v${index}`);
    for (const tag of tags) {
      const digest = await holder.pushImage("lazy", [tag], [tarOf([{ name: tag, bytes: noise(PULLED_BYTES, tag) }])]);
      await expect.poll(async () => await near.digestOf("lazy", tag)).toBe(digest);
    }
    const copied = noise(COPIED_BYTES, "eager");
    const layerBytes = COPIED_BYTES + PULLS * PULLED_BYTES;
    const before = await settledBytes(link);

    await holder.pushImage("eager", ["v1"], [copied]);
    const pulls: Promise<string>[] = [];
    for (const [index, tag] of tags.entries()) {
      // Bytes start the pulls, so each begins during the copy on any machine.
      await expect.poll(link.carriedBytes, POLL).toBeGreaterThan(before + (index + 2) * MIB);
      pulls.push(containerd.ctr(...PULL, `${near.registry}/lazy:${tag}`).then(() => "pulled", String));
    }
    const outcomes = await Promise.all(pulls);
    await expect.poll(link.carriedBytes, POLL).toBeGreaterThan(before + COPIED_BYTES);
    await expect.poll(async () => await sourceOf(near, sha256(copied)), POLL).toBe("local");
    const bytesPerByte = ((await settledBytes(link)) - before) / layerBytes;

    await annotate(`${bytesPerByte.toFixed(3)} bytes crossed for each byte of a layer`);
    expect.soft(outcomes).toEqual(tags.map(() => "pulled"));
    expect.soft(bytesPerByte).toBeLessThanOrEqual(BYTES_PER_BYTE_MAX);
    expect(await near.pullBlob("eager", sha256(copied))).toEqual({ source: "local", isIntact: true });
  },
);

/** A `GET` would turn the background copy into a pull. */
async function sourceOf({ registry }: RegionClient, digest: string): Promise<string | null> {
  const { headers } = await fetch(`http://${registry}/v2/eager/blobs/${digest}`, { method: "HEAD" });
  return headers.get("meridian-source");
}
