import { IsItemsUnsized, IsProperties, IsType, type XSchema } from "typebox/schema";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { PROTOCOL_VERSION_MAX } from "../../../../shared/limits.ts";
import { ADDED_KEYS, storedTextOf } from "../../../../shared/policy/added-keys.ts";
import { POLICY_SCHEMA } from "../../../../shared/policy/policy.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";
import { originalTextOf } from "../../../../shared/policy/stored-policy.ts";
import { parseYaml } from "../../../../shared/yaml/read-yaml.ts";

/** What nodes of protocol 2 read. This list never changes. */
const FIRST_KEYS = {
  replication: "match tags regions copies minRegions writeConcern.regions writeConcern.timeout writeConcern.onTimeout",
  bandwidth: "from to limit window",
  immutable: "match tags",
  retention: "match tags keepLast keepFor keepTags[] untagged",
  quotas: "match size",
  security: "match blockSeverity unscanned ignore[].id ignore[].until signedBy[]",
};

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

test("every key that the first release with policies does not know is listed in ADDED_KEYS", () => {
  expect(unlistedKeys(POLICY_SCHEMA, "")).toEqual(
    Object.entries(FIRST_KEYS).flatMap(([section, keys]) => keys.split(" ").map((key) => `${section}[].${key}`)),
  );
});

test("a policy without added keys is stored as it always was", () => {
  expect(storedTextOf("as written", { retention: [{ match: "a", keepLast: 1 }] })).toEqual({ text: "as written" });
});

test("an older release finds the prohibitions that it knows, and no retention", () => {
  const immutable = [{ match: "a" }];
  const gate = { match: "a", unscanned: "block", ignore: [{ id: "\uFFFD" }] };
  const document = { immutable, retention: [{ match: "a" }], security: [{ ...gate, unsupported: "block" }] };

  const { text, extended } = storedTextOf("as written", document);

  expect(parseYaml(text)).toHaveProperty("value", { immutable, security: [gate] });
  expect(extended).toEqual({ text: "as written", keys: ["security[].unsupported"], protocol: 3 });
});

test("a release of protocol 3 finds the keys that it knows, and no retention, where it looks for the written text", () => {
  const security = [{ match: "a", enforce: false, unscanned: "block" }];
  const retention = [{ match: "a", keepImages: 3 }];
  const later = [{ text: "as written", keys: ["retention[].keepImages"], protocol: 4 }];

  const stored = storedTextOf("as written", { retention, security });

  expect(parseYaml(stored.text)).toHaveProperty("value", { security: [{ match: "a" }] });
  expect(parseYaml(stored.extended?.text ?? "")).toHaveProperty("value", { security });
  expect(stored.later).toEqual(later);
  expect(storedTextOf("as written", { retention })).toEqual({ text: expect.stringMatching(/\n{}\n$/), later });
});

test("an older release reads the mode auto as lazy, and other uses of the word as they are", () => {
  const withMode = (mode: string) => ({ replication: [{ match: "auto", regions: { auto: "never", "*": mode } }] });

  const { text, later } = storedTextOf("as written", withMode("auto"));

  expect(parseYaml(text)).toHaveProperty("value", withMode("lazy"));
  expect(later).toEqual([{ text: "as written", keys: ["auto in replication[].regions"], protocol: 5 }]);
});

test("of the texts of a later release, this one reads the last that it can obey", () => {
  const later = [4, PROTOCOL_VERSION_MAX + 1].map((protocol) => ({ text: `for ${protocol}`, keys: [], protocol }));

  expect(originalTextOf({ version: 1, text: "for 2", later })).toBe("for 4");
});

test.each([
  ["plain", "immutable: [{match: &a x}", ", {match: *a}", 99],
  ["nested", "immutable: [{match: &a x}, &b {match: *a}", ", *b", 49],
  ["merged", "%YAML 1.1\n---\nimmutable: [{match: &a x}, &b {match: *a, tags: *a}", ", {<<: *b}", 32],
])("a policy may have exactly as many %s aliases as an older release reads", (_, start, rule, countMax) => {
  const [most, tooMany] = [`${start}${rule.repeat(countMax)}]`, `${start}${rule.repeat(countMax + 1)}]`];
  const readAsReleased = (text: string): unknown => parse(text, { maxAliasCount: 100 });

  expect(readPolicy(most, [])).toHaveProperty("value.document", readAsReleased(most));
  expect(() => readAsReleased(tooMany)).toThrow("Excessive alias count");
  expect(readPolicy(tooMany, [])).toHaveProperty("mistakes.0.message", expect.stringContaining("another anchor"));
});
