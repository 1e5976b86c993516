import { expect, test } from "vitest";

import { clampToFileLimit, poolConnections } from "../../../../nodes/platform/process/open-files.ts";

const LIMITS = {
  connections: 1_000,
  connectionsPerClient: 500,
  uploadsPerClient: 1,
  changesPerSecond: 2,
  changesBurst: 3,
};

test.for([
  { filesMax: Number.POSITIVE_INFINITY, connections: 1_000, connectionsPerClient: 500 },
  { filesMax: 2_128, connections: 1_000, connectionsPerClient: 500 },
  { filesMax: 1_024, connections: 448, connectionsPerClient: 224 },
  { filesMax: 64, connections: 32, connectionsPerClient: 16 },
])("$filesMax open files serve $connections connections", ({ filesMax, ...fitted }) => {
  expect(clampToFileLimit(LIMITS, filesMax)).toEqual({ ...LIMITS, ...fitted });
});

test("20,000 open files serve two thousand hosts behind one address with four connections each, and others too", () => {
  const limits = { ...LIMITS, connections: 16_384, connectionsPerClient: 8_192 };

  expect(clampToFileLimit(limits, 20_000)).toEqual({ ...LIMITS, connections: 9_936, connectionsPerClient: 8_192 });
});

test.for([
  { filesMax: Number.POSITIVE_INFINITY, wanted: undefined, connections: 16 },
  { filesMax: 4_096, wanted: 64, connections: 64 },
  { filesMax: 1_024, wanted: 64, connections: 16 },
  { filesMax: 256, wanted: undefined, connections: 3 },
  { filesMax: 64, wanted: undefined, connections: 2 },
])("$filesMax open files allow a pool of $connections", ({ filesMax, wanted, connections }) => {
  expect(poolConnections(filesMax, wanted)).toBe(connections);
});
