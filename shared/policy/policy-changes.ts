/**
 * Compares two policies as they were written. A rule is identified by what it selects, not by its position, so one new
 * rule does not show all later ones as changed. A rule with another glob counts as removed and added.
 */
import type { PolicyChangeJson } from "../api/policies.ts";
import { defined } from "../defined.ts";
import { isJsonArray, isJsonObject, type JsonObject } from "../encoding/json.ts";
import type { PolicyDocument } from "./policy.ts";

type Values = ReadonlyMap<string, unknown>;
type NamedRule = { readonly number: number; readonly name: string; readonly values: Values };

export function policyChanges(before: PolicyDocument, after: PolicyDocument): PolicyChangeJson[] {
  const [old, next]: readonly [JsonObject, JsonObject] = [before, after];
  return Object.keys({ ...old, ...next }).flatMap((section) => {
    const [from, to] = [old[section], next[section]];
    if (isJsonArray(from ?? to)) return ruleChanges(section, rulesOf(from), rulesOf(to));
    return keyChanges(valuesOf(section, from), valuesOf(section, to)).map((change): PolicyChangeJson => {
      if (change.before === undefined) return { kind: "added", section, keys: [change] };
      return { kind: change.after === undefined ? "removed" : "changed", section, keys: [change] };
    });
  });
}

/** A section that is no list of rules is one value, except that `networks` has one for each region. */
function valuesOf(section: string, value: unknown): Values {
  return new Map(section === "networks" && isJsonObject(value) ? flatten(value, "networks.") : [[section, value]]);
}

function ruleChanges(section: string, before: readonly NamedRule[], after: readonly NamedRule[]): PolicyChangeJson[] {
  const unpaired = Map.groupBy(before, ({ name }) => name);
  const pairs = after.map((next) => ({ next, old: unpaired.get(next.name)?.shift() }));
  const keptInNewOrder = pairs.flatMap(({ old }) => old ?? []);
  const keptInOldOrder = before.filter((old) => keptInNewOrder.includes(old));

  const addedOrChanged = pairs.flatMap(({ old, next: { values, ...rule } }): PolicyChangeJson[] => {
    const keys = keyChanges(old?.values ?? new Map(), values);
    if (old === undefined) return [{ kind: "added", section, rule, keys }];
    const isMoved = keptInNewOrder.indexOf(old) !== keptInOldOrder.indexOf(old);
    if (isMoved) return [{ kind: "changed", section, rule: { ...rule, movedFrom: old.number }, keys }];
    return keys.length === 0 ? [] : [{ kind: "changed", section, rule, keys }];
  });
  const removed = before
    .filter((old) => !keptInOldOrder.includes(old))
    .map(({ values, ...rule }): PolicyChangeJson => ({ kind: "removed", section, rule, keys: keyChanges(values) }));
  return [...addedOrChanged, ...removed];
}

function rulesOf(section: unknown): readonly NamedRule[] {
  return (isJsonArray(section) ? section : []).filter(isJsonObject).map(({ name: given, ...rule }, index) => {
    if (typeof given === "string") return { number: index + 1, name: given, values: new Map(flatten(rule, "")) };
    const { match, prefix, from, tags, to, vulnerability, digest, ...rest } = rule;
    const selected = joined([match ?? prefix ?? from, tags], ":");
    const name = joined([joined([vulnerability ?? digest, selected], " in "), to], " to ");
    return { number: index + 1, name, values: new Map(flatten(rest, "")) };
  });
}

function joined(parts: readonly unknown[], separator: string): string {
  return parts.filter((part) => typeof part === "string" && part !== "").join(separator);
}

/** Names nested values by their path, such as `follow.0.every`. A list of plain values stays one value. */
function flatten(parent: object, path: string): (readonly [string, unknown])[] {
  return Object.entries(parent).flatMap(([key, value]: [string, unknown]) =>
    isJsonObject(value) || (isJsonArray(value) && value.some(isJsonObject))
      ? flatten(value, `${path}${key}.`)
      : [[path + key, value] as const],
  );
}

function keyChanges(before: Values, after: Values = new Map()): PolicyChangeJson["keys"] {
  return [...new Set([...before.keys(), ...after.keys()])]
    .filter((key) => JSON.stringify(before.get(key)) !== JSON.stringify(after.get(key)))
    .map((key) => ({ key, ...defined({ before: before.get(key), after: after.get(key) }) }));
}
