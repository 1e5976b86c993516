/**
 * Globs on repository names and tags: see "Matching" in docs/reference/policy.md. picomatch translates them, so stored
 * ones keep their meaning, and its version must stay pinned. A new glob has to pass `globProblem` as well as the
 * schemas below.
 */
import picomatch from "picomatch";
import type { TString } from "typebox";
import { unlessInvalid } from "../unless.ts";
import { checkedString } from "../yaml/fields.ts";
import { BoundedRegex } from "./bounded-regex.ts";
import { GLOB_CHARACTERS, type GlobKind, globProblem } from "./syntax.ts";

/** `matches` takes at most O(pattern length × name length). */
export type Glob = { readonly pattern: string; readonly matches: (name: string) => boolean };

const OPTIONS = { dot: true, windows: false, strictBrackets: true };
/** Globs with at most one wildcard. V8's backtracking engine stays within that time bound for them, and is faster. */
const SIMPLE = /^!?[\w./-]*(?:\*\*?[\w./-]*)?$/;
/** Never ends in a slash, because `team/**` matches `team` too. */
const LITERAL_START = /^[a-z0-9][\w.-]*(?:\/[a-z0-9][\w.-]*)*/;
const NEGATION = /^\^\(\?!(.*)\)\.\*\$$/;
/** Lookaheads that picomatch puts between a dot and a star. They would make `{v1.*,v2}` miss the tag `v1.`. */
const CHECKS_AFTER_DOT = /(?<=\\\.)(?:\(\?!\\\.\{0,1\}\(\?:\\\/\|\$\)\)|\(\?=\.\))+/g;

export function compileGlob(pattern: string): Glob {
  // Compiled lazily, because most globs of a draft policy are never matched.
  let matcher: Glob["matches"] | undefined;
  // A request or a scan asks about one repository many times: for each tag, region and blob.
  let lastName: string | undefined;
  let isLastMatch = false;
  return {
    pattern,
    matches: (name) => {
      matcher ??= matcherOf(pattern);
      if (name !== lastName) isLastMatch = name === pattern || matcher(name);
      lastName = name;
      return isLastMatch;
    },
  };
}

/**
 * Returns texts with one of which every name begins that a glob on repositories matches. They are sorted, and none
 * begins with another, so that the names under them are in order, each once.
 */
export function prefixesOf(globs: readonly Pick<Glob, "pattern">[]): readonly string[] {
  const prefixes: string[] = [];
  for (const prefix of globs.map(({ pattern }) => literalStartOf(pattern)).toSorted()) {
    const last = prefixes.at(-1);
    if (last === undefined || !prefix.startsWith(last)) prefixes.push(prefix);
  }
  return prefixes;
}

/** Returns the text with which every name begins that the glob matches. */
export function literalStartOf(pattern: string): string {
  return LITERAL_START.exec(pattern)?.[0] ?? "";
}

function matcherOf(pattern: string): Glob["matches"] {
  const translated = picomatch.makeRe(pattern, OPTIONS).source;
  const isCorrected = pattern.includes(".*") && globProblem(pattern, "tag") === undefined;
  const source = isCorrected ? translated.replaceAll(CHECKS_AFTER_DOT, "") : translated;
  const negated = NEGATION.exec(source)?.[1];
  const regex = SIMPLE.test(pattern) ? new RegExp(negated ?? source) : new BoundedRegex(negated ?? source);
  return (name) => regex.test(name) === (negated === undefined);
}

/** Reports whether any release has accepted the glob, so that it may be stored or in a configuration file. */
export function isWellFormedGlob(pattern: string, kind: GlobKind): boolean {
  if (!GLOB_CHARACTERS[kind].test(pattern)) return false;
  return unlessInvalid(() => picomatch.makeRe(pattern, OPTIONS)) !== undefined;
}

export function repositoryGlobField(): TString {
  return checkedString(
    (pattern) => isWellFormedGlob(pattern, "repository"),
    'a glob on repository names, such as "prod/**" or "{app,web}" (lower case, without a tag)',
    { description: "Glob on the repository name." },
  );
}

export function tagGlobField(description: string): TString {
  return checkedString(
    (pattern) => isWellFormedGlob(pattern, "tag"),
    'a glob on tags, such as "v*" or "{latest,v[0-9]*}"',
    { description },
  );
}
