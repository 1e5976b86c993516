import { describe, expect, test } from "vitest";

import { Sessions } from "../../../../cluster-sim/checkers/sessions.ts";
import { Findings } from "../../../../cluster-sim/model/findings.ts";
import { Oracle } from "../../../../cluster-sim/model/oracle.ts";
import { parseNodeId, parseOrigin, parseRegion } from "../../../../shared/cluster/identity.ts";
import { encodeCausalToken } from "../../../../shared/crdt/causal-token.ts";
import { encodeChange, opOf } from "../../../../shared/crdt/change.ts";
import { hlcOf } from "../../../../shared/crdt/hlc.ts";
import type { RegisterKey, Version } from "../../../../shared/crdt/register.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../../shared/oci/reference.ts";

const KEY: RegisterKey = { kind: "tag", repo: parseRepositoryName("shop/api"), tag: parseTag("v1") };
const EU = parseOrigin("00000000000000e1");
const US = parseOrigin("00000000000000a2");

function version(origin: typeof EU, seq: number, at: number): Version {
  const author = { node: parseNodeId("n1"), region: parseRegion("eu"), actor: "tester" };
  const value = { kind: "tag", digest: digestOf(Buffer.from(`${origin} ${seq}`)) } as const;
  return { dot: { origin, seq }, hlc: hlcOf(BigInt(at)), author, value };
}

/** `seen`: what the writer knew of the register. */
function op(written: Version, seen: readonly Version[] = []): Uint8Array {
  return encodeChange(opOf(KEY, written, new Map(seen.map(({ dot }) => [dot.origin, dot.seq]))));
}

describe("the expected result of all ops", () => {
  const first = version(EU, 1, 10);
  const later = version(EU, 2, 20);
  const apart = version(US, 1, 15);

  test("contains every version that no other writer had seen, in whatever order they are learned", () => {
    for (const order of [
      [op(first), op(later, [first]), op(apart, [first])],
      [op(apart, [first]), op(later, [first]), op(first)],
    ]) {
      const oracle = new Oracle();
      for (const bytes of order) oracle.learn(bytes);

      expect(oracle.register(KEY)).toEqual({
        versions: [apart, later],
        context: new Map([
          [EU, 2],
          [US, 1],
        ]),
      });
      expect(oracle.winner(KEY)).toEqual(later);
    }
  });

  test("lists a repeated push unless a later repeat, whose op is lost, lives on in a copied history", () => {
    const repeat = (origin: typeof EU, seq: number, at: number): Version => ({
      ...version(origin, seq, at),
      value: { kind: "tag", digest: digestOf(Buffer.from(`${EU} 1`)), repeats: first.hlc },
    });
    const [kept, lost] = [repeat(EU, 2, 20), repeat(US, 1, 30)];
    const oracle = new Oracle();
    for (const bytes of [op(first), op(kept, [first]), op(lost, [kept])]) oracle.learn(bytes);
    oracle.lose(({ origin }) => origin === EU);
    const listedIf = (isCopied: boolean) => oracle.movesOf(KEY, () => isCopied).map((move) => move.version.dot);

    expect(listedIf(false)).toEqual([kept.dot, first.dot]);
    expect(listedIf(true)).toEqual([first.dot]);
  });

  test("is the last write that had seen all others, however wrong its clock", () => {
    const oracle = new Oracle();
    const last = version(US, 2, 1);
    for (const bytes of [op(first), op(later, [first]), op(last, [later])]) oracle.learn(bytes);

    expect(oracle.winner(KEY)).toEqual(last);
  });

  test("reveals a dot that stands for two contents", () => {
    const oracle = new Oracle();

    expect(oracle.learn(op(first))).toEqual({ dot: first.dot, isNew: true, isSame: true });
    expect(oracle.learn(op(first))).toEqual({ dot: first.dot, isNew: false, isSame: true });
    expect(oracle.learn(op(version(EU, 1, 11)))).toEqual({ dot: first.dot, isNew: false, isSame: false });
  });
});

test("a client whose latest op is lost keeps the earlier ones in its token", () => {
  const [kept, lost] = [version(EU, 1, 10), version(EU, 2, 20)];
  const oracle = new Oracle();
  for (const bytes of [op(kept), op(lost, [kept])]) oracle.learn(bytes);
  const sessions = new Sessions(oracle, new Findings(() => undefined));
  sessions.read("client", KEY, encodeCausalToken([lost.dot]), []);

  oracle.lose(({ seq }) => seq === kept.dot.seq);
  sessions.lost("n1");

  expect(sessions.seenBy("client")).toBe(encodeCausalToken([kept.dot]));
});
