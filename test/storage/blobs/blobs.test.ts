import { describe, expect, test } from "vitest";
import { DiskFullError, DurabilityError } from "../../../shared/disk-errors.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { SMALL_BLOB_BYTES_MAX, UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { StoredNode } from "../../support/simulated/stored-node.ts";

const REPO = parseRepositoryName("shop/api");
const HELLO = Buffer.from("hello, world");
const DIGEST = digestOf(HELLO);

async function store(node: StoredNode, repo?: typeof REPO): Promise<void> {
  const staging = await node.blobs.stage();
  await staging.append(HELLO);
  await node.blobs.commit(staging, DIGEST, repo, "tester");
}

describe("a blob", () => {
  test("exists once it is committed: with its bytes, its size, and its link to the repository it was pushed to", async () => {
    const node = await StoredNode.started();
    expect(await node.blobs.open(DIGEST)).toBeUndefined();
    expect(await node.blobs.size(DIGEST)).toBeUndefined();

    await store(node, REPO);

    expect(await node.content(DIGEST)).toEqual(HELLO);
    expect(await node.blobs.size(DIGEST)).toBe(HELLO.length);
    expect(await node.metadata.reader.linksBlob(REPO, DIGEST)).toBe(true);
    expect(await node.disk.staged()).toEqual([]);
  });

  test("that was fetched for no repository is linked to none", async () => {
    const node = await StoredNode.started();

    await store(node);

    expect(await node.content(DIGEST)).toEqual(HELLO);
    expect(await node.metadata.reader.linksBlob(REPO, DIGEST)).toBe(false);
  });

  test("survives a crash of the process", async () => {
    const node = await StoredNode.started();
    await store(node, REPO);

    node.kill();
    await node.start();

    expect(await node.content(DIGEST)).toEqual(HELLO);
  });

  test("whose file is on the disk but was never recorded does not exist, and can be committed again", async () => {
    const node = await StoredNode.started();
    const staging = await node.disk.stage("a");
    await staging.append(HELLO);
    await staging.commit(DIGEST);

    expect(await node.blobs.open(DIGEST)).toBeUndefined();
    await store(node);

    expect(await node.content(DIGEST)).toEqual(HELLO);
    expect(node.telemetry.logs).toEqual([]);
  });

  test("whose file is missing or has the wrong size is not opened, and is reported", async () => {
    const node = await StoredNode.started();
    await store(node, REPO);

    node.disk.damage(DIGEST, HELLO.subarray(1));
    expect(await node.blobs.open(DIGEST)).toBeUndefined();
    await store(node, REPO);
    await node.disk.remove(DIGEST);
    expect(await node.blobs.open(DIGEST)).toBeUndefined();

    expect(node.telemetry.read("meridian_storage_errors_total", { operation: "open-blob" })).toBe(2);
    expect(node.telemetry.logs).toEqual([
      {
        level: "error",
        event: "a blob on disk is corrupt",
        fields: { digest: DIGEST, size: HELLO.length, found: HELLO.length - 1 },
      },
      { level: "info", event: "a lost blob was recovered", fields: { digest: DIGEST } },
      {
        level: "error",
        event: "a blob on disk is corrupt",
        fields: { digest: DIGEST, size: HELLO.length, found: "nothing" },
      },
    ]);
  });

  test("that has rotted is detected when it is read into memory, and is not served", async () => {
    const node = await StoredNode.started();
    await store(node);
    await node.disk.remove(DIGEST);
    const staging = await node.disk.stage("rot");
    await staging.append(Buffer.from("hello, w0rld"));
    await staging.commit(DIGEST);

    expect(await node.content(DIGEST)).toBeUndefined();
    expect(node.blobs.getCached(DIGEST)).toBeUndefined();
    expect(node.telemetry.read("meridian_storage_errors_total", { operation: "open-blob" })).toBe(1);
  });

  test("is cached in memory after its first read if it is small, and after its second if it is larger", async () => {
    const node = await StoredNode.started();
    const large = Buffer.alloc(SMALL_BLOB_BYTES_MAX + 1, "large");
    const staging = await node.blobs.stage();
    await staging.append(large);
    await node.blobs.commit(staging, digestOf(large));
    await store(node);

    await node.content(DIGEST);
    await node.content(digestOf(large));
    expect([node.blobs.getCached(DIGEST), node.blobs.getCached(digestOf(large))]).toEqual([HELLO, undefined]);
    expect(await node.content(digestOf(large))).toEqual(large);
    expect(node.blobs.getCached(digestOf(large))).toEqual(large);
  });

  test("whose file was truncated is repaired by committing it again", async () => {
    const node = await StoredNode.started();
    await store(node);
    node.disk.damage(DIGEST, HELLO.subarray(1));

    await store(node);

    expect(await node.content(DIGEST)).toEqual(HELLO);
  });

  test("is never stored under the wrong digest, whatever the caller has checked", async () => {
    const node = await StoredNode.started();
    const staging = await node.blobs.stage();
    await staging.append(HELLO.subarray(1));

    await expect(node.blobs.commit(staging, DIGEST, REPO, "tester")).rejects.toThrow(InvariantError);

    expect(await node.blobs.open(DIGEST)).toBeUndefined();
    expect(await node.disk.stat(DIGEST)).toBeUndefined();
  });

  test("that does not fit on the disk is refused with that reason, and the node keeps running", async () => {
    const node = await StoredNode.started({
      fault: (operation) => (operation === "commit" ? new DiskFullError("ENOSPC") : undefined),
    });

    await expect(store(node, REPO)).rejects.toMatchObject({ code: "UNAVAILABLE", status: 503, message: "disk full" });

    expect(node.metadata.fenceReason()).toBeUndefined();
    expect(await node.blobs.size(DIGEST)).toBeUndefined();
  });

  test("that would take the space reserved for the metadata store is refused before its first byte", async () => {
    const node = await StoredNode.started({ capacityBytes: UPLOAD_FREE_BYTES_MIN + 10 });

    await expect(node.blobs.stage(11)).rejects.toMatchObject({
      code: "UNAVAILABLE",
      status: 503,
      message: "disk full: needs at least 11B, has room for 10B",
    });
    await (await node.blobs.stage(10)).discard();

    expect(await node.disk.staged()).toEqual([]);
  });

  test("is refused before its first byte on a fenced node, which could not commit it", async () => {
    const node = await StoredNode.started();
    node.metadata.fence(new DurabilityError("the disk is gone"));

    await expect(node.blobs.stage(10)).rejects.toMatchObject({
      code: "UNAVAILABLE",
      status: 503,
      message: "this node has stopped accepting writes; use another region",
    });
  });

  test("reports how long its commit took", async () => {
    const node = await StoredNode.started({ pauseMs: () => 1 });

    await node.world.run(store(node, REPO));

    expect(node.telemetry.observed("meridian_disk_sync_duration_seconds")).toEqual([0.002]);
  });
});
