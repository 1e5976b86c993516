/** Blobs on the disk of which the metadata knows nothing. */
import { describe, expect, test } from "vitest";
import { DurabilityError } from "../../../shared/disk-errors.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { StoredNode } from "../../support/simulated/stored-node.ts";

const HELLO = Buffer.from("hello, world");
const DIGEST = digestOf(HELLO);

/** Starts a node on a disk that has `bytes` under the digest of `HELLO`. */
async function startedOver(bytes: Buffer): Promise<StoredNode> {
  const node = await StoredNode.started();
  await leave(node, bytes);
  await node.restart();
  return node;
}

/** Starts a node whose disk has lost `HELLO`. */
async function lostBlob(): Promise<StoredNode> {
  const node = await StoredNode.started();
  const staging = await node.blobs.stage();
  await staging.append(HELLO);
  await node.blobs.commit(staging, DIGEST);
  await node.disk.remove(DIGEST);
  await node.restart();
  return node;
}

async function leave(node: StoredNode, bytes: Buffer): Promise<void> {
  const staging = await node.disk.stage("left");
  await staging.append(bytes);
  await staging.commit(DIGEST);
}

describe("blob files without a record", () => {
  test("are served to the first client that asks for their digest, and are recorded from then on", async () => {
    const node = await startedOver(HELLO);
    expect([...node.blobs.orphaned]).toEqual([DIGEST]);

    expect(await node.content(DIGEST)).toEqual(HELLO);

    expect([...node.blobs.orphaned]).toEqual([]);
    node.kill();
    await node.start();
    expect([[...node.blobs.orphaned], await node.blobs.size(DIGEST)]).toEqual([[], HELLO.length]);
  });

  test("that do not match their digest are quarantined, and are not reported as lost", async () => {
    const node = await startedOver(Buffer.from("hello, w0rld"));

    expect(await node.content(DIGEST)).toBeUndefined();

    expect([await node.blobs.size(DIGEST), node.disk.quarantined(DIGEST)]).toEqual([undefined, HELLO.length]);
    expect([[...node.blobs.orphaned], [...node.blobs.lost]]).toEqual([[], []]);
    expect(node.telemetry.logs).toEqual([
      {
        level: "warn",
        event: "an unlisted blob on disk does not match its digest",
        fields: { digest: DIGEST, found: "corrupt" },
      },
    ]);
  });

  test("stay unrecorded while they can't be read, and are served when the error has passed", async () => {
    const disk = { isFailing: true };
    const fault = (operation: string) => (operation === "read" && disk.isFailing ? new Error("ESTALE") : undefined);
    const node = await StoredNode.started({ fault });
    await leave(node, HELLO);
    await node.restart();

    expect(await node.content(DIGEST)).toBeUndefined();
    disk.isFailing = false;
    expect(await node.content(DIGEST)).toEqual(HELLO);
  });

  test("restore a lost blob when the missing files of a disk are back", async () => {
    const node = await lostBlob();
    expect([...node.blobs.lost]).toEqual([DIGEST]);

    await leave(node, HELLO);
    await node.restart();
    await node.blobs.adopt(DIGEST);

    expect([...node.blobs.lost]).toEqual([]);
    await node.restart();
    expect([[...node.blobs.lost], await node.content(DIGEST)]).toEqual([[], HELLO]);
  });

  test("do not restore a lost blob when their bytes are wrong: it is still missing", async () => {
    const node = await lostBlob();

    await leave(node, Buffer.from("hello, w0rld"));
    await node.restart();
    await node.blobs.adopt(DIGEST);

    expect([[...node.blobs.orphaned], [...node.blobs.lost]]).toEqual([[], [DIGEST]]);
  });

  test("are left alone by a node that may not write, and are recorded only once when they are pushed in the meantime", async () => {
    const node = await startedOver(HELLO);
    const staging = await node.blobs.stage();
    await staging.append(HELLO);
    await node.blobs.commit(staging, DIGEST);
    expect([...node.blobs.orphaned]).toEqual([]);

    const other = await startedOver(HELLO);
    other.metadata.fence(new DurabilityError("the disk is gone"));
    expect(await other.content(DIGEST)).toBeUndefined();
    expect(await other.disk.stat(DIGEST)).toBe(HELLO.length);
  });
});
