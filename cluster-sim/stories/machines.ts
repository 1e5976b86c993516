/** Rows 22 to 50: clocks, disks and crashes. */
import { type NodeId, parseNodeId } from "../../shared/cluster/identity.ts";
import type { Fault } from "../faults/faults.ts";
import { bothWays, oneWay } from "../faults/lines.ts";
import { alsoTested, bug, type Row, story } from "./row.ts";
import { ask, every, FIVE, misses, N1, N2, N3, push, sees, type Telling, THREE, told } from "./telling.ts";

const YEAR_MS = 365 * 24 * 3_600_000;
/** Time from 1970 to the beginning of a simulated world, roughly. */
const ALL_TIME_MS = 56 * YEAR_MS;

/** Base of stories about disks that rot: every node has pulled the images, into files, and goes on pulling. */
const AGING = {
  forMs: 24_000,
  traffic: ["push-image", "pull", "pull", "read-tag"],
  trafficMs: 150,
  settings: { blobInlineBytesMax: 0 },
  work: [
    push(3_000, N1, 1),
    ...[5_000, 9_000, 20_000].flatMap((atMs) =>
      THREE.map((node) => ask("pull", atMs, node, { client: `puller at ${node}` })),
    ),
    ...THREE.map((node) => ask("pull", 22_000, node, { client: `puller at ${node}`, ends: "ok" })),
  ],
} as const satisfies Telling;

/** The next batch of the node fails, although its store has it. */
function failsLate(atMs: number, forMs: number, node: NodeId): Fault {
  const ailment = { kvWriteErrors: 1, kvFailedKept: 1 };
  return { kind: "ailment", name: "unwritable store", atMs, forMs, node, ailment };
}

function exits(span: { readonly fromMs: number; readonly everyMs: number; readonly count: number }): readonly Fault[] {
  return every(span, (atMs, index) => ({ kind: "exit", atMs, forMs: 100, node: THREE[index % 3] ?? N1 }));
}

/** Moments of story 32, far enough apart for a restarted node to take writes again. */
const TORN = { fromMs: 2_000, everyMs: 1_000, count: 12 };

export const MACHINES: readonly Row[] = [
  story(22, "clocks that are wrong by a little, by hours and by years", "I8 I19 I21", () =>
    told(22, { nodes: 5, aheadMs: [100, -100, 10_000, -3_600_000, 10 * YEAR_MS] }),
  ),
  story(23, "a clock that jumps an hour ahead and back", "I1 I8 I19", () =>
    told(23, {
      trafficMs: 200,
      settings: { opLogOpsMax: 16 },
      faults: [
        { kind: "cut", shape: "isolated", atMs: 4_900, forMs: 9_000, lines: bothWays([N3], [N1, N2]) },
        { kind: "clock", atMs: 5_000, node: N1, byMs: 3_600_000 },
        { kind: "clock", atMs: 9_000, node: N1, byMs: -3_600_000 },
      ],
      work: [
        push(1_000, N2, 4),
        push(5_001, N1, 3),
        push(5_001, N1, 3, { client: "hasty", tag: "new" }),
        ask("read-after", 5_500, N2, { client: "hasty", tag: "new", ends: "ok" }),
        ask("read-after", 7_000, N3, { client: "hasty", tag: "new", ends: "UNAVAILABLE" }),
        push(16_000, N1, 5, { client: "patient", tag: "after" }),
        ask("read-after", 17_000, N3, { client: "patient", tag: "after", ends: "ok" }),
      ],
    }),
  ),
  story(24, "a clock that jumps back while there are writes", "I8 I19", () =>
    told(24, {
      faults: [
        ...every({ fromMs: 3_000, everyMs: 700, count: 12 }, (atMs, index) => ({
          kind: "clock" as const,
          atMs,
          node: N1,
          byMs: index % 2 === 0 ? -400 : 380,
        })),
        // The clock also jumps back while the process is down, after a quiet time that the node has declared closed.
        { kind: "exit", atMs: 16_000, forMs: 100, node: N1 },
        { kind: "clock", atMs: 16_050, node: N1, byMs: -2_000 },
      ],
      trafficMs: 0,
      work: [
        { fromMs: 2_800, everyMs: 200, count: 45 },
        { fromMs: 16_200, everyMs: 40, count: 20 },
      ].flatMap((span) =>
        every(span, (atMs, index) =>
          ask("push-image", atMs, THREE[atMs > 16_000 ? 0 : index % 3] ?? N1, { number: index % 4, skipsKnown: true }),
        ),
      ),
    }),
  ),
  story(25, "a clock that jumps ahead and back every few milliseconds", "I8 I19", () =>
    told(25, {
      faults: [{ kind: "strobe", atMs: 3_000, forMs: 10_000, node: N1, byMs: 200, everyMs: 5 }],
      trafficMs: 200,
    }),
  ),
  story(26, "a clock that runs wrong", "I16 I19", () =>
    told(26, { forMs: 40_000, faults: [{ kind: "drift", atMs: 2_000, forMs: 38_000, node: N1, ppm: 10_000 }] }),
  ),
  story(27, "all clocks but one are wrong", "I1 I8", () =>
    told(27, { nodes: 5, aheadMs: [0, 5_000, 5_000, 5_000, 5_000] }),
  ),
  story(28, "processes that stand still for a moment, and for a minute", "I1 I16", () =>
    told(28, {
      forMs: 60_000,
      trafficMs: 900,
      faults: [
        { kind: "pause", atMs: 3_000, forMs: 100, node: N1 },
        { kind: "pause", atMs: 6_000, forMs: 40_000, node: N2 },
        { kind: "pause", atMs: 12_000, forMs: 5_000, node: N3 },
      ],
    }),
  ),
  story(29, "a machine that starts in 1970", "I1 I19", () =>
    told(29, {
      faults: [
        { kind: "exit", atMs: 5_000, forMs: 500, node: N1 },
        { kind: "clock", atMs: 5_200, node: N1, byMs: -ALL_TIME_MS },
        { kind: "clock", atMs: 12_000, node: N1, byMs: ALL_TIME_MS },
      ],
    }),
  ),
  alsoTested(
    story(30, "crashes again and again, in the middle of everything", "I3 I4 I5", () =>
      told(30, {
        forMs: 30_000,
        trafficMs: 100,
        settings: { commitMsMax: 120, opLogOpsMax: 16, isChopped: true },
        faults: every({ fromMs: 2_000, everyMs: 370, count: 70 }, (atMs, index) => ({
          kind: "crash" as const,
          atMs,
          forMs: 40 + (index % 5) * 60,
          node: THREE[index % 3] ?? N1,
        })),
      }),
    ),
    ["test/simulation/runner/crash-sweep.test.ts", "may lose its power at every step"],
  ),
  bug(31, "an op is sent before it is durable, and the sender crashes", "I4", "send before the batch is synced"),
  story(32, "a torn write at the end of the log", "I3", () =>
    told(32, {
      forMs: 16_000,
      trafficMs: 0,
      settings: { commitMsMax: 0, isJournaled: true },
      // The power fails a little later after each move of the tag, so that some are on their way into the journal.
      work: [
        push(500, N1, 1, { tag: "v3" }),
        ...every(TORN, (atMs) => ask("move-tag", atMs, N1)),
        ask("move-tag", 14_500, N1, { ends: "ok" }),
        sees(15_500, N2, 1),
      ],
      faults: every(TORN, (atMs, index) => ({
        kind: "crash" as const,
        atMs: atMs + 0.3 + 0.2 * index,
        forMs: 10,
        node: N1,
      })),
    }),
  ),
  story(33, "the power goes, and with it what was not synced", "I3 I5", () =>
    told(33, {
      trafficMs: 120,
      settings: { commitMsMax: 30, isJournaled: true },
      faults: every({ fromMs: 3_000, everyMs: 1_500, count: 9 }, (atMs, index) => ({
        kind: "crash" as const,
        atMs,
        forMs: 300,
        node: THREE[index % 3] ?? N1,
        isSilent: index % 2 === 0,
      })),
    }),
  ),
  alsoTested(
    story(34, "a sync that fails once, while the store shows its batch", "I3 I5 I14", () =>
      told(34, {
        forMs: 30_000,
        trafficMs: 0,
        settings: { opLogOpsMax: 4 },
        faults: [
          // The third node can only catch up from the fenced one, and from its live index.
          { kind: "exit", atMs: 2_000, forMs: 6_000, node: N3 },
          { kind: "cut", shape: "one line", atMs: 2_000, forMs: 11_000, lines: bothWays([N2], [N3]) },
          failsLate(6_999, 7_000, N1),
          // The second is to leave with blobs that only it has, and that its failed delete hides.
          failsLate(19_999, 9_000, N2),
          { kind: "leave", atMs: 21_000, forMs: 0, node: N2, isForGood: true },
        ],
        work: [
          ...every({ fromMs: 3_000, everyMs: 500, count: 4 }, (atMs, index) => push(atMs, N1, 1 + index)),
          ask("delete-tag", 7_000, N1, { ends: "ill" }),
          misses(12_000, N3),
          push(18_000, N2, 5, { tag: "alone" }),
          ask("delete-manifest", 20_000, N2, { number: 5, ends: "ill" }),
        ],
      }),
    ),
    ["test/contract/disk.test.ts", "never commits an upload whose sync has failed once"],
  ),
  story(35, "bits that turn over, in blobs at rest and in rows that are read", "I12 I6", () =>
    told(35, {
      ...AGING,
      faults: [
        { kind: "rot", atMs: 8_000, node: N1, share: 1 },
        { kind: "exit", atMs: 8_000, forMs: 200, node: N1 },
        { kind: "rot", atMs: 12_000, node: N2, share: 1 },
        { kind: "ailment", name: "misread", atMs: 14_000, forMs: 3_000, node: N3, ailment: { kvMisreads: 0.02 } },
        { kind: "exit", atMs: 14_500, forMs: 200, node: N3 },
      ],
    }),
  ),
  story(36, "writes that land elsewhere: one blob has the bytes of another, one row those of another", "I12", () =>
    told(36, {
      ...AGING,
      faults: [
        { kind: "rot", atMs: 8_000, node: N1, share: 1, isMisdirected: true },
        { kind: "exit", atMs: 8_000, forMs: 200, node: N1 },
        { kind: "ailment", name: "misread", atMs: 12_000, forMs: 4_000, node: N2, ailment: { kvMisreads: 0.02 } },
        { kind: "exit", atMs: 12_500, forMs: 200, node: N2 },
      ],
    }),
  ),
  alsoTested(
    story(37, "a disk that is full, and has room again", "I21", () =>
      told(37, {
        faults: [{ kind: "ailment", name: "full", atMs: 5_000, forMs: 8_000, node: N1, ailment: { isFull: true } }],
        work: [
          push(3_000, N1, 1),
          push(7_000, N1, 2, { ends: "ill" }),
          sees(8_000, N1, 1),
          push(9_000, N2, 3),
          push(15_000, N1, 4),
          sees(17_000, N3, 4),
        ],
      }),
    ),
    [
      "test/storage/uploads/uploads.test.ts",
      "that does not fit on the disk is refused, and the session continues when there is room again",
    ],
  ),
  alsoTested(
    story(38, "a disk that takes seconds for every sync", "I16 I20", () =>
      told(38, { forMs: 40_000, trafficMs: 1_500, settings: { commitMsMax: 5_000 } }),
    ),
    [
      "test/simulation/replication/replication.test.ts",
      "a peer that holds its ops does not make the writer take itself for restored",
    ],
  ),
  story(39, "a disk that has become read-only", "I21 I3", () =>
    told(39, {
      forMs: 26_000,
      faults: [
        {
          kind: "ailment",
          name: "read-only",
          atMs: 6_000,
          forMs: 10_000,
          node: N1,
          ailment: { isReadOnly: true },
        },
        // The fenced node gets a new follower, and starts again with a clock that was set back.
        { kind: "exit", atMs: 12_000, forMs: 100, node: N2 },
        { kind: "clock", atMs: 15_900, node: N1, byMs: -60_000 },
        { kind: "clock", atMs: 17_500, node: N1, byMs: 60_000 },
      ],
      work: [
        push(3_000, N1, 1),
        push(8_000, N1, 2, { ends: "ill" }),
        sees(9_000, N1, 1),
        push(10_000, N2, 3),
        push(17_000, N1, 5),
        push(20_000, N1, 4),
        sees(24_000, N3, 4),
      ],
    }),
  ),
  story(40, "a store that has lost its latest batches", "I4", () =>
    told(40, { faults: [{ kind: "restore", atMs: 10_000, forMs: 1_200, node: N1, imageAtMs: 8_500 }], trafficMs: 250 }),
  ),
  story(41, "a data directory that was wiped", "I1 I18", () =>
    told(41, { faults: [{ kind: "wipe", atMs: 8_000, forMs: 500, node: N2 }] }),
  ),
  story(42, "a backup that was put back, and again while only an absent node knows better", "I3 I4", () =>
    told(42, {
      forMs: 30_000,
      faults: [
        { kind: "restore", atMs: 4_000, forMs: 1_000, node: N1, imageAtMs: 2_000 },
        { kind: "cut", shape: "isolated", atMs: 8_000, forMs: 4_000, lines: bothWays([N2], [N1, N3]) },
        { kind: "exit", atMs: 11_000, forMs: 15_000, node: N3 },
        { kind: "restore", atMs: 11_000, forMs: 2_000, node: N1, imageAtMs: 8_500 },
      ],
      work: [
        push(9_000, N1, 1, { tag: "before" }),
        push(24_000, N1, 2),
        sees(29_000, N2, 1, { tag: "before" }),
        sees(29_000, N3, 2),
      ],
    }),
  ),
  story(43, "two machines with one data directory", "I4 I18", () =>
    told(43, { faults: [{ kind: "clone", atMs: 6_000, forMs: 4_000, node: N1 }] }),
  ),
  story(44, "a node that exits over and over while it catches up", "I5 I22", () =>
    told(44, {
      forMs: 25_000,
      trafficMs: 200,
      settings: { opLogOpsMax: 16, isChopped: true, commitMsMax: 60 },
      faults: [
        { kind: "wipe", atMs: 8_000, forMs: 100, node: N2 },
        ...every({ fromMs: 8_400, everyMs: 300, count: 20 }, (atMs) => ({
          kind: "exit" as const,
          atMs,
          forMs: 20,
          node: N2,
        })),
      ],
    }),
  ),
  story(45, "a whole region loses its power for good", "I14", () =>
    told(45, {
      settings: { isUpgraded: false },
      trafficMs: 0,
      faults: [{ kind: "die", atMs: 6_000, node: N1 }],
      work: [push(3_000, N1, 1), ask("pull", 9_000, N3, { ends: "ok" })],
    }),
  ),
  story(46, "everybody loses the power at once, twice", "I1 I3", () =>
    told(46, {
      nodes: 5,
      trafficMs: 150,
      settings: { commitMsMax: 30, isJournaled: true },
      faults: [6_000, 12_000].flatMap((atMs) =>
        FIVE.map((node): Fault => ({ kind: "crash", atMs, forMs: 800, node, isSilent: false })),
      ),
      work: [push(5_500, N3, 1), sees(9_000, N2, 1)],
    }),
  ),
  story(47, "a node that leaves in good order and comes back, and one that does not", "I18 I3 I14", () =>
    told(47, {
      forMs: 45_000,
      faults: [
        { kind: "leave", atMs: 4_000, forMs: 5_000, node: N2 },
        ...exits({ fromMs: 15_000, everyMs: 1_000, count: 3 }),
        // N2 has just asked N3 for the layers of image 3. Nobody hears of its manifest before N3 has left.
        { kind: "cut", shape: "mute", atMs: 21_120, forMs: 20_000, lines: oneWay([N2], [N1, N3]) },
        { kind: "leave", atMs: 30_000, forMs: 0, node: N3, isForGood: true },
      ],
      work: [
        push(6_000, N1, 1),
        sees(14_500, N2, 1),
        push(20_000, N3, 2),
        ask("push-layers", 20_500, N3, { number: 3, ends: "ok" }),
        ask("push-manifest", 21_000, N2, { number: 3, tag: "apart", ends: "ok" }),
        ask("pull", 39_000, N1, { ends: "ok" }),
        ask("pull", 44_000, N2, { tag: "apart", ends: "ok" }),
      ],
    }),
  ),
  story(48, "a node is away for long, and brings writes that nobody else has seen", "I1 I3 I7", () =>
    told(48, {
      forMs: 60_000,
      trafficMs: 1_000,
      settings: { opLogOpsMax: 16 },
      work: [push(5_000, N1, 1), push(9_000, N2, 2)],
      faults: [
        { kind: "cut", shape: "isolated", atMs: 4_500, forMs: 2_000, lines: bothWays([N1], [N2, N3]) },
        { kind: "exit", atMs: 6_000, forMs: 45_000, node: N1 },
      ],
    }),
  ),
  story(49, "a third of the nodes starts anew at once", "I16 I22", () =>
    told(49, {
      nodes: 6,
      trafficMs: 300,
      faults: [N1, N2].map((node): Fault => ({ kind: "stop", atMs: 6_000, forMs: 1_000, node })),
    }),
  ),
  story(50, "many nodes come at once with nothing, and one has everything", "I20 I22", () =>
    told(50, {
      nodes: ["eu-west", ...Array.from({ length: 9 }, () => "ap-south" as const)],
      forMs: 14_000,
      trafficMs: 0,
      // Its log no longer reaches back, and a session has more frames than may be on their way.
      settings: { opLogOpsMax: 16, isChopped: true },
      work: every({ fromMs: 1_000, everyMs: 25, count: 110 }, (atMs, index) =>
        push(atMs, N1, index, { tag: `v${index}` }),
      ),
      faults: Array.from({ length: 9 }, (_, index): Fault => {
        return { kind: "exit", atMs: 500, forMs: 5_000, node: parseNodeId(`n${index + 2}`) };
      }),
    }),
  ),
];
