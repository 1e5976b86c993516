import { deflateRawSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { loadProto } from "../../../nodes/codec/load-proto.ts";
import { pack, unpack } from "../../../nodes/codec/pack.ts";
import { pullFrameToMessage } from "../../../nodes/codec/replication.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { RPC_MESSAGE_BYTES_MAX } from "../../../shared/limits.ts";
import { openMetadata } from "../../support/fixtures/metadata-fixture.ts";
import { tagMoves } from "../../support/fixtures/tag-moves.ts";

const { metadata } = loadProto();
/** Each tag has a manifest of its own, as in most pushes. */
const EACH_ITS_OWN = { all: 3_000, perRepository: 200 };

describe("packed changes", () => {
  test("are unchanged after packing and unpacking", () => {
    const changes = [Uint8Array.of(1), Uint8Array.of(1, 2, 3), new Uint8Array(70_000).fill(9)];

    expect(unpack(pack(changes))).toEqual(changes);
    expect(unpack(pack([]))).toEqual([]);
  });

  test("may be empty, because an unreadable op is held and passed on like any other", () => {
    expect(unpack(pack([new Uint8Array()]))).toEqual([new Uint8Array()]);
  });

  test.each([
    ["bytes that are no pack", Buffer.from("not packed")],
    ["a pack that ends early", pack([new Uint8Array(500).fill(7)]).subarray(0, -3)],
    ["a count without changes", deflateRawSync(Uint8Array.of(5))],
    ["something after the last change", deflateRawSync(Uint8Array.of(1, 1, 9, 9))],
    ["more changes than anybody packs", pack(Array.from({ length: 8_193 }, () => Uint8Array.of(1)))],
  ])("are refused when they are %s", (_what, packed) => {
    expect(() => unpack(packed)).toThrow(MalformedBytesError);
  });

  test("are refused before they fill the memory", () => {
    const bomb = deflateRawSync(new Uint8Array(RPC_MESSAGE_BYTES_MAX + 1));

    expect(bomb.length).toBeLessThan(RPC_MESSAGE_BYTES_MAX);
    expect(() => unpack(bomb)).toThrow(MalformedBytesError);
  });
});

test.each([
  { how: "from the log", opLogOpsMax: 100_000 },
  { how: "from the live index", opLogOpsMax: 10 },
])(
  "a catch-up $how costs at most a tenth more than its compressed content, plus 14 bytes per origin",
  async ({ how, opLogOpsMax }) => {
    const source = await openMetadata(new SimKv(), "eu", { opLogOpsMax });
    for (const batch of tagMoves(3_000, EACH_ITS_OWN)) await source.applyRemote({ kind: "ops", batch });

    let wire = 0;
    const brought: Uint8Array[] = [];
    for await (const frame of source.missing(new VersionVector())) {
      wire += metadata.Pull.responseSerialize(pullFrameToMessage(frame)).length;
      if (frame.kind === "ops") brought.push(...frame.batch.ops);
      if (frame.kind === "live") brought.push(...frame.changes);
    }

    const compressed = deflateRawSync(Buffer.concat(brought)).length;
    console.log(`a catch-up ${how}: ${wire} bytes, ${(wire / compressed).toFixed(3)} times its compressed content`);
    expect(brought.length).toBeGreaterThan(2_000);
    expect(wire).toBeLessThanOrEqual(1.1 * compressed + 14);
  },
);
