/** Says where an image runs, for the CLI and the console. */
import type { InUseListJson } from "../api/in-use.ts";

export function describeLists(lists: readonly Pick<InUseListJson, "list" | "region">[]): string {
  return lists.map(({ list, region }) => (region === undefined ? list : `${list} (${region})`)).join(", ");
}
