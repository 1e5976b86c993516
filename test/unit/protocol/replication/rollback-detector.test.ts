import { describe, expect, test } from "vitest";
import {
  ASK_RETRY_MS,
  CONFIRM_TIMEOUT_MS,
  RollbackDetector,
  type RollbackEffect,
} from "../../../../nodes/protocol/replication/rollback-detector.ts";

type LinkState = "connecting" | "reachable" | "unreachable";

function looked(machine: RollbackDetector, nowMs: number, members: Readonly<Record<string, LinkState>>) {
  const views = Object.entries(members).map(([peer, reachability]) => ({
    peer,
    reachability,
    isGone: peer.startsWith("gone"),
  }));
  const witnesses = views.flatMap(({ peer, isGone }) => (isGone || peer.startsWith("seed") ? [] : [peer]));
  return machine.step({ kind: "members", members: views, witnesses, nowMs });
}

function told(machine: RollbackDetector, nowMs: number, peer: string, said: { head: number; witnesses?: string[] }) {
  return machine.step({ kind: "answered", peer, node: peer, witnesses: [], ...said, nowMs });
}

function unconfirmedBy(node: string): RollbackEffect {
  return { kind: "settle", doubt: { kind: "unconfirmed", unheard: [node] } };
}

const INTACT: RollbackEffect = { kind: "settle", doubt: undefined };

describe("a node that has written before", () => {
  test("asks every peer it can reach, each once", () => {
    const fra = new RollbackDetector(5, 0);
    const first = looked(fra, 10, { iad: "reachable", sin: "connecting" });
    const again = looked(fra, 20, { iad: "reachable", sin: "reachable" });

    expect(first).toEqual([
      { kind: "ask", peer: "iad" },
      { kind: "wake", atMs: CONFIRM_TIMEOUT_MS },
    ]);
    expect(again).toEqual([
      { kind: "ask", peer: "sin" },
      { kind: "wake", atMs: CONFIRM_TIMEOUT_MS },
    ]);
  });

  test("may write as soon as all have answered and none knows more of its ops than it does", () => {
    const fra = new RollbackDetector(5, 0);
    looked(fra, 10, { iad: "reachable", sin: "reachable" });
    told(fra, 90, "iad", { head: 5 });

    expect(told(fra, 170, "sin", { head: 2 })).toEqual([INTACT]);
  });

  test("lets a write wait for an unreachable member for a limited time, and then gives up its origin", () => {
    const fra = new RollbackDetector(5, 0);
    looked(fra, 10, { iad: "reachable", sin: "unreachable" });
    told(fra, 90, "iad", { head: 5 });
    const first = fra.step({ kind: "write", nowMs: 100 });

    expect(first).toEqual([{ kind: "wake", atMs: CONFIRM_TIMEOUT_MS }]);
    expect(fra.step({ kind: "woke", nowMs: CONFIRM_TIMEOUT_MS })).toEqual([unconfirmedBy("sin")]);
  });

  test("also waits for a member that joined after its backup was made", () => {
    const fra = new RollbackDetector(5, 0);
    looked(fra, 10, { iad: "reachable" });

    expect(told(fra, 90, "iad", { head: 5, witnesses: ["sin"] })).toEqual([{ kind: "wake", atMs: CONFIRM_TIMEOUT_MS }]);
    expect(fra.step({ kind: "write", nowMs: CONFIRM_TIMEOUT_MS })).toEqual([unconfirmedBy("sin")]);
  });

  test("keeps its origin when only a seed is silent that is no member's address", () => {
    const fra = new RollbackDetector(5, 0);
    looked(fra, 10, { iad: "reachable", seed: "unreachable" });

    expect(told(fra, CONFIRM_TIMEOUT_MS, "iad", { head: 5 })).toEqual([INTACT]);
  });

  test.each(["iad", "seed"])("gives up its origin at the first write, without any answer from %s", (peer) => {
    const fra = new RollbackDetector(5, 0);
    looked(fra, 10, { [peer]: "unreachable" });

    expect(fra.step({ kind: "woke", nowMs: CONFIRM_TIMEOUT_MS })).toEqual([]);
    expect(fra.step({ kind: "write", nowMs: 60_000 })).toEqual([unconfirmedBy(peer)]);
  });

  test("keeps asking while nothing is to be written, and repeats the questions that failed", () => {
    const fra = new RollbackDetector(5, 0);
    looked(fra, 10, { iad: "reachable" });
    const failed = fra.step({ kind: "failed", peer: "iad", nowMs: CONFIRM_TIMEOUT_MS + 1 });
    const woken = fra.step({ kind: "woke", nowMs: CONFIRM_TIMEOUT_MS + 1 + ASK_RETRY_MS });

    expect(failed).toEqual([{ kind: "wake", atMs: CONFIRM_TIMEOUT_MS + 1 + ASK_RETRY_MS }]);
    expect(woken).toEqual([{ kind: "ask", peer: "iad" }]);
    expect(told(fra, CONFIRM_TIMEOUT_MS + 600, "iad", { head: 0 })).toEqual([INTACT]);
  });

  test("learns from the first peer that knows more of its ops that its directory was restored from a backup", () => {
    const fra = new RollbackDetector(5, 0);
    looked(fra, 10, { iad: "reachable", sin: "connecting" });

    expect(told(fra, 90, "iad", { head: 8 })).toEqual([
      { kind: "settle", doubt: { kind: "contradicted", retained: 8 } },
    ]);
    expect(told(fra, 91, "sin", { head: 9 })).toEqual([]);
  });

  test("also asks nodes that have left or were evicted, but does not depend on their answers", () => {
    const fra = new RollbackDetector(5, 0);
    const first = looked(fra, 10, { "gone-1": "reachable", "gone-2": "unreachable" });
    const failed = fra.step({ kind: "failed", peer: "gone-1", nowMs: CONFIRM_TIMEOUT_MS - 1 });

    expect(first).toEqual([
      { kind: "ask", peer: "gone-1" },
      { kind: "wake", atMs: CONFIRM_TIMEOUT_MS },
    ]);
    expect(failed).toEqual([{ kind: "wake", atMs: CONFIRM_TIMEOUT_MS }]);
    expect(fra.step({ kind: "woke", nowMs: CONFIRM_TIMEOUT_MS })).toEqual([INTACT]);
  });

  test("may write at once when no other node is configured", () => {
    const fra = new RollbackDetector(5, 0);

    expect(looked(fra, 10, {})).toEqual([INTACT]);
  });
});
