import { CLIENT_REGION_HEADER } from "../../../shared/cluster/client-region.ts";
import { STALENESS_WARNING } from "../../../shared/cluster/staleness-warning.ts";
import type { CausalToken } from "../../../shared/crdt/causal-token.ts";
import type { Headers } from "../response/reply.ts";

/** A tag read gets a `Warning` header when this node may be missing writes older than this. */
export const STALENESS_WARNING_MS = 30_000;

/** Request headers, in Node's lower case: a write that the response must reflect, and its maximum staleness. */
export const MIN_VERSION = "meridian-min-version";
export const MAX_STALENESS = "meridian-max-staleness-ms";

/** The request header with the client's region, in the same case. */
export const CLIENT_REGION = CLIENT_REGION_HEADER.toLowerCase();

export const REQUEST_ID = "X-Request-Id";

/** Returns the header that identifies a write. Clients send its value as `Meridian-Min-Version` to read that write. */
export function versionHeader(token: CausalToken | undefined): Headers {
  return token === undefined ? {} : { "Meridian-Version": token };
}

/** Returns a tag read's staleness bound, if known, and a `Warning` (RFC 7234, section 5.5) if it is too high. */
export function stalenessHeaders(stalenessMs: number): Headers {
  const age: Headers = Number.isFinite(stalenessMs) ? { "Meridian-Staleness-Ms": String(Math.ceil(stalenessMs)) } : {};
  if (stalenessMs <= STALENESS_WARNING_MS) return age;
  return { ...age, Warning: `299 - "this ${STALENESS_WARNING}"` };
}
