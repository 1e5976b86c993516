import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import type { Author } from "../../../shared/crdt/register.ts";

export function authorJson(at: Hlc, { node, region, actor }: Author): Author & { readonly at: string } {
  return { at: new Date(wallMsOf(at)).toISOString(), node, region, actor };
}

type Defined<Fields> = { readonly [Name in keyof Fields]?: Exclude<Fields[Name], undefined> };

export function defined<Fields extends object>(fields: Fields): Defined<Fields>;
export function defined(fields: object): object {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}
