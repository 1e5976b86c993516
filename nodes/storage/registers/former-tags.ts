/**
 * Which tags a manifest has had, as far as this node can tell. Histories say most of it, and leave a row for each move that
 * they trim. But while they have gaps (`history-gaps.ts`), any tag from before then may have pointed to any manifest from
 * before then.
 *
 * The rows outlive their manifest, as its register does, because it can come back.
 */

import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { type Register, winnerOf } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import type { Overlay, Row, View } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeMove, decodeNumber, encodeNumber } from "../schema/rows.ts";

type Past = { readonly digest: Digest } & ({ readonly tag: Tag } | { readonly firstPushMs: number });

/** Inside `Overlay.decide`. Until a manifest is written a second time, its register tells the first push. */
export function recordFirstPush(
  rows: Overlay,
  { repo, digest }: { readonly repo: RepositoryName; readonly digest: Digest },
  before: Register,
  after: Register,
): void {
  const [earlier, later] = [winnerOf(before), winnerOf(after)];
  if (earlier === undefined || earlier.hlc === later?.hlc) return;
  const row = keys.firstPushRow(repo, digest);
  if (rows.at(row) === undefined) rows.put(row, encodeNumber(wallMsOf(earlier.hlc)));
}

/** Yields the manifests of all stored moves, which may be more than a history shows. */
export async function* targetsOfMoves(view: View, repo: RepositoryName, tag: Tag): AsyncGenerator<Digest, void> {
  for await (const { value } of view.rows(keys.movesOf(repo, tag))) {
    const { to } = decodeMove(value);
    if (to !== undefined) yield to;
  }
}

/** Yields at least the pasts of `digests`: in one scan, unless the repository has many more, of deleted manifests. */
export async function* readPasts(
  view: View,
  repo: RepositoryName,
  digests: readonly Digest[],
): AsyncGenerator<Past, void> {
  const limit = digests.length + 1;
  const first = await Array.fromAsync(view.rows(keys.manifestPastsIn(repo), { limit }), pastIn);
  if (first.length < limit) return yield* first;
  for (const digest of digests) yield* await Array.fromAsync(view.rows(keys.manifestPastsIn(repo, digest)), pastIn);
}

function pastIn({ key, value }: Row): Past {
  const digest = keys.digestPart(key, 1);
  return value.length === 0 ? { digest, tag: keys.tagPart(key, 2) } : { digest, firstPushMs: decodeNumber(value) };
}
