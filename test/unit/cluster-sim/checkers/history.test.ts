import { describe, expect, test } from "vitest";
import { type Answered, checkHistory } from "../../../../cluster-sim/checkers/history.ts";
import { Findings } from "../../../../cluster-sim/model/findings.ts";
import { Oracle } from "../../../../cluster-sim/model/oracle.ts";
import { parseNodeId, parseOrigin, parseRegion } from "../../../../shared/cluster/identity.ts";
import { encodeCausalToken } from "../../../../shared/crdt/causal-token.ts";
import { encodeChange, opOf } from "../../../../shared/crdt/change.ts";
import { hlcOf } from "../../../../shared/crdt/hlc.ts";
import type { Version } from "../../../../shared/crdt/register.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../../shared/oci/reference.ts";

const KEY = { kind: "tag", repo: parseRepositoryName("shop/api"), tag: parseTag("v1") } as const;
const EU = parseOrigin("00000000000000e1");
const AUTHOR = { node: parseNodeId("eu-1"), region: parseRegion("eu"), actor: "tester" };

function version(seq: number): Version {
  const value = { kind: "tag", digest: digestOf(Buffer.from(`${seq}`)) } as const;
  return { dot: { origin: EU, seq }, hlc: hlcOf(BigInt(seq)), author: AUTHOR, value };
}

const FIRST = version(1);
const SECOND = version(2);

/** What two writes left in a log, the second over the first. */
function oracle(): Oracle {
  const known = new Oracle();
  known.learn(encodeChange(opOf(KEY, FIRST, new Map())));
  known.learn(encodeChange(opOf(KEY, SECOND, new Map([[EU, 1]]))));
  return known;
}

type Asked = { readonly client?: string; readonly node?: string; readonly beganMs: number; readonly endedMs: number };

function write({ dot, value }: Version, asked: Asked): Answered {
  return { kind: "write", client: "ann", node: "eu", key: KEY, token: encodeCausalToken([dot]), value, ...asked };
}

function read({ dot }: Version, asked: Asked, { isAfter = false, isPassedOn = false } = {}): Answered {
  const token = encodeCausalToken([dot]);
  return { kind: "read", client: "ann", node: "eu", key: KEY, token, isAfter, isPassedOn, ...asked };
}

function miss(asked: Asked, isAfter: boolean): Answered {
  return { kind: "miss", client: "ann", node: "eu", key: KEY, isAfter, isPassedOn: false, ...asked };
}

function found(history: readonly Answered[]): readonly string[] {
  const findings = new Findings(() => undefined);
  checkHistory(history, oracle(), findings);
  return findings.all.map(({ invariant }) => invariant);
}

const WRITTEN = [write(FIRST, { beganMs: 0, endedMs: 5 }), write(SECOND, { beganMs: 10, endedMs: 15 })];

describe("a history of client requests", () => {
  test("is valid when reads only move forward, and while they overlap with a newer write", () => {
    expect(
      found([
        ...WRITTEN,
        read(FIRST, { beganMs: 6, endedMs: 9 }),
        read(FIRST, { beganMs: 12, endedMs: 20 }),
        read(SECOND, { beganMs: 21, endedMs: 22 }),
        read(FIRST, { beganMs: 23, endedMs: 24, node: "us" }),
      ]),
    ).toEqual([]);
  });

  test("is valid when a node that forwarded one read answers the next from its own older state", () => {
    expect(
      found([
        ...WRITTEN,
        read(SECOND, { beganMs: 16, endedMs: 17, node: "us" }, { isAfter: true, isPassedOn: true }),
        read(FIRST, { beganMs: 18, endedMs: 19, node: "us", client: "bob" }),
      ]),
    ).toEqual([]);
  });

  test("is invalid when a forwarded read returns less than its client had already seen", () => {
    const answered = read(FIRST, { beganMs: 16, endedMs: 17, node: "us" }, { isAfter: true, isPassedOn: true });

    expect(found([...WRITTEN, answered])).toEqual(["I8 causality"]);
  });

  test("is valid in whatever order the nodes' logs were read", () => {
    const deletes = [1, 2, 3].map((seq): Version => ({ ...version(seq), value: { kind: "removed" } }));
    const known = new Oracle();
    for (const one of deletes.toReversed()) known.learn(encodeChange(opOf(KEY, one, new Map([[EU, one.dot.seq - 1]]))));
    const findings = new Findings(() => undefined);
    const history = deletes.flatMap((one, index) => [
      write(one, { beganMs: 10 * index, endedMs: 10 * index + 1 }),
      read(one, { beganMs: 10 * index + 2, endedMs: 10 * index + 3 }),
    ]);

    checkHistory(history, known, findings);

    expect(findings.all).toEqual([]);
  });

  test("is invalid when a node returns less than it has acknowledged", () => {
    expect(found([...WRITTEN, read(FIRST, { beganMs: 16, endedMs: 17 })])).toEqual(["I8 causality"]);
  });

  test("is invalid when another node returns less than its client had already seen", () => {
    const answered = read(FIRST, { beganMs: 16, endedMs: 17, node: "us" }, { isAfter: true });

    expect(found([...WRITTEN, answered])).toEqual(["I8 causality"]);
  });

  test.each([
    { by: "the node that acknowledged it", node: "eu", isAfter: false, findings: ["I8 causality"] },
    { by: "another node, to a client with a token", node: "us", isAfter: true, findings: ["I8 causality"] },
    { by: "another node, to a client without one", node: "us", isAfter: false, findings: [] },
  ])("has the findings $findings when a tag that nobody deleted is denied by $by", ({ node, isAfter, findings }) => {
    expect(found([...WRITTEN, miss({ beganMs: 16, endedMs: 17, node }, isAfter)])).toEqual(findings);
  });

  test("is invalid when an acknowledged write is in no node's log", () => {
    expect(found([write(version(3), { beganMs: 0, endedMs: 1 })])).toEqual(["I3 no lost acknowledged op"]);
  });
});
