import { expect, test } from "vitest";
import { type Fault, failuresOf, rpoMs, rtoMs, statsOf } from "../../../../cluster-sim/lab/drill/measures.ts";
import type { RequestRecord } from "../../../../cluster-sim/lab/request-log.ts";

const KILL: Fault = { command: "kill eu", startMs: 990, endMs: 1_000, downed: ["eu-1"] };

function failed(startMs: number, more: Partial<RequestRecord> = {}): RequestRecord {
  return {
    repository: "app",
    kind: "push",
    node: "us-1",
    region: "us",
    tag: "t",
    startMs,
    endMs: startMs + 100,
    ...more,
  };
}

function ok(startMs: number, more: Partial<RequestRecord> = {}): RequestRecord {
  return failed(startMs, { digest: "d", ...more });
}

test("availability leaves out only the failures at a node that the drill took down, or left without a path", () => {
  expect(statsOf([ok(0), failed(0), failed(0, { isNodeDown: true }), failed(0, { cause: "no-path" })])).toEqual({
    total: 2,
    failed: 1,
    p50Ms: 100,
    p99Ms: 100,
  });
});

test.each([
  ["ends with the first success that began after the fault", [ok(950), ok(1_200), ok(2_000)], 300],
  ["includes a relapse", [ok(1_200), failed(2_000), ok(3_000)], 2_100],
  ["is that of the slowest node", [ok(1_200), ok(1_200, { node: "ap-1", endMs: 5_000 })], 4_000],
  ["is infinite when pulls never recover", [failed(1_200, { kind: "pull" }), ok(2_000)], Number.POSITIVE_INFINITY],
  ["leaves out a pull with no path to a holder", [ok(1_200), failed(2_000, { kind: "pull", cause: "no-path" })], 300],
  ["leaves out a pull of an expired tag", [ok(1_200), failed(2_000, { kind: "pull", cause: "retention" })], 300],
  [
    "is infinite when one kind of image never recovers, although others do",
    [failed(1_200, { pattern: "prod/app:v*" }), ok(2_000, { pattern: "ci/job:*" })],
    Number.POSITIVE_INFINITY,
  ],
  ["ends with the first success to end", [ok(1_100, { endMs: 9_000 }), ok(1_200)], 300],
  ["is unknown without requests", [ok(0)], undefined],
])("the RTO %s", (_, requests, expected) => {
  expect(rtoMs([KILL], requests)).toBe(expected);
});

test("failures are counted by their kind, client and cause", () => {
  const noPath = failed(0, { kind: "pull", cause: "no-path" });

  expect(failuresOf([ok(0), failed(0, { cause: "node-down" }), noPath, noPath, { ...noPath, from: "eu" }])).toEqual([
    { kind: "pull", cause: "no-path", count: 2 },
    { kind: "push", cause: "node-down", count: 1 },
    { kind: "pull", from: "eu", cause: "no-path", count: 1 },
  ]);
});

test("the RTO runs on when only the next step ends the outage", () => {
  const restart = { command: "restart eu", startMs: 5_000, endMs: 6_000, downed: [] };

  expect(rtoMs([KILL, restart], [failed(2_000), ok(6_100)])).toBe(5_200);
});

test("the RTO of a region's clients ends when any node serves them", () => {
  const requests = [failed(1_100, { from: "eu", node: "eu-1" }), failed(1_500, { from: "eu", node: "" })];

  expect(rtoMs([KILL], [...requests, ok(2_000, { from: "eu" })])).toBe(1_100);
});

test("the RTO is unknown when a disk was freed before any request", () => {
  const faults = ["fill eu", "free eu"].map((command) => ({ command, startMs: 1_000, endMs: 1_000, downed: [] }));

  expect(rtoMs(faults, [ok(2_000)])).toBeUndefined();
});

test("the RPO is the age of the oldest lost image at the fault, and 0 only if none is lost", () => {
  expect([[ok(700), ok(200)], [ok(950)], []].map((lost) => rpoMs(lost, [KILL], 9_000))).toEqual([700, 1, 0]);
});

test.each([
  ["unknown when the fault was undone before any request", "restart eu", undefined],
  ["measured when another fault followed at once", "kill ap", 200],
])("the RTO is %s", (_, command, expected) => {
  expect(rtoMs([KILL, { command, startMs: 1_000, endMs: 2_000, downed: [] }], [ok(2_100)])).toBe(expected);
});
