/**
 * Conditional requests. The digest of the content serves as a strong validator. Clients send it quoted, bare, in lists
 * and as `*`; all of these are accepted.
 * Source: RFC 9110, section 13.
 */
import type { IncomingHttpHeaders } from "node:http";

import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Precondition } from "../../registry/manifests/precondition.ts";

export type EntityTags = { readonly kind: "any" } | { readonly kind: "list"; readonly tags: readonly EntityTag[] };

type EntityTag = { readonly value: string; readonly isWeak: boolean };

export function entityTagOf(digest: Digest): string {
  return `"${digest}"`;
}

/** Returns `undefined` without a header. Splits at every comma, because digests contain none. */
export function parseEntityTags(header: string | undefined): EntityTags | undefined {
  if (header === undefined) return undefined;
  if (header.trim() === "*") return { kind: "any" };
  const tags = header
    .split(",")
    .map((text) => text.trim())
    .filter((text) => text !== "")
    .map(parseEntityTag);
  return { kind: "list", tags };
}

function parseEntityTag(text: string): EntityTag {
  const isWeak = text.startsWith("W/");
  const opaque = isWeak ? text.slice(2) : text;
  const isQuoted = opaque.length >= 2 && opaque.startsWith('"') && opaque.endsWith('"');
  return { value: isQuoted ? opaque.slice(1, -1) : opaque, isWeak };
}

export type PreconditionResult = "proceed" | "not-modified" | "failed";

/** Applies the conditions of a read to content that exists. Source: RFC 9110, section 13.2.2. */
export function evaluateConditions(headers: IncomingHttpHeaders, digest: Digest): PreconditionResult {
  const ifMatch = parseEntityTags(headers["if-match"]);
  if (ifMatch !== undefined && !matchesDigest(strongDigestsOf(ifMatch), digest)) return "failed";
  const ifNoneMatch = parseEntityTags(headers["if-none-match"]);
  return ifNoneMatch !== undefined && matchesDigest(weakDigestsOf(ifNoneMatch), digest) ? "not-modified" : "proceed";
}

function matchesDigest(digests: "any" | readonly string[], digest: Digest): boolean {
  return digests === "any" || digests.includes(digest);
}

export function preconditionFailed(digest: Digest): RegistryError {
  return new RegistryError("DENIED", { digest }, { status: 412, message: "precondition failed" });
}

/** Returns the digests for the strong comparison of `If-Match`, in which a weak ETag never matches. */
export function strongDigestsOf(tags: EntityTags): "any" | readonly string[] {
  return tags.kind === "any" ? "any" : tags.tags.filter(({ isWeak }) => !isWeak).map(({ value }) => value);
}

/** Returns the digests for the weak comparison of `If-None-Match`. */
export function weakDigestsOf(tags: EntityTags): "any" | readonly string[] {
  return tags.kind === "any" ? "any" : tags.tags.map(({ value }) => value);
}

/** Whether to honor `Range`: `If-Range` is absent or has this digest. Dates never match: we send no `Last-Modified`. */
export function allowsRange(ifRange: string | undefined, digest: Digest): boolean {
  if (ifRange === undefined) return true;
  const { value, isWeak } = parseEntityTag(ifRange.trim());
  return !isWeak && value === digest;
}

/**
 * Returns the conditions of a write. A write is compared with the latest write that the node knows, even if reads do
 * not show that one yet.
 */
export function preconditionOf({ headers }: { readonly headers: IncomingHttpHeaders }): Precondition {
  const ifMatch = parseEntityTags(headers["if-match"]);
  const ifNoneMatch = parseEntityTags(headers["if-none-match"]);
  return {
    oneOf: ifMatch === undefined ? undefined : strongDigestsOf(ifMatch),
    noneOf: ifNoneMatch === undefined ? undefined : weakDigestsOf(ifNoneMatch),
  };
}
