import { expect, test } from "vitest";
import { parseOrigin } from "../../../../shared/cluster/identity.ts";
import {
  decodeHistoryGaps,
  gapsLeft,
  NO_GAPS,
  withPreceding,
  withSkipped,
} from "../../../../shared/crdt/history-gaps.ts";
import { encodeVersionVector, VersionVector } from "../../../../shared/crdt/version-vector.ts";
import { ByteWriter } from "../../../../shared/encoding/bytes.ts";

const origin = parseOrigin("0123456789abcdef");
const upto = (seq: number): VersionVector => VersionVector.upto([[origin, seq]]);
const skippedUpto = (seq: number) => withPreceding(withSkipped(NO_GAPS, upto(seq), seq), upto(seq).entries());

test("the gaps of release 0.5.0 are read, with no preceding ops and with moves that may have expired", () => {
  const writer = new ByteWriter().writeBytes(encodeVersionVector(upto(3)));
  const bytes = writer.writeVarint(20).writeVarint(10).writeVarint(2).writeString(origin).finish();

  expect(decodeHistoryGaps(bytes)).toEqual({
    skipped: upto(3),
    untilMs: 20,
    inheritedMs: 10,
    round: 2,
    copiedFrom: [origin],
    preceding: new VersionVector(),
    mayBeExpired: true,
  });
});

test("after a copy, only the ops that precede the gaps of both nodes precede a gap", () => {
  expect(gapsLeft(skippedUpto(9), skippedUpto(3)).preceding.entries()).toEqual(upto(3).entries());
  expect(gapsLeft(skippedUpto(9), NO_GAPS).preceding.entries()).toEqual([]);
});

test("moves may have expired after a copy only if they may have at either node", () => {
  const expired = { ...NO_GAPS, mayBeExpired: true };

  expect(gapsLeft(skippedUpto(9), skippedUpto(3)).mayBeExpired).toBe(false);
  expect(gapsLeft(skippedUpto(9), expired).mayBeExpired).toBe(true);
  expect(gapsLeft(expired, NO_GAPS).mayBeExpired).toBe(true);
});
