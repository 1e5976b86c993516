/**
 * Finds the route of a parsed target. Repository names contain slashes and may contain any word, even `blobs`,
 * `manifests`, `tags` and `uploads`, so a path is matched from its end, where a fixed number of segments follows the
 * name: `/v2/a/blobs/uploads/manifests/latest` is the manifest `latest` of `a/blobs/uploads`. Matching compares a few
 * segments and never backtracks, whatever the path contains.
 *
 * Repository names never begin with an underscore. Such a segment belongs to an extension, which exists only if a route
 * names it.
 * Source: distribution-spec, "Extensions".
 */
import { invariant } from "../../../shared/invariant.ts";
import type { Route } from "../request/call.ts";
import type { Target } from "../request/target.ts";

const NAME = "<name>";

export type PathMatch = {
  readonly path: string;
  /** One for each method that the path supports. */
  readonly routes: readonly Route[];
  readonly params: ReadonlyMap<string, string>;
};

/** One segment of a pattern: its text (`word`) and index (`at`). A negative index counts from the end of the path. */
type Segment = { readonly word: string; readonly at: number };

type Pattern = {
  readonly path: string;
  /** Index of the name's first segment; -1 when there is no name. */
  readonly nameAt: number;
  readonly literals: readonly Segment[];
  /** The placeholders other than the repository name. */
  readonly params: readonly Segment[];
  readonly mayEndInSlash: boolean;
  readonly routes: readonly Route[];
};

export class RouteTable {
  /** In declaration order; the first match wins. */
  readonly #patterns: readonly Pattern[];

  constructor(routes: readonly Route[]) {
    const paths = [...new Set(routes.map(({ path }) => path))];
    this.#patterns = paths.map((path) =>
      patternOf(
        path,
        routes.filter((route) => route.path === path),
      ),
    );
  }

  match(target: Target): PathMatch | undefined {
    for (const pattern of this.#patterns) {
      const params = match(pattern, target);
      if (params !== undefined) return { path: pattern.path, routes: pattern.routes, params };
    }
    return undefined;
  }
}

function patternOf(path: string, routes: readonly Route[]): Pattern {
  const segments = path.split("/").filter((segment) => segment !== "");
  const nameAt = segments.indexOf(NAME);
  invariant(nameAt === segments.lastIndexOf(NAME), "a path holds one name at most");
  const parts = segments
    .map((word, index) => ({ word, at: index < nameAt ? index : index - segments.length }))
    .filter(({ word }) => word !== NAME);
  return {
    path,
    nameAt,
    literals: parts.filter(({ word }) => !word.startsWith("<")),
    params: parts.filter(({ word }) => word.startsWith("<")).map(({ word, at }) => ({ word: word.slice(1, -1), at })),
    mayEndInSlash: path.endsWith("/"),
    routes,
  };
}

function match(pattern: Pattern, { segments, endsInSlash }: Target): ReadonlyMap<string, string> | undefined {
  const { nameAt, mayEndInSlash } = pattern;
  if (endsInSlash && !mayEndInSlash) return undefined;
  const nameLength = segments.length - pattern.literals.length - pattern.params.length;
  if (nameAt >= 0 ? nameLength < 1 : nameLength !== 0) return undefined;
  if (nameAt >= 0 && segments[nameAt]?.startsWith("_") === true) return undefined;
  for (const { at, word } of pattern.literals) if (segments.at(at) !== word) return undefined;

  const params = new Map<string, string>();
  for (const { at, word } of pattern.params) params.set(word, segments.at(at) ?? "");
  if (nameAt >= 0) params.set("name", segments.slice(nameAt, nameAt + nameLength).join("/"));
  return params;
}
