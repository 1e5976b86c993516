import type { UpstreamJson } from "../../../../shared/api/upstreams.ts";
import { formatDuration } from "../../../../shared/format.ts";

export function describeCaching({ tagTtlMs, unusedForMs }: UpstreamJson): string {
  const expiry = unusedForMs === undefined ? "" : `, unused images go after ${formatDuration(unusedForMs)}`;
  return `tags are cached for ${formatDuration(tagTtlMs)}${expiry}, pushes are refused`;
}
