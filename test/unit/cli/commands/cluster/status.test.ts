import { expect, test } from "vitest";
import { statusText, workersTable } from "../../../../../nodes/cli/commands/cluster/status.ts";
import type { ClusterJson, LagJson } from "../../../../../shared/api/cluster.ts";

function textOf(cluster: ClusterJson, lag: LagJson["entries"] = []): string {
  return statusText({ cluster, lag, conflicts: { conflicts: [] } });
}

test("ops that a node could not apply raise an alarm that says what to do", () => {
  const since = "2026-01-01T00:00:00.000Z";
  const cluster: ClusterJson = {
    cluster: "meridian",
    node: "eu-1",
    region: "eu",
    members: [],
    unapplied: [
      { reason: "unknown", origin: "01a00cc2937126aa", changes: 7, first: 41, since },
      { reason: "failed", changes: 1, since },
    ],
  };

  const alarms = textOf(cluster)
    .split("\n")
    .filter((line) => line.startsWith("!"));

  expect(alarms).toEqual([
    "! 7 changes of origin 01a00cc2937126aa, the first of them number 41, are stored but not applied: a later version wrote them; upgrade this node, and it applies them when it starts",
    "! 1 changes are stored but not applied: this version fails on them; report this bug, and run a version that does not",
  ]);
});

test("the progress of a node's scrubber is shown, and lost blobs raise an alarm", () => {
  const head = { cluster: "meridian", node: "eu-1", region: "eu", members: [] };
  const round = { underWay: true, blobs: 120, bytes: 3 * 2 ** 30, rotten: 2, lost: 1 } as const;
  const linesOf = (cluster: ClusterJson): readonly string[] =>
    textOf(cluster)
      .split("\n")
      .filter((line) => line.startsWith("scrubbing") || line.startsWith("!"));

  expect(linesOf({ ...head, scrub: { ...round, since: "2026-01-01T00:00:00.000Z" } })).toEqual([
    "scrubbing: 120 blobs checked (3GiB) in the round since 2026-01-01T00:00:00.000Z, 2 corrupt",
    "! 1 blob missing or corrupt on eu-1; the node fetches them as soon as it reaches one that has them",
  ]);
  expect(linesOf({ ...head, scrub: { underWay: false, blobs: 0, bytes: 0, rotten: 0, lost: 0 } })).toEqual([
    "scrubbing: not begun",
  ]);
});

test("changes that a node has parked raise an alarm that says why and what to do", () => {
  const cluster: ClusterJson = {
    cluster: "meridian",
    node: "eu-1",
    region: "eu",
    members: [],
    parked: [
      {
        origin: "01a00cc2937126aa",
        reason: "clock",
        since: "2026-01-01T00:00:00.000Z",
        from: 3,
        kept: 2,
        until: "2026-01-01T01:00:00.000Z",
      },
      {
        origin: "02a00cc2937126aa",
        reason: "equivocation",
        since: "2026-01-01T00:00:00.000Z",
        from: 3,
        kept: 1,
        proof: "up to change 2: aa here, bb there",
      },
    ],
  };

  const alarms = textOf(cluster)
    .split("\n")
    .filter((line) => line.startsWith("!"));

  expect(alarms).toEqual([
    "! 2 changes of origin 01a00cc2937126aa are held back: its clock was far ahead; meridian release 01a00cc2937126aa --node eu-1 merges them now",
    "! 1 changes of origin 02a00cc2937126aa are held back: it sent two histories, up to change 2: aa here, bb there; meridian release 02a00cc2937126aa --node eu-1 merges them now",
  ]);
});

test("a node that was evicted or has left is not counted, and does not prevent the report that all nodes know the same", () => {
  const here = { address: "127.0.0.1:7001", reachability: "reachable", forMs: 0, stateHash: "5c" } as const;
  const gone = { address: "127.0.0.1:7003", self: false, reachability: "unreachable", forMs: 0 } as const;
  const cluster: ClusterJson = {
    cluster: "meridian",
    node: "eu-1",
    region: "eu",
    members: [
      { ...here, node: "eu-1", self: true, status: "alive" },
      { ...here, node: "us-1", self: false, status: "alive" },
      { ...gone, node: "ap-1", status: "evicted" },
      { ...gone, node: "ap-2", status: "left" },
    ],
  };

  const text = textOf(cluster);

  expect(text).toContain("2 of 2 nodes reachable, all nodes agree");
  expect(text).not.toContain("ap-");
});

test("a node that was evicted reports that itself", () => {
  const here = { address: "127.0.0.1:7001", reachability: "reachable", forMs: 0 } as const;
  const members = [
    { ...here, node: "us-1", self: true, status: "evicted" },
    { ...here, node: "eu-1", self: false, status: "alive" },
  ] as const;

  const text = textOf({ cluster: "meridian", node: "us-1", region: "us", members: [...members] });

  expect(text).toContain(
    "! us-1 was evicted from the cluster, and no other node takes its changes; to take it back, run meridian members admit us-1 against another node",
  );
});

test("a node that is too old is called that, with what to do, even if it is known only by its address", () => {
  const tooOld = { node: "ap-1", protocol: 7, protocolNeeded: 8 };
  const old = { address: "127.0.0.1:7003", self: false, reachability: "unreachable", forMs: 0, tooOld } as const;

  const text = textOf({ cluster: "meridian", node: "eu-1", region: "eu", members: [old] });

  expect(text.split("\n").filter(Boolean).slice(2)).toEqual([
    expect.stringMatching(/^- +127\.0\.0\.1:7003 +too old /),
    "! ap-1 is too old: it speaks peer protocol 7, and the cluster needs 8; " +
      "the others exchange nothing with it, but it still answers clients: stop it, and upgrade it",
  ]);
});

test("an address that has never answered is listed with what to do if no node lives there", () => {
  const unheard = { address: "127.0.0.1:7081", self: false, reachability: "unreachable", forMs: 0 } as const;

  const text = textOf({ cluster: "meridian", node: "eu-1", region: "eu", members: [unheard] });

  expect(text).toContain(
    "127.0.0.1:7081 has never answered, so its region is not known; if there is no node there any more",
  );
});

const AT = "2026-01-01T00:00:00.000Z";
const BARE_CLUSTER = { cluster: "meridian", node: "eu-1", region: "eu", members: [] };
const WEBHOOKS = [{ endpoint: "1 (http://hook)", failures: 5, error: "500", waitingSince: AT }];
const WITH_WORKERS: ClusterJson = {
  ...BARE_CLUSTER,
  members: [
    {
      node: "eu-1",
      address: "eu:7000",
      self: true,
      reachability: "reachable",
      forMs: 0,
      uptimeMs: 1,
      webhooks: WEBHOOKS,
    },
  ],
  webhooks: WEBHOOKS,
  workers: [
    { name: "accounts", state: "failing", backlog: 0, failures: 2, lastError: { at: AT } },
    { name: "copy-blobs", state: "busy", backlog: 12, failures: 0 },
    { name: "placement", state: "failing", backlog: 1, failures: 3, lastError: { at: AT, message: "EIO\n" } },
    { name: "webhook-1", state: "failing", backlog: 0, failures: 5, lastError: { at: AT, message: "500" } },
  ],
};

test("a worker raises one alarm when it has failed three times in a row", () => {
  expect(textOf(WITH_WORKERS).match(/^!.*/gm)).toEqual([
    `! webhook 1 (http://hook) fails: 500; events wait since ${AT} (attempts: 5)`,
    "! worker placement has failed 3 times in a row: EIO\uFFFD",
  ]);
});

test("late events raise an alarm, unless their webhook has one of its own", () => {
  const member = { address: "us:7000", self: false, reachability: "reachable", forMs: 0, uptimeMs: 1 } as const;
  const webhooks = [
    { endpoint: "1 (http://down)", failures: 5, error: "500", waitingSince: AT },
    { endpoint: "2 (http://slow)", failures: 0 },
  ];
  const lateEvents = ["resident-events", "webhook-1", "webhook-2"].map((worker) => ({ worker, delayMs: 42_000 }));
  const members = [
    { ...member, node: "us-1", webhooks, lateEvents },
    { ...member, node: "us-2" },
  ];

  expect(textOf({ ...BARE_CLUSTER, members }).match(/^!.*/gm)).toEqual([
    `! webhook 1 (http://down) of us-1 fails: 500; events wait since ${AT} (attempts: 5)`,
    "! image.resident events of us-1 are 42s late; meridian status --verbose --node us-1 shows the worker resident-events",
    "! events for webhook 2 (http://slow) of us-1 are 42s late; the endpoint has to answer faster, or subscribe to fewer events",
  ]);
});

test("the table of workers shows the last error of each", () => {
  expect(workersTable(WITH_WORKERS).trim().split("\n")).toEqual([
    "WORKER      STATE    BACKLOG  FAILED AT                 LAST ERROR",
    `accounts    failing        0  ${AT}  (shown to administrators)`,
    "copy-blobs  busy          12  -                         -",
    `placement   failing        1  ${AT}  EIO\uFFFD`,
    `webhook-1   failing        0  ${AT}  500`,
  ]);
});

test("the checksum is explained, and that of no content reads as empty", () => {
  const members = Object.entries({ "eu-1": "0".repeat(64), "us-1": "0a".repeat(32) }).map(
    ([node, stateHash]) =>
      ({ node, stateHash, address: node, self: false, reachability: "reachable", forMs: 0 }) as const,
  );

  const text = textOf({ cluster: "meridian", node: "eu-1", region: "eu", members });

  expect(text).toMatch(/eu-1 .* empty .*\n.* us-1 .* 0a0a0a0a .*\n\nCONTENT is a checksum/);
});

test("the throughput from and to each peer is shown only where it was measured", () => {
  const members = ["eu-1", "us-1", "ap-1", "sa-1"].map(
    (node) => ({ node, address: node, self: node === "eu-1", reachability: "reachable", forMs: 0 }) as const,
  );
  const entries = [
    { source: "us-1", target: "eu-1", throughputBytesPerSecond: 2048 },
    { source: "eu-1", target: "us-1", throughputBytesPerSecond: 1024 },
    { source: "eu-1", target: "ap-1", throughputBytesPerSecond: 3072 },
    { source: "sa-1", target: "us-1", throughputBytesPerSecond: 4096 },
    { source: "sa-1", target: "eu-1" },
  ].map((entry) => ({ ...entry, sourceRegion: "", targetRegion: "" }));

  const text = textOf({ cluster: "meridian", node: "eu-1", region: "eu", members }, entries);

  const [head = "", ...rows] = text.split("\n").slice(2, 7);
  expect(rows.map((row) => row.slice(head.indexOf("THROUGHPUT")))).toEqual([
    "-",
    "2KiB/s in, 1KiB/s out",
    "3KiB/s out",
    "not measured",
  ]);
});

test("the count of copies says that it leaves out an address that has never answered", () => {
  const unheard = { address: "us:7000", self: false, reachability: "unreachable", forMs: 0 } as const;
  const counts = { underReplicated: 0, unavailable: 0 };
  const copies = { ...counts, awaitingFirstPolicy: false, stale: false, images: [], paused: [], unreachable: [] };

  expect(textOf({ ...BARE_CLUSTER, members: [unheard], copies })).toContain(
    "every image has enough; not counting us:7000",
  );
});
