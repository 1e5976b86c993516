/** Redirects, damage and lost nodes in a shared bucket. `shared-bucket.test.ts` has the plain case. */
import { beforeAll, describe, expect, test } from "vitest";
import { relativeBlobPath } from "../../../nodes/platform/blobs/blob-directories.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { type } from "../../support/clients/cli-session.ts";
import { needs } from "../../support/runner/requirements.ts";
import { BUCKET_SERVERS, type BucketServer } from "../../support/servers/bucket-server.ts";
import { DIGEST, LAYER, startSharingNodes } from "./sharing-nodes.ts";

const POLL = { timeout: 60_000 };

for (const { provider, need, start } of BUCKET_SERVERS) {
  describe(`a node that shares its bucket in ${provider}`, needs(need), () => sharingTests(start));
}

function sharingTests(start: () => Promise<BucketServer>): void {
  let server: BucketServer;
  beforeAll(async () => {
    server = await start();
    return async () => await server[Symbol.asyncDispose]();
  });

  test("redirects to a neighbour's object", async () => {
    await using nodes = await startSharingNodes(server, true);
    const { keyAt, pull } = nodes;

    const response = await pull();

    expect([response.url, digestOf(await response.bytes())]).toEqual([expect.stringContaining(keyAt("eu-1")), DIGEST]);
  });

  test("completes no pull of a neighbour's corrupt object", async () => {
    await using nodes = await startSharingNodes(server);
    const { keyAt, pull } = nodes;
    await server.plant(keyAt("eu-1"), LAYER.toReversed());

    await expect(pull().then(async (response) => await response.bytes())).rejects.toThrow("terminated");
  });

  test("tells what an evicted neighbour has left, and reclaims it; unknown objects only with --yes", async () => {
    await using nodes = await startSharingNodes(server);
    const { owner, other, keyAt, layerKeys, pull } = nodes;
    const meridian = async (line: string) => await type([...line.split(" "), "--server", other.registry]);
    const stray = keyAt("eu-1").replace(/blobs\/.*/, relativeBlobPath(digestOf(Buffer.from("stray"))));
    await server.plant(stray, Buffer.from("stray"));
    expect((await meridian("gc reclaim eu-1")).exitCode).toBe(5);
    await owner.stop();

    expect((await meridian("members evict eu-1")).err).toContain("meridian gc reclaim eu-1");
    await expect.poll(async () => (await meridian("usage")).out, POLL).toContain("the former member eu-1 has left 2");
    expect(await meridian("gc reclaim eu-1")).toMatchObject({
      exitCode: 6,
      err: expect.stringContaining("never replicated"),
    });
    expect(await meridian("gc reclaim eu-1 --yes")).toMatchObject({
      exitCode: 0,
      out: expect.stringMatching(/deleted +1 /),
    });

    expect([await layerKeys(), digestOf(await (await pull()).bytes())]).toEqual([[keyAt("eu-2")], DIGEST]);
    const left = await server.keys(stray.replace(/blobs\/.*/, ""));
    expect(left.filter((key) => !key.includes("meridian-nonce-change-"))).toEqual([
      expect.stringContaining("meridian-nonce-"),
      expect.stringContaining("meridian-owner"),
      expect.stringContaining("meridian-store"),
    ]);
  });

  test("serves the layer of a stopped neighbour, and then has the server copy it", async () => {
    await using nodes = await startSharingNodes(server);
    const { owner, other, keyAt, layerKeys, pull } = nodes;

    await owner.stop();

    expect(digestOf(await (await pull()).bytes())).toBe(DIGEST);
    await expect.poll(layerKeys, POLL).toEqual([keyAt("eu-1"), keyAt("eu-2")]);
    await expect.poll(other.metrics, POLL).toMatch(/^meridian_s3_requests_total\{operation="copy",result="ok".*\} 1$/m);
  });
}
