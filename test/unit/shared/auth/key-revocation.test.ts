import { expect, test } from "vitest";
import { isKeyRevoked, keyTimesOf } from "../../../../shared/auth/key-revocation.ts";
import { parseNodeId } from "../../../../shared/cluster/identity.ts";

const node = parseNodeId("eu-1");
const NO_COPIES = { evictions: {}, memberKeys: {} };

function record(name: string, sinceMs: number) {
  return { name, value: { sinceMs } };
}

test.for([
  ["the newest key", "new", 200, false],
  ["an older key", "old", 100, true],
  ["an older key whose certificate was renewed later", "old", 300, true],
  ["an unrecorded key from just before the newest", "other", 199, true],
  ["an unrecorded key as new as the newest", "other", 200, false],
  ["an unrecorded key that is newer", "other", 201, false],
] as const)("of a node's keys only the newest is valid: %s", ([, keyFingerprint, issuedMs, isRevoked]) => {
  const times = keyTimesOf(node, [record("eu-1 old", 100), record("eu-1 new", 200)], NO_COPIES);

  expect(isKeyRevoked({ node, keyFingerprint, issuedMs }, times)).toBe(isRevoked);
});

test.for([
  ["eu-1", true],
  ["eu-10", false],
  ["west-eu-1", false],
] as const)("a newer key of %s revokes that of eu-1, by its record or its copy: %s", ([other, isRevoked]) => {
  const key = { node, keyFingerprint: "old", issuedMs: 100 };
  const recorded = keyTimesOf(node, [record(`${other} new`, 200)], NO_COPIES);
  const copied = keyTimesOf(node, [], { evictions: {}, memberKeys: { [`${other} new`]: 200 } });

  expect(isKeyRevoked(key, recorded)).toBe(isRevoked);
  expect(isKeyRevoked(key, copied)).toBe(isRevoked);
});

test("a record without a value revokes nothing", () => {
  const times = keyTimesOf(node, [{ name: "eu-1 new", value: undefined }], NO_COPIES);

  expect(isKeyRevoked({ node, keyFingerprint: "old", issuedMs: 100 }, times)).toBe(false);
});
