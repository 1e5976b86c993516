import { describe, expect, test } from "vitest";
import { fixtureDigest } from "../../../cluster-sim/fixture-digest.ts";
import type { FetchedBlob } from "../../../nodes/cluster/transfer/fetched-blob.ts";
import { BLOB_FETCHES_MAX } from "../../../nodes/cluster/transfer/transfer-scheduler.ts";
import { BLOB_FETCH_STALL_MS } from "../../../nodes/protocol/blob-fetch.ts";
import { partialName } from "../../../nodes/storage/blobs/staging-names.ts";
import { DurabilityError } from "../../../shared/disk-errors.ts";
import { BLOB_READ_CHUNK_BYTES, BODY_IDLE_MS_MAX, RPC_BLOB_CHUNK_BYTES } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { imageNamed, push, REPO } from "../../support/fixtures/metadata-fixture.ts";
import { bytesIn, bytesOf, type Holder, PullingNode, wholeOf } from "../../support/simulated/pulling-node.ts";

const MIB = 1024 * 1024;
const CHUNK = BLOB_READ_CHUNK_BYTES;
const SIZE = 2 * MIB + 12_345;
const BLOB = bytesOf(SIZE);
const MANY_BLOBS = Array.from({ length: BLOB_FETCHES_MAX + 8 }, (_, index) => bytesOf(CHUNK + 1, `blob ${index}`));
const SMALL = bytesOf(5_000, "small");
const NEVER = new AbortController().signal;

/** Returns the same bytes except for one bit. */
function flipped(bytes: Buffer, at: number): Buffer {
  const copy = Buffer.from(bytes);
  copy[at] = (copy[at] ?? 0) ^ 1;
  return copy;
}

type Outcome = { readonly bytes: Buffer } | { readonly error: unknown };

/** Returns how a read ended, and never throws, so that several can be awaited at once. */
async function outcomeOf(reading: Promise<Buffer>): Promise<Outcome> {
  try {
    return { bytes: await reading };
  } catch (error) {
    return { error };
  }
}

function refusal(
  outcome: Outcome,
): Pick<RegistryError, "code" | "status" | "message" | "detail" | "retryAfterSeconds"> {
  if (!("error" in outcome) || !(outcome.error instanceof RegistryError)) {
    throw new Error("expected a refusal", { cause: outcome });
  }
  const { code, status, message, detail, retryAfterSeconds } = outcome.error;
  return { code, status, message, detail, retryAfterSeconds };
}

async function refusalOfOpening(node: PullingNode, opening: Promise<FetchedBlob>): Promise<ReturnType<typeof refusal>> {
  const never = opening.then(() => Buffer.alloc(0));
  return refusal(await node.world.run(outcomeOf(never)));
}

describe("many readers", () => {
  test("sixteen readers of a blob that only another node has cause one transfer, and each gets every byte", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu", "us"]);

    const readers = Array.from({ length: 16 }, async () => await wholeOf(await node.fetch.open(REPO, digest, NEVER)));
    const read = await node.world.run(Promise.all(readers));
    await node.world.runFor(1_000);

    expect(read.map((bytes) => bytes.equals(BLOB))).toEqual(Array.from({ length: 16 }, () => true));
    expect(node.holder("eu").reads).toEqual([{ offset: 0, sent: SIZE }]);
    expect(node.holder("us").reads).toEqual([]);
    expect(node.telemetry.valueOf("meridian_blob_fetches_total", { result: "fetched" })).toBe(1);
    expect(node.telemetry.valueOf("meridian_blob_fetches_joined_total")).toBe(15);
    expect(node.telemetry.valueOf("meridian_blob_source_total", { source: "peer:eu" })).toBe(16);
    expect(node.telemetry.valueOf("meridian_wan_bytes_total", { source: "eu", target: "ap", kind: "blob" })).toBe(SIZE);
    expect(node.telemetry.valueOf("meridian_blob_fetches_in_progress")).toBe(0);
  });

  test("once the blob has been fetched, it is read from the local disk and no peer is asked", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);
    await node.pull(digest);
    const asked = node.holder("eu").questions;

    const blob = await node.open(digest);

    expect(blob.source).toBe("local");
    expect((await node.world.run(wholeOf(blob))).equals(BLOB)).toBe(true);
    expect(node.holder("eu").questions).toBe(asked);
    expect(await node.world.run(node.disk.staged())).toEqual([]);
    await node.world.run(blob.close());
    expect(node.openBlobs()).toBe(0);
  });

  test("a slow reader holds up neither the transfer nor another reader", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);
    const finishedMs: string[] = [];
    const read = async (name: string, msPerChunk: number): Promise<Buffer> => {
      const blob = await node.fetch.open(REPO, digest, NEVER);
      const bytes = await bytesIn(blob, { start: 0, end: SIZE }, async () => await node.timers.sleep(msPerChunk));
      finishedMs.push(name);
      return bytes;
    };
    const startMs = node.world.nowMs;

    const slow = read("slow", 10_000);
    const quick = await node.world.run(read("quick", 0));
    const quickMs = node.world.nowMs - startMs;

    expect(quick.equals(BLOB)).toBe(true);
    expect(quickMs).toBeLessThan(1_000);
    expect((await node.world.run(slow)).equals(BLOB)).toBe(true);
    expect(finishedMs).toEqual(["quick", "slow"]);
  });

  test("a reader that disconnects, while it reads or before any holder has answered, does not disturb the others", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);
    const leaving = new AbortController();
    const early = new AbortController();

    const opening = outcomeOf(node.fetch.open(REPO, digest, early.signal).then(wholeOf));
    const blob = node.fetch.open(REPO, digest, NEVER);
    early.abort(new Error("gone early"));
    const left = node.world.run(blob).then(async (open) => {
      const gone = bytesIn(open, { start: 0, end: SIZE }, async () => leaving.abort(new Error("gone")), leaving.signal);
      return await outcomeOf(gone);
    });
    const stayed = wholeOf(await blob);

    expect(await node.world.run(opening)).toEqual({ error: new Error("gone early") });
    expect(await node.world.run(left)).toEqual({ error: new Error("gone") });
    expect((await node.world.run(stayed)).equals(BLOB)).toBe(true);
    expect(node.holder("eu").reads).toEqual([{ offset: 0, sent: SIZE }]);
  });

  test("a reader that is waiting for an answer or for a byte stops as soon as it is aborted", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);
    node.holder("eu").silentFrom = CHUNK;
    const goneMs: number[] = [];
    const leaveAfter = async (delayMs: number): Promise<Outcome> => {
      const leaving = new AbortController();
      node.world.after(delayMs, () => leaving.abort(new Error("gone")));
      const reading = async (): Promise<Buffer> => {
        const blob = await node.fetch.open(REPO, digest, leaving.signal);
        return await bytesIn(blob, { start: 0, end: SIZE }, undefined, leaving.signal);
      };
      const outcome = await outcomeOf(reading());
      goneMs.push(node.world.nowMs);
      return outcome;
    };
    const startMs = node.world.nowMs;

    const outcomes = await node.world.run(Promise.all([leaveAfter(20), leaveAfter(900)]));

    expect(outcomes).toEqual([{ error: new Error("gone") }, { error: new Error("gone") }]);
    expect(goneMs.map((ms) => ms - startMs)).toEqual([20, 900]);
  });

  test("a transfer continues after its last reader has gone", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);

    const blob = await node.open(digest);
    await blob.close();
    await node.world.runFor(5_000);

    expect(await node.world.run(node.blobs.size(digest))).toBe(SIZE);
    expect(node.holder("eu").reads).toEqual([{ offset: 0, sent: SIZE }]);
  });
});

describe("a reader of a blob that is being fetched", () => {
  test.each([
    { title: "the whole blob", start: 0, end: SIZE },
    { title: "a range at the end", start: SIZE - 100, end: SIZE },
    { title: "an empty range", start: 500, end: 500 },
  ])("gets the last chunk of $title only once the whole blob has arrived", async ({ start, end }) => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);
    const early: number[] = [];

    const blob = await node.open(digest);
    const read = bytesIn(blob, { start, end }, async (bytesSoFar) => {
      const isStored = (await node.blobs.size(digest)) !== undefined;
      if (!isStored && node.arrivals.receivedBytes(digest) < SIZE) early.push(bytesSoFar);
    });

    expect((await node.world.run(read)).equals(BLOB.subarray(start, end))).toBe(true);
    expect(node.holder("eu").reads).toEqual([{ offset: 0, sent: SIZE }]);
    expect(Math.max(0, ...early)).toBeLessThanOrEqual(Math.max(0, end - start - CHUNK));
    // What may be served before the blob is verified is indeed served before.
    expect(early.length > 0).toBe(end - start > CHUNK);
  });

  test.each([
    { title: "in the middle", start: 600_000, end: 1_500_001 },
    { title: "of one byte", start: 7, end: 8 },
  ])("gets a range $title before the rest has arrived", async ({ start, end }) => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);

    const bytes = await node.world.run(bytesIn(await node.open(digest), { start, end }));

    expect(bytes.equals(BLOB.subarray(start, end))).toBe(true);
    expect(node.arrivals.receivedBytes(digest)).toBeLessThan(end + CHUNK);
  });

  test("can read several ranges one after the other", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);

    const blob = await node.open(digest);
    const first = await node.world.run(bytesIn(blob, { start: MIB, end: MIB + 10 }));
    const second = await node.world.run(bytesIn(blob, { start: 5, end: 900_000 }));
    await blob.close();

    expect(first.equals(BLOB.subarray(MIB, MIB + 10))).toBe(true);
    expect(second.equals(BLOB.subarray(5, 900_000))).toBe(true);
  });

  test("gets an empty blob like any other", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(Buffer.alloc(0), ["eu"]);

    expect((await node.pull(digest)).length).toBe(0);
    expect(await node.world.run(node.blobs.size(digest))).toBe(0);
  });

  test("is served by the first holder that answers, and the nearest answers first", async () => {
    const far = [
      { region: "us", distanceMs: 90 },
      { region: "eu", distanceMs: 20 },
    ];
    const node = await PullingNode.start({ holders: far });
    const digest = await node.know(BLOB, ["eu", "us"]);

    const blob = await node.open(digest);

    expect({ size: blob.size, source: blob.source }).toEqual({ size: SIZE, source: "peer:eu" });
  });
});

describe("a transfer that is interrupted", () => {
  test.each([
    ["before the first byte", 0],
    ["after the first byte", 1],
    ["within a chunk", 100_001],
    ["one byte before a chunk ends", CHUNK - 1],
    ["where a chunk ends", CHUNK],
    ["one byte into the next", CHUNK + 1],
    ["within the last chunk", SIZE - 5_000],
    ["before the last byte", SIZE - 1],
  ])("%s continues at the same offset from another holder: no byte is sent twice", async (_, at) => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu", "us"]);
    node.holder("eu").breaksAt = [at];

    expect((await node.pull(digest)).equals(BLOB)).toBe(true);
    expect(node.holder("eu").reads).toEqual([{ offset: 0, sent: at }]);
    expect(node.holder("us").reads).toEqual([{ offset: at, sent: SIZE - at }]);
  });

  test("after the last byte is complete, because the digest matches", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu", "us"]);
    node.holder("eu").breaksAt = [SIZE];

    expect((await node.pull(digest)).equals(BLOB)).toBe(true);
    expect(node.holder("us").reads).toEqual([]);
  });

  test("repeatedly, at two holders in turn, still sends every byte once", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu", "us"]);
    node.holder("eu").breaksAt = [100_000, 900_000, 1_700_000];
    node.holder("us").breaksAt = [500_000, 1_300_000];

    expect((await node.pull(digest)).equals(BLOB)).toBe(true);
    const reads = [...node.holder("eu").reads, ...node.holder("us").reads].toSorted(
      (left, right) => left.offset - right.offset,
    );
    expect(reads.map(({ offset }) => offset)).toEqual([0, 100_000, 500_000, 900_000, 1_300_000, 1_700_000]);
    expect(reads.reduce((total, { sent }) => total + sent, 0)).toBe(SIZE);
  });

  test("at the only holder continues at the same offset as soon as it answers again", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);
    node.holder("eu").breaksAt = [MIB];

    expect((await node.pull(digest)).equals(BLOB)).toBe(true);
    expect(node.holder("eu").reads).toEqual([
      { offset: 0, sent: MIB },
      { offset: MIB, sent: SIZE - MIB },
    ]);
  });

  test.each([
    ["falls silent", false],
    ["sends nothing but empty chunks", true],
  ])("because a holder %s continues from another at the same offset", async (_, isPretending) => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu", "us"]);
    node.holder("eu").silentFrom = 700_000;
    node.holder("eu").isPretending = isPretending;
    const startMs = node.world.nowMs;

    expect((await node.pull(digest)).equals(BLOB)).toBe(true);
    expect(node.holder("eu").reads).toEqual([{ offset: 0, sent: 700_000 }]);
    expect(node.holder("us").reads).toEqual([{ offset: 700_000, sent: SIZE - 700_000 }]);
    expect(node.holder("eu").openReads).toBe(0);
    expect(node.world.nowMs - startMs).toBeGreaterThan(BLOB_FETCH_STALL_MS);
  });

  test("is not the same as a slow one: a chunk may take twenty seconds when every link is slow", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu", "us"]);
    for (const holder of node.holders) holder.msPerChunk = 20_000;

    expect((await node.pull(digest)).equals(BLOB)).toBe(true);
  });

  test("for good, because every holder is gone, fails every reader and keeps only a partial file", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu", "us"]);
    const startMs = node.world.nowMs;

    const blobs = [await node.open(digest), await node.open(digest)];
    const reading = blobs.map(async (blob) => await outcomeOf(wholeOf(blob)));
    await node.world.runFor(3);
    for (const holder of node.holders) holder.isReachable = false;
    const outcomes = await node.world.run(Promise.all(reading));

    const detail = { digest, holders: [{ node: "eu-1", region: "eu", reachable: false }] };
    const message = "known, but no node that has it can be reached now";
    const expected = { code: "UNAVAILABLE", status: 503, message, detail, retryAfterSeconds: 5 };
    expect(outcomes.map((outcome) => refusal(outcome))).toEqual([expected, expected]);
    expect(node.world.nowMs - startMs).toBeLessThan(BODY_IDLE_MS_MAX);
    await node.world.runFor(1_000);
    expect(await node.world.run(node.disk.staged())).toEqual([
      { name: partialName(digest), size: 3 * RPC_BLOB_CHUNK_BYTES },
    ]);
    expect(await node.world.run(node.blobs.size(digest))).toBeUndefined();
    expect(node.telemetry.valueOf("meridian_blob_fetches_total", { result: "unavailable" })).toBe(1);
  });
});

describe("the first byte", () => {
  test("takes one round trip to the node that announced the blob, which is asked for the bytes and for confirmation at once", async () => {
    const node = await PullingNode.start({ holders: [{ region: "eu", distanceMs: 80 }] });
    const digest = await node.know(BLOB, ["eu"]);
    const startedMs = node.world.nowMs;

    const blob = await node.open(digest);
    const first = blob.read({ start: 0, end: SIZE }, NEVER)[Symbol.asyncIterator]();
    await node.world.run(first.next());
    const tookMs = node.world.nowMs - startedMs;
    await node.world.run(Promise.resolve(first.return?.()));

    expect(tookMs).toBeLessThan(80 + 5);
    expect(node.holder("eu").reads.length).toBe(1);
  });

  test("does not wait for the staging file, which was created during the round trip", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);
    node.holder("eu").silentFrom = 0;

    await node.open(digest);
    await node.world.runFor(50);

    const staged = await node.world.run(node.disk.staged());
    expect(staged.map(({ size }) => size)).toEqual([0]);
    await node.world.run(node.fetch.stop());
  });

  test("comes from another holder when the announcing node no longer has the blob, and the futile read ends soon", async () => {
    const holders = [
      { region: "eu", distanceMs: 30 },
      { region: "us", distanceMs: 60 },
    ];
    const node = await PullingNode.start({ holders });
    const digest = await node.know(BLOB, ["us"]);

    expect((await node.pull(digest)).equals(BLOB)).toBe(true);
    expect([node.holder("eu").openReads, node.holder("us").reads]).toEqual([0, [{ offset: 0, sent: SIZE }]]);
  });

  test("comes from a nearer holder when there is one, and the read that was started elsewhere is cancelled", async () => {
    const holders = [
      { region: "us", distanceMs: 10 },
      { region: "eu", distanceMs: 60 },
    ];
    const node = await PullingNode.start({ holders });
    const digest = await node.know(BLOB, ["eu", "us"]);

    expect((await node.pull(digest)).equals(BLOB)).toBe(true);
    expect([node.holder("us").reads, node.holder("eu").openReads]).toEqual([[{ offset: 0, sent: SIZE }], 0]);
    expect(node.holder("eu").reads).toEqual([{ offset: 0, sent: 0 }]);
  });
});

describe("a holder that sends wrong bytes", () => {
  test.each([
    ["the first byte", 0],
    ["a byte that was given out long ago", 500_000],
    ["the last byte", SIZE - 1],
  ])(
    "with a flipped bit in %s never completes an answer with the last byte, and nothing is kept; the next pull succeeds",
    async (_, at) => {
      const node = await PullingNode.start();
      const digest = await node.know(BLOB, ["us"]);
      node.holder("eu").put(BLOB, flipped(BLOB, at));

      const blobs = await Promise.all([node.open(digest), node.open(digest)]);
      const spans = [
        { start: 0, end: SIZE },
        { start: MIB, end: SIZE },
      ];
      const reading = blobs.map(
        async (blob, index) => await outcomeOf(bytesIn(blob, spans[index] ?? { start: 0, end: 0 })),
      );
      const outcomes = await node.world.run(Promise.all(reading));
      const next = await node.pull(digest);

      expect(outcomes.map((outcome) => refusal(outcome).code)).toEqual(["UNAVAILABLE", "UNAVAILABLE"]);
      expect(next.equals(BLOB)).toBe(true);
      expect(node.holder("eu").reads).toEqual([{ offset: 0, sent: SIZE }]);
      expect(node.holder("us").reads).toEqual([{ offset: 0, sent: SIZE }]);
      expect(node.telemetry.valueOf("meridian_blob_mismatches_total", { source: "eu" })).toBe(1);
    },
  );

  test("goes unnoticed by a reader that has not received anything yet", async () => {
    const small = bytesOf(CHUNK, "small");
    const node = await PullingNode.start();
    const digest = await node.know(small, ["us"]);
    node.holder("eu").put(small, flipped(small, 9));

    expect((await node.pull(digest)).equals(small)).toBe(true);
    expect(node.holder("eu").reads).toEqual([{ offset: 0, sent: CHUNK }]);
    expect(node.holder("us").reads).toEqual([{ offset: 0, sent: CHUNK }]);
  });

  test("never reaches a client with a complete wrong blob, whenever the reader arrives (Kraken CVE-2026-75625, Dragonfly CVE-2025-59354)", async () => {
    const node = await PullingNode.start({ diskMs: 10 });
    const digest = await node.know(BLOB, ["us"]);
    node.holder("eu").put(BLOB, flipped(BLOB, 0));

    const readers = Array.from({ length: 200 }, async (_, index) => {
      await node.timers.sleep(5 * index);
      return await outcomeOf(wholeOf(await node.fetch.open(REPO, digest, NEVER)));
    });
    const outcomes = await node.world.run(Promise.all(readers));

    const refused = outcomes.filter((outcome) => "error" in outcome);
    const served = outcomes.filter((outcome) => "bytes" in outcome);
    expect(new Set(refused.map((outcome) => refusal(outcome).code))).toEqual(new Set(["UNAVAILABLE"]));
    expect(served.every(({ bytes }) => bytes.equals(BLOB))).toBe(true);
    expect(refused.length).toBeGreaterThan(10);
    expect(served.length).toBeGreaterThan(50);
  });

  test("goes unnoticed by a reader whose range had not arrived yet", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["us"]);
    node.holder("eu").put(BLOB, BLOB.subarray(0, 100_000));
    node.holder("eu").announces = SIZE;

    const blob = await node.open(digest);
    const range = await node.world.run(bytesIn(blob, { start: MIB, end: SIZE }));

    expect(range.equals(BLOB.subarray(MIB))).toBe(true);
    expect(node.holder("us").reads).toEqual([{ offset: 0, sent: SIZE }]);
  });

  test("and is the only holder makes every read fail, and nothing is kept", async () => {
    const small = bytesOf(5_000, "small");
    const node = await PullingNode.start();
    const digest = await node.know(small, []);
    node.holder("eu").put(small, flipped(small, 9));

    const first = await node.world.run(outcomeOf(node.open(digest).then(wholeOf)));
    await node.world.runFor(1_000);

    expect(refusal(first).message).toBe("known, but every node that has it sends damaged bytes");
    expect(await node.world.run(node.disk.staged())).toEqual([]);
    expect(await node.world.run(node.disk.stat(digest))).toBeUndefined();
    expect(node.telemetry.valueOf("meridian_blob_fetches_total", { result: "mismatched" })).toBe(1);

    node.holder("us").put(small);
    expect((await node.pull(digest)).equals(small)).toBe(true);
  });

  test("after taking over from another is not the only suspect: the next copy comes from a third holder alone", async () => {
    const holders = ["eu", "us", "sa"].map((region, index) => ({ region, distanceMs: 20 + 50 * index }));
    const node = await PullingNode.start({ holders });
    const digest = await node.know(BLOB, ["eu", "sa"]);
    node.holder("us").put(BLOB, flipped(BLOB, MIB + 1));
    node.holder("eu").breaksAt = [MIB];

    const broken = await node.world.run(outcomeOf(node.open(digest).then(wholeOf)));
    const next = await node.pull(digest);

    expect(refusal(broken).code).toBe("UNAVAILABLE");
    expect(next.equals(BLOB)).toBe(true);
    expect(node.holder("sa").reads).toEqual([{ offset: 0, sent: SIZE }]);
  });

  test("ends a slow reader at its next chunk, which never comes from the next copy", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["us"]);
    node.holder("eu").put(BLOB, flipped(BLOB, SIZE - 1));
    let chunks = 0;

    const blob = await node.open(digest);
    // Most of the blob has arrived when the reader begins.
    await node.world.runFor(7);
    const reading = bytesIn(blob, { start: 0, end: SIZE }, async () => {
      chunks += 1;
      await node.timers.sleep(10_000);
    });

    expect(refusal(await node.world.run(outcomeOf(reading))).code).toBe("UNAVAILABLE");
    expect(chunks).toBe(1);
  });

  test("is refused as well when it announces a small blob as too short, even if the bytes are correct", async () => {
    const small = bytesOf(5_000, "small");
    const node = await PullingNode.start();
    const digest = await node.know(small, ["eu", "us"]);
    node.holder("eu").announces = 4_000;

    const blob = await node.open(digest);
    const outcome = await node.world.run(outcomeOf(wholeOf(blob)));

    expect(blob.size).toBe(4_000);
    expect(refusal(outcome).code).toBe("UNAVAILABLE");
    expect((await node.pull(digest)).equals(small)).toBe(true);
  });

  test.each([
    ["more bytes than it announced", SIZE - 1],
    ["fewer bytes than it announced", SIZE + 1],
    ["bytes of a blob that it called empty", 0],
  ])("%s: no reader gets a complete answer, and the next pull succeeds", async (_, announced) => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu", "us"]);
    node.holder("eu").announces = announced;

    const blob = await node.open(digest);
    const outcome = await node.world.run(outcomeOf(wholeOf(blob)));
    const next = await node.pull(digest);

    expect(blob.size).toBe(announced);
    expect(refusal(outcome).code).toBe("UNAVAILABLE");
    expect(next.equals(BLOB)).toBe(true);
    expect(node.holder("us").reads).toEqual([{ offset: 0, sent: SIZE }]);
  });
});

describe("a blob that this node lacks", () => {
  test("comes from a holder that a new node has not met yet, without waiting for one that is farther", async () => {
    const holders = [
      { region: "eu", distanceMs: 50 },
      { region: "us", distanceMs: 90 },
      { region: "moon", distanceMs: 1_300 },
    ];
    const node = await PullingNode.start({ holders, isNew: true });
    const digest = await node.know(bytesOf(1_000), ["us"], "us");
    expect(node.directory.reachable()).toEqual([]);

    expect((await node.pull(digest)).equals(bytesOf(1_000))).toBe(true);
    expect(node.world.nowMs).toBeLessThan(1_000);
  });

  test("is refused by a new node as soon as it has met everybody, and none has it", async () => {
    const node = await PullingNode.start({ isNew: true });
    const digest = await node.know(bytesOf(1_000), []);

    await expect(node.pull(digest)).rejects.toMatchObject({ code: "UNAVAILABLE" });
    expect([node.directory.reachable().length, node.world.nowMs < 1_000]).toEqual([2, true]);
  });

  test("is 404 when no node has it, after every reachable node was asked once", async () => {
    const holders = ["eu", "us", "sa", "af"].map((region, index) => ({ region, distanceMs: 20 + 50 * index }));
    const node = await PullingNode.start({ holders });
    const digest = fixtureDigest(BLOB);

    const error = await refusalOfOpening(node, node.fetch.open(REPO, digest, NEVER));

    const message = "blob unknown to registry";
    expect(error).toEqual({
      code: "BLOB_UNKNOWN",
      status: 404,
      message,
      detail: { digest },
      retryAfterSeconds: undefined,
    });
    expect(node.holders.map(({ questions }) => questions)).toEqual([1, 1, 1, 1]);
  });

  test("is 503 when its only holder cannot be reached, with the holders and when to retry", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);
    node.holder("eu").isReachable = false;
    await node.world.runFor(30_000);

    const error = await refusalOfOpening(node, node.fetch.open(REPO, digest, NEVER));

    expect(error).toEqual({
      code: "UNAVAILABLE",
      status: 503,
      message: "known, but no node that has it can be reached now",
      detail: { digest, holders: [{ node: "eu-1", region: "eu", reachable: false }] },
      retryAfterSeconds: 5,
    });
    expect(node.telemetry.fieldsOf("could not fetch a blob")).toEqual([
      { digest, repo: REPO, result: "unavailable", problem: error.message },
    ]);
  });

  test("is 503 when the node that it was pushed to answers but no longer holds it", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, []);

    const error = await refusalOfOpening(node, node.fetch.open(REPO, digest, NEVER));

    expect(error.detail).toEqual({ digest, holders: [{ node: "eu-1", region: "eu", reachable: true }] });
    expect(error.message).toBe("known, but no node that can be reached has it any more");
  });

  test("is 503 without holders when only this node had it and lost it, because it is known to exist", async () => {
    const node = await PullingNode.start();
    const digest = fixtureDigest(BLOB);
    const layers = [{ mediaType: "application/octet-stream", digest, size: SIZE }];
    await node.world.run(push(node.metadata, imageNamed("own", { layers })));

    const error = await refusalOfOpening(node, node.fetch.open(REPO, digest, NEVER));

    expect(error).toEqual({
      code: "UNAVAILABLE",
      status: 503,
      message: "known, but no node that can be reached has it any more",
      detail: { digest, holders: [] },
      retryAfterSeconds: 5,
    });
  });

  test("is fetched from the node that it was uploaded to, even if no manifest names it yet", async () => {
    const node = await PullingNode.start();
    node.holder("us").put(BLOB);

    expect((await node.pull(fixtureDigest(BLOB))).equals(BLOB)).toBe(true);
  });

  test("is 404 in one repository even while it is being fetched for another", async () => {
    const node = await PullingNode.start();
    const digest = await node.know(BLOB, ["eu"]);
    node.holder("eu").isLinking = false;
    await node.open(digest);

    const error = await refusalOfOpening(node, node.fetch.open(parseRepositoryName("other/repo"), digest, NEVER));

    expect(error.code).toBe("BLOB_UNKNOWN");
  });

  test("is found beyond the nearest sixteen nodes when none of those has it", async () => {
    const holders = Array.from({ length: 20 }, (_, index) => ({ region: `r${index}`, distanceMs: 10 + 5 * index }));
    const node = await PullingNode.start({ holders });
    const near = bytesOf(100, "near");
    const digests = [await node.know(near, ["r3"]), await node.know(BLOB, ["r19"])];

    const pulled: Buffer[] = [];
    const asked: number[] = [];
    for (const digest of digests) {
      pulled.push(await node.pull(digest));
      asked.push(node.holders.reduce((total, { questions }) => total + questions, 0));
    }

    expect(pulled.map((bytes) => digestOf(bytes))).toEqual(digests);
    expect(asked).toEqual([16, 16 + 20]);
  });

  test.each([
    ["falls silent", (holder: Holder) => void (holder.silentFrom = 0)],
    ["sends something else", (holder: Holder) => holder.put(SMALL, flipped(SMALL, 9))],
  ])("is found beyond the nearest sixteen nodes even if a near holder %s", async (_, injectFault) => {
    const holders = Array.from({ length: 20 }, (_unused, index) => ({
      region: `r${index}`,
      distanceMs: 10 + 5 * index,
    }));
    const node = await PullingNode.start({ holders });
    const digest = await node.know(SMALL, ["r0", "r19"]);
    injectFault(node.holder("r0"));

    expect((await node.pull(digest)).equals(SMALL)).toBe(true);
  });
});

describe("the node's own limits", () => {
  test("only a limited number of blobs is streamed at once, and all of them arrive", async () => {
    const node = await PullingNode.start({ holders: [{ region: "eu", distanceMs: 50 }] });
    const blobs = MANY_BLOBS;
    for (const blob of blobs) await node.know(blob, ["eu"]);

    const pulls = blobs.map(async (blob) => await wholeOf(await node.fetch.open(REPO, fixtureDigest(blob), NEVER)));
    const read = await node.world.run(Promise.all(pulls));

    expect(read.every((bytes, index) => bytes.equals(blobs[index] ?? Buffer.alloc(0)))).toBe(true);
    expect(node.holder("eu").openReadsMost).toBe(BLOB_FETCHES_MAX);
  });

  test("among queued blobs, one that a reader waits for comes before one whose readers have gone", async () => {
    const node = await PullingNode.start({ holders: [{ region: "eu", distanceMs: 50 }] });
    const blobs = MANY_BLOBS.slice(0, BLOB_FETCHES_MAX + 3);
    for (const blob of blobs) await node.know(blob, ["eu"]);

    const open = await node.world.run(
      Promise.all(blobs.map(async (blob) => await node.fetch.open(REPO, fixtureDigest(blob), NEVER))),
    );
    await open[BLOB_FETCHES_MAX]?.close();
    await node.world.runFor(5_000);

    const abandoned = blobs[BLOB_FETCHES_MAX];
    expect(node.holder("eu").order.at(-1)).toBe(abandoned === undefined ? undefined : digestOf(abandoned));
    expect(node.holder("eu").order.length).toBe(blobs.length);
  });

  test("clients that take every place of a slow region hold up no blob from another", async () => {
    const node = await PullingNode.start();
    node.holder("us").msPerChunk = 20_000;
    for (let index = 0; index < BLOB_FETCHES_MAX; index += 1) {
      await node.open(await node.know(bytesOf(CHUNK + 1, `slow ${index}`), ["us"], "us"));
    }
    const digest = await node.know(SMALL, ["eu"]);
    const startedMs = node.world.nowMs;

    expect((await node.pull(digest)).equals(SMALL)).toBe(true);
    expect(node.world.nowMs - startedMs).toBeLessThan(1_000);
  });

  test("transfers whose readers have gone are paused for one that a reader waits for, and resume where they stopped", async () => {
    const holders = [
      { region: "eu", distanceMs: 5 },
      { region: "eu", name: "far", distanceMs: 200 },
    ];
    const node = await PullingNode.start({ holders });
    const far = node.holder("far");
    far.msPerChunk = 5_000;
    far.chunkBytes = 1_000;
    const abandoned = Array.from({ length: BLOB_FETCHES_MAX }, (_, index) => bytesOf(4_000, `blob ${index}`));
    for (const blob of abandoned) await node.know(blob, ["far"]);
    const small = bytesOf(10_000, "small");
    await node.know(small, ["eu"]);
    for (const blob of abandoned) await (await node.open(fixtureDigest(blob))).close();
    await node.world.runFor(12_000);
    const startedMs = node.world.nowMs;

    const pulled = await node.pull(digestOf(small));
    const tookMs = node.world.nowMs - startedMs;
    await node.world.runFor(60_000);

    expect(pulled.equals(small)).toBe(true);
    expect(tookMs).toBeLessThan(100);
    expect(far.reads.filter(({ offset }) => offset > 0)).toEqual([{ offset: 2_000, sent: 2_000 }]);
    for (const blob of abandoned) expect(await node.world.run(node.blobs.size(fixtureDigest(blob)))).toBe(blob.length);
  });

  test("a transfer that is paused while its file is still being created has one file, and later readers read that file", async () => {
    const holders = [
      { region: "eu", distanceMs: 5 },
      { region: "eu", name: "far", distanceMs: 200 },
    ];
    const node = await PullingNode.start({ holders });
    node.holder("far").msPerChunk = 60_000;
    const busy = Array.from({ length: BLOB_FETCHES_MAX - 1 }, (_, index) => bytesOf(SIZE, `busy ${index}`));
    const [left, wanted] = [bytesOf(10_000, "left"), bytesOf(9_999, "wanted")];
    for (const blob of busy) await node.know(blob, ["far"], "far");
    await node.know(left, ["eu"]);
    await node.know(wanted, ["eu"], "sa");
    for (const blob of busy) await node.open(fixtureDigest(blob));
    await node.world.runFor(5_000);
    const stage = node.arrivals.stage.bind(node.arrivals);
    node.arrivals.stage = async (request) => {
      if (request.size === left.length) await node.timers.sleep(100);
      return await stage(request);
    };
    const other = node.fetch.open(REPO, digestOf(wanted), NEVER);
    await node.world.runFor(1);
    const leaving = new AbortController();
    const first = outcomeOf(node.fetch.open(REPO, digestOf(left), leaving.signal).then(wholeOf));
    await node.world.runFor(30);
    leaving.abort(new Error("gone"));
    await node.world.runFor(1);

    expect((await node.pull(digestOf(left))).equals(left)).toBe(true);
    expect((await node.world.run(other.then(wholeOf))).equals(wanted)).toBe(true);
    expect(await node.world.run(first)).toHaveProperty("error");
    expect(await node.world.run(node.disk.staged())).toHaveLength(busy.length);
  });

  test("a disk that fails to read the staged bytes fences the node", async () => {
    const fault = (operation: string): Error | undefined =>
      operation === "read" ? new DurabilityError("EIO") : undefined;
    const node = await PullingNode.start({ disk: { fault } });
    const digest = await node.know(BLOB, ["eu"]);

    const outcome = await node.world.run(outcomeOf(node.open(digest).then(wholeOf)));

    expect([refusal(outcome).code, node.metadata.fenceReason()?.message]).toEqual(["UNAVAILABLE", "EIO"]);
  });

  test("a disk that fails to make the blob durable fails a copy, but not the client that has the verified bytes", async () => {
    const fault = (operation: string): Error | undefined => (operation === "commit" ? new Error("EIO") : undefined);
    const node = await PullingNode.start({ disk: { fault }, diskMs: 5 });
    const digest = await node.know(BLOB, ["eu"]);

    const [pulled, copied] = await node.world.run(
      Promise.allSettled([node.open(digest).then(wholeOf), node.fetch.prefetch(digest, NEVER)]),
    );

    expect(pulled.status === "fulfilled" && pulled.value.equals(BLOB)).toBe(true);
    expect(copied).toEqual({ status: "rejected", reason: new Error("EIO") });
    expect(await node.world.run(node.blobs.size(digest))).toBeUndefined();
  });

  test("a client has the last byte before the blob is durable, and a copy is not done until it is", async () => {
    const node = await PullingNode.start({ diskMs: 40 });
    const digest = await node.know(BLOB, ["eu"]);
    const storedSize = async (): Promise<number | undefined> => await node.blobs.size(digest);

    const sizes = await node.world.run(
      Promise.all([
        node.open(digest).then(wholeOf).then(storedSize),
        node.fetch.prefetch(digest, NEVER).then(storedSize),
      ]),
    );

    expect(sizes).toEqual([undefined, SIZE]);
  });

  test("a node that stops ends its transfers and their readers at once, and keeps what has arrived", async () => {
    const holders = [
      { region: "eu", distanceMs: 50 },
      { region: "us", distanceMs: 400 },
    ];
    const node = await PullingNode.start({ holders });
    const digest = await node.know(BLOB, ["eu"]);

    const blob = await node.open(digest);
    const reading = outcomeOf(wholeOf(blob));
    await node.world.runFor(3);
    expect(node.holder("eu").openReads).toBe(1);
    // One holder is being read from, and the other has not answered yet.
    expect(node.holder("us").questions).toBe(1);
    const stoppedMs = node.world.nowMs;
    await node.world.run(node.fetch.stop());

    expect(node.world.nowMs - stoppedMs).toBe(0);
    expect(refusal(await node.world.run(reading)).code).toBe("UNAVAILABLE");
    expect(node.holder("eu").openReads).toBe(0);
    expect(await node.world.run(node.disk.staged())).toEqual([
      { name: partialName(digest), size: 3 * RPC_BLOB_CHUNK_BYTES },
    ]);
    expect((await refusalOfOpening(node, node.fetch.open(REPO, digest, NEVER))).code).toBe("UNAVAILABLE");
  });
});

describe("any mixture of faults", () => {
  test.each(Array.from({ length: 60 }, (_, index) => index + 1))(
    "ends every read in the right bytes or in an error, and leaves the correct blob or none (seed %i)",
    async (seed) => {
      const holders = ["eu", "us", "sa"].map((region, index) => ({ region, distanceMs: 10 + 60 * index }));
      const node = await PullingNode.start({ seed, holders, diskMs: [0.1, 5, 40][seed % 3] ?? 0 });
      const chance = node.world.prngFor("faults");
      const size = chance.pick([1, 5_000, CHUNK, CHUNK + 1, 3 * CHUNK, SIZE]);
      const blob = bytesOf(size, `blob ${seed}`);
      const digest = await node.know(blob, []);
      const flips: number[] = [];
      for (const holder of node.holders) {
        const flip = chance.chance(1 / 3) ? chance.integer(0, size - 1) : undefined;
        if (flip !== undefined) flips.push(flip);
        holder.put(blob, flip === undefined ? blob : flipped(blob, flip));
        if (chance.chance(1 / 6)) holder.announces = chance.integer(0, 2 * size);
        if (chance.chance(1 / 6)) holder.silentFrom = chance.integer(0, size);
        holder.chunkBytes = chance.pick([1_000, 65_536, 262_144]);
        holder.breaksAt = Array.from({ length: chance.integer(0, 4) }, () => chance.integer(0, size));
        node.world.after(chance.integer(0, 200), () => (holder.isReachable = chance.chance(5 / 6)));
        node.world.after(chance.integer(200, 2_000), () => (holder.isReachable = chance.chance(5 / 6)));
      }

      const readings = Array.from({ length: 6 }, async () => {
        await node.timers.sleep(chance.integer(0, 3_000));
        const start = chance.integer(0, size);
        const span = chance.chance(1 / 2) ? { start: 0, end: size } : { start, end: chance.integer(start, size) };
        const paceMs = chance.pick([0, 1, 500]);
        const opened = await node.fetch.open(REPO, digest, NEVER);
        const isTold = opened.size === size;
        const reading = isTold ? bytesIn(opened, span, async () => await node.timers.sleep(paceMs)) : wholeOf(opened);
        const outcome = await outcomeOf(reading);
        await opened.close();
        if (!isTold) expect(outcome).toEqual({ error: expect.any(RegistryError) });
        // The client verifies a range that stops before the end.
        const mayBeWrong = span.end < size && flips.some((at) => span.start <= at && at < span.end);
        if ("bytes" in outcome && !mayBeWrong) {
          expect(outcome.bytes.equals(blob.subarray(span.start, span.end))).toBe(true);
        }
        return outcome;
      });
      const outcomes = await node.world.run(Promise.allSettled(readings));
      for (let waits = 0; node.telemetry.valueOf("meridian_blob_fetches_in_progress") > 0; waits += 1) {
        expect(waits).toBeLessThan(200);
        await node.world.runFor(10_000);
      }
      await node.world.runFor(1_000);

      for (const outcome of outcomes) {
        if (outcome.status === "rejected") expect(outcome.reason).toBeInstanceOf(RegistryError);
        else if ("error" in outcome.value) expect(outcome.value.error).toBeInstanceOf(RegistryError);
      }
      const wasInterrupted = node.telemetry.valueOf("meridian_blob_fetches_total", { result: "unavailable" }) > 0;
      const staged = await node.world.run(node.disk.staged());
      expect(staged.filter(({ name }) => !wasInterrupted || name !== partialName(digest))).toEqual([]);
      expect(node.openBlobs()).toBe(0);
      expect(node.holders.map(({ openReads }) => openReads)).toEqual([0, 0, 0]);
      const stored = await node.world.run(node.blobs.open(digest));
      if (stored === undefined) return;
      // A blob in memory needs no open file.
      expect(node.openBlobs()).toBe(stored.stamp === "memory" ? 0 : 1);
      const kept = await node.world.run(bytesIn({ ...stored, source: "local" }, { start: 0, end: stored.size }));
      expect(kept.equals(blob)).toBe(true);
    },
  );
});
