import { expect, test } from "vitest";
import type { Scenario } from "../../../cluster-sim/model/settings.ts";
import { findingsOf } from "../../support/simulated/simulate.ts";

/** Runs that once failed. Most have a test of their own too, since a seed changes with the code. */
const ONCE_FAILED: readonly {
  readonly seed: number;
  readonly ticks?: number;
  readonly scenario?: Scenario;
  readonly what: string;
}[] = [
  { seed: 20, ticks: 20, what: "a node stops while it raises the ceiling of its closed timestamp" },
  { seed: 39, ticks: 20, what: "a node has stopped before the streams to its followers have closed" },
  { seed: 309, what: "a failing disk can neither commit an upload nor remove it" },
  { seed: 120_134, what: "a node is copied just after it has moved" },
  { seed: 120_207, what: "a machine is lost with batches that were not flushed" },
  { seed: 201_682, what: "a batch fails after its disk has recovered" },
  { seed: 201_729, what: "a machine is lost while a read waits for its peers" },
  { seed: 202_336, what: "an older version holds an op from a wrong clock" },
  { seed: 202_992, what: "a node leaves after a child of an index was deleted" },
  { seed: 211_598, what: "a node is restored whose later ops are parked" },
  { seed: 211_696, what: "a node is restored whose ops are all parked" },
  { seed: 212_169, what: "sixteen nodes need two rounds of probes to compare their clocks" },
  { seed: 220_473, what: "the latest ops that a client has seen are lost, and earlier ones are not" },
  { seed: 220_571, what: "a machine is lost just before it stages a blob" },
  { seed: 221_777, what: "a cut holds up the first frames of a stream" },
  { seed: 301_507, what: "a delete empties a repository while it is being listed" },
  { seed: 321_246, what: "a cut heals while its line is stalled" },
  { seed: 324_821, what: "the clock of a node is set just before it leaves" },
  { seed: 330_352, what: "two wiped nodes meet only each other" },
  { seed: 331_444, what: "a node leaves whose blobs have rotted on the only other that has them" },
  { seed: 343_439, what: "a tag moves to an index whose large child is lost with its only disk" },
  { seed: 350_230, what: "the last node that is left restarts" },
  { seed: 352_106, what: "a node with a wrong clock was deaf, and so probes rarely" },
  { seed: 354_411, what: "a node leaves while the other copy of a blob is in the journal of one without power" },
  { seed: 416_197, what: "a node leaves while its last writes wait for a slow sync" },
  { seed: 416_717, what: "a node is restored while it closes a segment of its journal" },
  { seed: 500_488, what: "a full disk recovers before its refusal reaches the client" },
  { seed: 515_450, what: "the last copy of a blob is the file of a refused push" },
  { seed: 515_693, what: "a node is sent away twice at once" },
  { seed: 700_322, ticks: 60, what: "a node is restored twice, to an origin that it had given up" },
  { seed: 814_077, what: "a blob rots after it was promised to a node that is still leaving" },
  { seed: 1_101_714, what: "two nodes move while both are down, and the third is lost" },
  { seed: 1_406_108, what: "a wiped node compares its clock with one node that leaves, and not with another" },
  { seed: 1_812_502, what: "a tag is read before its commit has ended" },
  { seed: 2_200_172, what: "a node with parked ops is still fenced when everything is healed" },
  { seed: 2_201_936, what: "a wiped node is called by a seed that exits at once, and meets only another wiped node" },
  { seed: 2_501_537, what: "a node stops while a peer does not read its catch-up session" },
  { seed: 2_806_837, what: "a peer begins a catch-up session while a node stops" },
  { seed: 18, ticks: 35, scenario: "restores", what: "an admission is lost with the only disk that knew of it" },
  { seed: 4_000_131, ticks: 25, scenario: "members", what: "a node restarts after one of its seeds has moved" },
  { seed: 4_200_812, what: "a wrong clock is set to another wrong time just before its node leaves" },
  { seed: 158_125_954, ticks: 60, what: "the backlog of a stall among nineteen nodes arrives at once" },
  { seed: 865, ticks: 4, scenario: "lifecycle", what: "a barred blob was deleted from its last allowed repository" },
  { seed: 134, what: "a row cannot be read while a node takes a new origin" },
  { seed: 194, scenario: "lifecycle", what: "a barred blob is deleted just before a large manifest is pushed" },
  { seed: 308, ticks: 20, scenario: "garbage", what: "collection waits for a node whose clock is wrong" },
  { seed: 198, what: "a blob is found damaged while a write concern waits for the others" },
  { seed: 548_632_143, ticks: 60, what: "a node moves soon after a copy of it was refused" },
  { seed: 73_012, ticks: 12, what: "the last node of a region leaves while it is evicted" },
  {
    seed: 78_069,
    ticks: 12,
    what: "a node whose clock is behind leaves before its peers have closed their history gaps",
  },
  { seed: 730_419_026, ticks: 12, what: "an eviction ends while its node is retired" },
  { seed: 621_659_437, ticks: 60, what: "a power cut tears the start of a journal segment after a flush" },
  { seed: 88_020, ticks: 60, what: "a node is cut off while it dials the old and new addresses of moved nodes" },
  { seed: 88_102, ticks: 60, what: "a node is stopped for long just as it has stored its departure" },
  { seed: 88_131, ticks: 60, what: "closing the sample of a self-test fails" },
  { seed: 362_434_254, ticks: 60, what: "the lost moves of a tag follow one from a clock that is ahead" },
  { seed: 362_434_255, ticks: 60, what: "a repair from a clock that is ahead brings back a deleted layer" },
  { seed: 115_316, ticks: 60, scenario: "bucket", what: "a second reclaim pins a layer that nothing needs" },
];

test.for(ONCE_FAILED)(
  "whole nodes keep every promise when $what (seed $seed)",
  async ({ seed, ticks = 8, scenario = "swarm" }) => {
    expect(await findingsOf(["--seed", `${seed}`, "--ticks", `${ticks}`, "--scenario", scenario])).toEqual([]);
  },
);
