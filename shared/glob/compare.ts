/** Compares globs by their text. An exact comparison takes exponential time, so the results are conservative. */
import type { Glob } from "./glob.ts";

/** A leading dot counts as a wildcard, because a stored glob may begin with `./`, which picomatch ignores. */
const WILDCARD = /[*?[{!]|^\./;

/** Reports whether `outer` certainly matches all that `inner` does. */
export function covers(outer: Glob, { pattern }: Glob): boolean {
  if (outer.pattern === "**" || outer.pattern === pattern) return true;
  if (!WILDCARD.test(pattern)) return outer.matches(pattern);
  const prefix = literalPrefixOf(outer.pattern);
  const rest = outer.pattern.slice(prefix.length);
  if (rest === "*") return pattern.startsWith(prefix) && !/[/!]|\*\*/.test(pattern.slice(prefix.length));
  const directory = literalPrefixOf(pattern).split("/").slice(0, -1).join("/");
  return /^[^!].*\/\*\*$/.test(outer.pattern) && directory !== "" && outer.matches(directory);
}

/** Returns `false` only if no name matches both. */
export function mayOverlap(left: Glob, right: Glob): boolean {
  if (!WILDCARD.test(left.pattern)) return right.matches(left.pattern);
  if (!WILDCARD.test(right.pattern)) return left.matches(right.pattern);
  const others = prefixesOf(right.pattern);
  return prefixesOf(left.pattern).some((one) => others.some((other) => one.startsWith(other) || other.startsWith(one)));
}

/** Every matching name begins with one of these. There are several if the first wildcard lists plain words. */
function prefixesOf(pattern: string): readonly string[] {
  const prefix = literalPrefixOf(pattern);
  const words = /^\{([\w-]+(?:,[\w-]+)+)\}/.exec(pattern.slice(prefix.length))?.[1]?.split(",") ?? [""];
  return words.map((word) => prefix + word);
}

function literalPrefixOf(pattern: string): string {
  return pattern.split(WILDCARD, 1)[0] ?? "";
}
