/** Matches a token's claims against the patterns in the configuration. */

import { isJsonObject } from "../encoding/json.ts";

/** Claim names are not split at dots: `a.b` is a top-level claim, and only a nested pattern matches a nested claim. */
export function matchesClaim(pattern: unknown, claim: unknown): boolean {
  if (isJsonObject(pattern)) {
    return isJsonObject(claim) && Object.entries(pattern).every(([name, inner]) => matchesClaim(inner, claim[name]));
  }
  if (typeof pattern !== "string") return false;
  return [claim]
    .flat()
    .some(
      (value) =>
        (typeof value === "string" || typeof value === "number" || typeof value === "boolean") &&
        matchesWildcard(pattern, String(value)),
    );
}

/** Runs on claims that are not verified yet, so it must not backtrack as a regular expression would. */
function matchesWildcard(pattern: string, text: string): boolean {
  const [first = "", ...inner] = pattern.split("*");
  const last = inner.pop();
  if (last === undefined) return text === first;
  let offset = first.length;
  for (const part of inner) {
    const found = text.indexOf(part, offset);
    if (found < 0) return false;
    offset = found + part.length;
  }
  return text.startsWith(first) && text.slice(offset).endsWith(last);
}
