import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { targetOf, winnerOf } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { MetadataReader } from "../reader/metadata-reader.ts";
import type { View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeTagRow } from "../schema/rows.ts";

/** Yields the target of every tag, and the former targets of those that were moved or deleted since `sinceMs`. */
export async function* tagWrites(
  view: View,
  repo: RepositoryName,
  sinceMs: number,
): AsyncGenerator<{ readonly tag: Tag; readonly digest: Digest; readonly atMs: number }> {
  const reader = new MetadataReader(view);
  for await (const { key, value } of view.rows(keys.TAGS.under(repo))) {
    const tag = keys.tagPart(key, 1);
    const { register, moves } = decodeTagRow(value);
    const last = winnerOf(register);
    if (last === undefined) continue;
    const hasMoved = moves > 0 && wallMsOf(last.hlc) >= sinceMs;
    const writes = hasMoved ? await reader.history(repo, tag) : [{ at: last.hlc, to: targetOf(last) }];
    for (const { at, to } of writes) if (to !== undefined) yield { tag, digest: to, atMs: wallMsOf(at) };
  }
}
