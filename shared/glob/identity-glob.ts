/**
 * Globs on the identity in a certificate, which is a URL or an e-mail address. They are not picomatch's, which reads
 * them as paths: there `@`, `+` and parentheses have meanings, and `**` must be a whole component.
 */
import type { TString } from "typebox";
import { checkedString } from "../yaml/fields.ts";
import { BoundedRegex } from "./bounded-regex.ts";
import type { Glob } from "./glob.ts";

const LENGTH_MAX = 1024;
const ALTERNATIVES = /\{([^{}]*,[^{}]*)\}/g;
/** Rejects characters that no identity has, and syntax that suggests a regular expression. */
const REFUSED = /[^!-~]|[{}\\^|?]|\*{3}|\$$|(?:^|[/@])\.[*+]/;
const WILDCARDS: Readonly<Record<string, string>> = { "**": ".*", "*": "[^/]*" };

export function identityGlobField(description: string): TString {
  return checkedString(
    (pattern) => pattern !== "" && !REFUSED.test(pattern.replaceAll(ALTERNATIVES, "$1")),
    'an identity, or a glob with *, ** and {a,b} such as "https://github.com/acme/**" (no regular expression)',
    { description, maxLength: LENGTH_MAX },
  );
}

/** `*` matches any text without a slash, `**` any text, and `{a,b}` either alternative. */
export function compileIdentityGlob(pattern: string): Glob {
  let regex: BoundedRegex | undefined;
  return {
    pattern,
    matches: (identity) => {
      regex ??= new BoundedRegex(`^${sourceOf(pattern)}$`);
      return regex.test(identity);
    },
  };
}

function sourceOf(pattern: string): string {
  return pattern.replaceAll(/\{[^}]*\}|\*\*?|\W/g, (part) =>
    part.startsWith("{")
      ? `(?:${part.slice(1, -1).split(",").map(sourceOf).join("|")})`
      : (WILDCARDS[part] ?? `\\${part}`),
  );
}
