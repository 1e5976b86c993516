import { expect, test } from "vitest";
import {
  amongReachable,
  type LagJsonEntry,
  linksOf,
  regionsOf,
  stateOfMember,
  worstLagMs,
} from "../../../nodes/console/overview/topology.ts";

const WELL = { reachable: true, pendingOps: 0, lagMs: 0, roundTripMs: 80 };

function regions(...names: string[]) {
  return regionsOf(
    names.map((region) => ({ region, address: region, self: false, reachability: "reachable", forMs: 0 })),
  );
}

function entry(source: string, target: string, fields: Partial<LagJsonEntry>): LagJsonEntry {
  return { source, target, sourceRegion: source, targetRegion: target, ...fields };
}

test.each([
  ["its round trip", WELL, WELL, { label: "80 ms", tone: "good", backlog: "" }],
  [
    "bytes, and their direction",
    WELL,
    { ...WELL, pendingBytes: 1536 },
    { backlog: "1.5 KiB to copy", source: { name: "us" } },
  ],
  ["no throughput before one is measured", WELL, WELL, { throughput: "", throughputByDirection: "not measured" }],
  [
    "the throughput of each direction",
    WELL,
    { ...WELL, throughputBytesPerSecond: 40 * 1024 * 1024 },
    { throughput: "40 MiB/s", throughputByDirection: "eu → us not measured, us → eu 40 MiB/s" },
  ],
  ["a long lag", { ...WELL, pendingOps: 3, lagMs: 12_000 }, WELL, { tone: "warn", backlog: "12 s behind" }],
  ["that one direction fails", WELL, { reachable: false }, { label: "degraded" }],
  ["a cut that only one end can report", {}, { reachable: false }, { label: "unreachable" }],
  ["that neither end answers", {}, {}, { label: "unknown" }],
])("a link shows %s", (_, forth, back, link) => {
  expect(linksOf(regions("eu", "us"), [entry("eu", "us", forth), entry("us", "eu", back)])).toMatchObject([link]);
});

test("a single region is in the centre, and the labels between four do not coincide", () => {
  const labels = linksOf(regions("a", "b", "c", "d"), []).map(
    ({ labelAt: { x, y } }) => `${Math.round(x)} ${Math.round(y)}`,
  );

  expect(regions("eu")).toMatchObject([{ x: 50, y: 50 }]);
  expect(new Set(labels).size).toBe(6);
});

test("the lag of reachable nodes leaves out how far they are behind an unreachable one", () => {
  const members = (["reachable", "reachable", "unreachable"] as const).map((reachability, index) => ({
    node: `n${index}`,
    address: "",
    self: index === 0,
    reachability,
    forMs: 0,
  }));
  const lag = [entry("n1", "n0", { ...WELL, lagMs: 200 }), entry("n2", "n0", { reachable: false, lagMs: 60_000 })];

  expect(worstLagMs(amongReachable(lag, members))).toBe(200);
});

test("a member is called healthy only if it has reported its state", () => {
  const silent = { node: "ap-1", address: "ap-1:7000", self: false, reachability: "reachable", forMs: 0 } as const;
  const tooOld = { node: "ap-1", protocol: 3, protocolNeeded: 4 };

  expect(stateOfMember({ ...silent, uptimeMs: 1 })).toEqual({ label: "healthy", tone: "good" });
  expect(stateOfMember(silent)).toEqual({ label: "no response", tone: "warn" });
  expect(stateOfMember({ ...silent, reachability: "unreachable", tooOld })).toEqual({ label: "too old", tone: "bad" });
});
