import { IsItemsUnsized, IsProperties, IsType, type XSchema } from "typebox/schema";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN } from "../../../../shared/limits.ts";
import { ADDED_KEYS } from "../../../../shared/policy/added-keys.ts";
import { POLICY_SCHEMA } from "../../../../shared/policy/policy.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";
import { originalTextOf } from "../../../../shared/policy/stored-policy.ts";

/** What nodes of the last release read. A release moves the entries of `ADDED_KEYS` here. */
const RELEASED_KEYS = `
  replication[].match replication[].tags replication[].regions replication[].platforms replication[].copies
  replication[].minRegions
  replication[].writeConcern.regions replication[].writeConcern.timeout replication[].writeConcern.onTimeout
  repairAfter
  bandwidth[].from bandwidth[].to bandwidth[].limit bandwidth[].window
  prices[].from prices[].to prices[].perGB
  networks
  limits[].to limits[].pullRate
  immutable[].match immutable[].tags
  retention[].match retention[].tags retention[].keepImages retention[].keepLast retention[].keepFor
  retention[].keepPulledFor retention[].keepTags[] retention[].untagged
  quotas[].match quotas[].size
  security[].match security[].blockSeverity security[].unscanned security[].unsupported security[].ignore[].id
  security[].ignore[].until security[].signedBy[] security[].signedBy[].issuer security[].signedBy[].identity
  security[].signedBy[].repository security[].enforce
  trustedRoot.certificateAuthorities[].certChain.certificates[].rawBytes
  trustedRoot.certificateAuthorities[].validFor.start trustedRoot.certificateAuthorities[].validFor.end
  trustedRoot.tlogs[].publicKey.rawBytes trustedRoot.tlogs[].publicKey.keyDetails
  trustedRoot.tlogs[].publicKey.validFor.start trustedRoot.tlogs[].publicKey.validFor.end
  trustedRoot.tlogs[].logId.keyId trustedRoot.ctlogs[].publicKey.rawBytes trustedRoot.ctlogs[].publicKey.keyDetails
  trustedRoot.ctlogs[].publicKey.validFor.start trustedRoot.ctlogs[].publicKey.validFor.end
  trustedRoot.ctlogs[].logId.keyId trustedRoot.timestampAuthorities[].certChain.certificates[].rawBytes
  trustedRoot.timestampAuthorities[].validFor.start trustedRoot.timestampAuthorities[].validFor.end
  upstreams[].prefix upstreams[].url upstreams[].allow upstreams[].tagTtl upstreams[].unusedFor upstreams[].default
  upstreams[].follow[].match upstreams[].follow[].tags upstreams[].follow[].newest upstreams[].follow[].platforms[]
  upstreams[].follow[].every upstreams[].follow[].prune
  exports[].match exports[].tags exports[].stripPrefix exports[].to exports[].overrideNever exports[].overwrite
  forgetDeletesAfter
`;

function unlistedKeys(schema: XSchema, path: string): readonly string[] {
  if (path in ADDED_KEYS || typeof schema === "boolean") return [];
  if (IsItemsUnsized(schema)) return unlistedKeys(schema.items, `${path}[]`);
  if (!IsProperties(schema)) return [path];
  const keys = Object.entries(schema.properties).flatMap(([key, inner]) =>
    unlistedKeys(inner, path === "" ? key : `${path}.${key}`),
  );
  const isAlsoText = IsType(schema) && schema.type.includes("string");
  return isAlsoText ? [path, ...keys] : keys;
}

test("every key that the last release does not know is listed in ADDED_KEYS", () => {
  expect(unlistedKeys(POLICY_SCHEMA, "")).toEqual(RELEASED_KEYS.trim().split(/\s+/));
});

test("the protocol is ahead of the last release's once a key is added", () => {
  expect(PROTOCOL_VERSION_MAX - PROTOCOL_VERSION_MIN).toBe(Object.keys(ADDED_KEYS).length > 0 ? 1 : 0);
});

test("a stored policy's text as written is found behind the reduced texts of earlier releases", () => {
  const [text, extended, written] = ["for 2", { text: "for 3" }, { text: "as written" }];
  const stored = [
    { version: 1, ...written },
    { version: 1, text, extended: written },
    { version: 1, text, extended, later: [{ text: "for 4" }, written] },
  ];

  expect(stored.map(originalTextOf)).toEqual(["as written", "as written", "as written"]);
});

test.each([
  ["plain", "immutable: [{match: &a x}", ", {match: *a}", 99],
  ["nested", "immutable: [{match: &a x}, &b {match: *a}", ", *b", 49],
  ["merged", "%YAML 1.1\n---\nimmutable: [{match: &a x}, &b {match: *a, tags: *a}", ", {<<: *b}", 32],
])("a policy may have exactly as many %s aliases as the last release reads", (_, start, rule, countMax) => {
  const [most, tooMany] = [`${start}${rule.repeat(countMax)}]`, `${start}${rule.repeat(countMax + 1)}]`];
  const readAsReleased = (text: string): unknown => parse(text, { maxAliasCount: 100 });

  expect(readPolicy(most, [])).toHaveProperty("value.document", readAsReleased(most));
  expect(() => readAsReleased(tooMany)).toThrow("Excessive alias count");
  expect(readPolicy(tooMany, [])).toHaveProperty("mistakes.0.message", expect.stringContaining("another anchor"));
});
