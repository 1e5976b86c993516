/** Says where an image runs, and whether it is blocked, for the CLI and the console. */
import type { BlockedImageJson } from "../api/blocked-images.ts";
import type { InUseListJson } from "../api/in-use.ts";

export const FORCE_HINT = "meridian rm --force removes it anyway, and what runs it then cannot start again";

export function describeLists(lists: readonly Pick<InUseListJson, "list" | "region">[]): string {
  return lists.map(({ list, region }) => (region === undefined ? list : `${list} (${region})`)).join(", ");
}

export function describeBlock({ reason, graceEndsAt }: BlockedImageJson): string {
  return `blocked${graceEndsAt === undefined ? "" : ` from ${graceEndsAt}`}: ${reason}`;
}
