/** Parses paging parameters and builds next-page links. Source: distribution-spec, "Listing Tags"; RFC 8288. */

import { PAGE_ENTRIES_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Query } from "./target.ts";

/** `Default` is the limit without `n`: a number, or `undefined` if the page is limited by size instead. */
export type PageRequest<Default extends number | undefined = number> = {
  /** Maximum number of entries; 0 gets an empty page. */
  readonly limit: number | Default;
  /** The page begins after this entry, which need not exist. */
  readonly after: string | undefined;
};

const DIGITS = /^[0-9]{1,16}$/;

/**
 * `n` above the largest page is clamped; the caller sees it in the link.
 * @throws {RegistryError} `UNSUPPORTED` (400) when `n` is not a non-negative integer.
 */
export function parsePage<Default extends number | undefined>(
  query: Query,
  defaultLimit: Default,
): PageRequest<Default> {
  const n = query.first("n");
  const after = query.first("last");
  if (n === undefined || n === "") return { limit: defaultLimit, after };
  if (!DIGITS.test(n)) {
    throw new RegistryError(
      "UNSUPPORTED",
      { n: n.slice(0, 32) },
      { status: 400, message: "n must be a whole number, 0 or more" },
    );
  }
  return { limit: Math.min(Number(n), PAGE_ENTRIES_MAX), after };
}

/** Returns the `Link` header to the page after `last`. `path` is not encoded; `extra` parameters are added. */
export function linkToNext(
  path: string,
  { limit, last }: { readonly limit: number | undefined; readonly last: string },
  extra: readonly (readonly [string, string])[] = [],
): string {
  const size = limit === undefined ? [] : [["n", String(limit)] as const];
  const parameters = [...size, ["last", last], ...extra] as const;
  const query = parameters.map(([name = "", value = ""]) => `${name}=${encodeURIComponent(value)}`).join("&");
  return `<${path}?${query}>; rel="next"`;
}
