/** An empty text is more often an accident, such as a template that rendered nothing, than a wish to remove all rules. */
import { isJsonArray } from "../encoding/json.ts";
import { parseYaml } from "../yaml/read-yaml.ts";

export const HOW_TO_REMOVE_ALL = "to remove all rules, apply {}";

/** Treats comments and `---` as empty, because such a template leaves those. */
export function isEmptyPolicy(text: string): boolean {
  const document = parseYaml(text);
  return document.kind === "valid" && document.value === null;
}

/** `inForce` includes the conflicting versions, because the text would replace them too. */
export function isEmptyInPlaceOfRules(text: string, inForce: readonly string[]): boolean {
  return isEmptyPolicy(text) && inForce.some(hasRules);
}

/** A text that cannot be read may have rules. */
function hasRules(text: string): boolean {
  const document = parseYaml(text);
  if (document.kind === "invalid") return true;
  return Object.values(document.value ?? {}).some((rules) => (isJsonArray(rules) ? rules.length > 0 : rules !== null));
}
