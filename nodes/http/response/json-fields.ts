import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import type { Author } from "../../../shared/crdt/register.ts";

export function authorJson(at: Hlc, { node, region, actor }: Author): Author & { readonly at: string } {
  return { at: new Date(wallMsOf(at)).toISOString(), node, region, actor };
}
