import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import { type ShownAuthor, withoutMarks } from "../../../shared/crdt/pending-releases.ts";
import { type Author, targetOf, type Version } from "../../../shared/crdt/register.ts";
import { defined } from "../../../shared/defined.ts";

export function authorJson(at: Hlc, author: Author): ShownAuthor & { readonly at: string } {
  const { node, region, actor, tokenSubject } = withoutMarks(author);
  return { at: new Date(wallMsOf(at)).toISOString(), node, region, actor, ...defined({ tokenSubject }) };
}

/** Describes one write of a tag. A delete has no digest. */
export function versionJson(version: Version): ShownAuthor & { readonly at: string; readonly digest?: string } {
  return { ...defined({ digest: targetOf(version) }), ...authorJson(version.hlc, version.author) };
}
