/** Suggests a correction for a glob that matches no existing name. */
import { nearestTo } from "../yaml/nearest.ts";
import { compileGlob, isWellFormedGlob } from "./glob.ts";
import { type GlobKind, globProblem } from "./syntax.ts";

const LITERAL = /^[\w.-]+$/;

/** Tries the glob without a host, at more depths, and with a typing error corrected. */
export function suggestRepositoryGlob(pattern: string, names: readonly string[]): string | undefined {
  if (pattern.startsWith("!")) return undefined;
  const withoutHost = pattern.replace(/^(?:[\w-]*\.[\w.-]*|localhost)\/(?=.)/, "");
  function* candidates(): Generator<string> {
    yield* [withoutHost, withSubpaths(pattern), withSubpaths(withoutHost), `**/${pattern.replace(/^\*\//, "")}`];
    const components = new Set(names.flatMap((name) => name.split("/")));
    const corrected = withoutHost
      .split("/")
      .map((part) => (LITERAL.test(part) && !components.has(part) ? (nearestTo(part, components) ?? part) : part))
      .join("/");
    yield* [corrected, withSubpaths(corrected)];
  }
  // Without its host, a glob for the cache of an upstream would become one for everything.
  const isTooWide = (candidate: string): boolean => candidate === "**" && pattern !== "*";
  return firstMatching(
    candidates().filter((one) => !isTooWide(one) && (one !== "*" || pattern === "*")),
    names,
    "repository",
  );
}

/** Tries the glob with or without a leading `v`, as a prefix, and with a typing error corrected. */
export function suggestTagGlob(pattern: string, tags: readonly string[]): string | undefined {
  if (pattern.startsWith("!")) return undefined;
  const [, start = "", rest = ""] = /^([\w.-]*)(.*)$/.exec(pattern) ?? [];
  const nearest = nearestTo(start, rest === "" ? tags : tags.map((tag) => tag.slice(0, start.length)));
  const candidates = [
    pattern.toLowerCase(),
    pattern.replace(/^v\*/, "[0-9]*").replace(/^v(?=[\d[])/, ""),
    `v${pattern}`,
    ...(rest === "" ? [`${pattern}*`] : []),
    // Skip very short prefixes, for which almost any tag is within one edit.
    ...(nearest === undefined || start.length < 3 ? [] : [`${nearest}${rest}`]),
  ];
  return firstMatching(candidates.values(), tags, "tag");
}

function withSubpaths(pattern: string): string {
  if (/(?:^|\/)\*$/.test(pattern)) return `${pattern}*`;
  return pattern.endsWith("*") ? `${pattern}{,/**}` : `${pattern}/**`;
}

function firstMatching(
  candidates: IteratorObject<string>,
  names: readonly string[],
  kind: GlobKind,
): string | undefined {
  return candidates.find((one) => isValid(one, kind) && names.some(compileGlob(one).matches));
}

function isValid(pattern: string, kind: GlobKind): boolean {
  return isWellFormedGlob(pattern, kind) && globProblem(pattern, kind) === undefined;
}
