/**
 * Limits a node's published htpasswd users, OIDC rules and keys to the size of one document. If the write failed,
 * removed credentials would stay valid at the peers. So when the files are too large, only removals are published.
 */

import { DOCUMENT_BYTES_MAX } from "../crdt/document.ts";
import { formatSize } from "../format.ts";
import type { Providers } from "./account.ts";

/** Returns an error message if `record` is too large to publish. */
export function sizeProblem(record: Providers): string | undefined {
  if (bytesOf(record) <= DOCUMENT_BYTES_MAX) return undefined;
  const { htpasswd, oidc, ...rest } = record;
  const [users, rules, keys] = [htpasswd, oidc, rest].map((part) => formatSize(bytesOf(part)));
  return `htpasswd users take ${users}, OIDC rules ${rules} and their keys ${keys}, but a node can publish ${formatSize(DOCUMENT_BYTES_MAX)}`;
}

export function trimToFit(own: Providers, published: Providers): Providers {
  if (sizeProblem(own) === undefined) return own;
  const lines = new Set(published.htpasswd.map(({ name, hash }) => `${name}:${hash}`));
  const htpasswd = own.htpasswd.filter(({ name, hash }) => lines.has(`${name}:${hash}`));
  const keys = Object.entries(own.issuerKeys ?? {}).filter(([hash]) => published.issuerKeys?.[hash] !== undefined);
  const withoutAdditions = { ...own, htpasswd, issuerKeys: Object.fromEntries(keys) };
  // Publish all rules or none: if one were missing, a later rule could match its tokens.
  const withoutRules = { ...withoutAdditions, oidc: [], keySets: [], issuerKeys: {} };
  const fitting = [withoutAdditions, withoutRules].find((record) => sizeProblem(record) === undefined);
  return fitting ?? { ...withoutRules, htpasswd: [] };
}

function bytesOf(value: object): number {
  return Buffer.byteLength(JSON.stringify(value));
}
