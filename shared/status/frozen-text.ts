/** The wording for what is frozen, which commands, alerts and refusals share. */
import type { FrozenJson } from "../api/frozen.ts";
import { formatSize } from "../format.ts";

/** `frozen for the absent member ap-1 since 2027-01-04T16:00:00.000Z` */
export function describeFreeze({ members, at }: FrozenJson): string {
  return `frozen for the absent ${members.length === 1 ? "member" : "members"} ${members.join(", ")} since ${at}`;
}

/** Returns a line for each node that has frozen what it stores. */
export function describeFrozenNodes(
  nodes: readonly { readonly node: string; readonly frozen?: FrozenJson | undefined }[],
): readonly string[] {
  return nodes.flatMap(({ node, frozen }) =>
    frozen === undefined ? [] : `${node} keeps ${formatSize(frozen.bytes)} ${describeFreeze(frozen)}`,
  );
}

/** Explains why retention makes less room in a quota than usual. */
export function describeFrozenQuota(frozen: FrozenJson): string {
  return `retention spares the images that are ${describeFreeze(frozen)}, and they count against the quota`;
}
