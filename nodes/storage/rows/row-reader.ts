/**
 * Typed, synchronous reads inside `Overlay.decide`. Every tag of a manifest reads the same link and the same bytes, so
 * decoded rows are cached until the rows change.
 */

import { EMPTY_REGISTER, type Register, type RegisterKey, winnerOf } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import * as keys from "../schema/keys.ts";
import {
  type ContentRow,
  decodeContent,
  decodeTagRow,
  EMPTY_TAG,
  isCompleteContent,
  registerIn,
  type TagRow,
} from "../schema/rows.ts";
import type { Overlay } from "./view.ts";

export class RowReader {
  readonly #rows: Overlay;
  readonly #links = new DecodeCache<Register>();
  readonly #contents = new DecodeCache<ContentRow>();

  constructor(rows: Overlay) {
    this.#rows = rows;
  }

  register(key: RegisterKey): Register {
    const name = keys.registerRow(key);
    const row = this.#rows.at(name);
    return key.kind === "manifest"
      ? this.#links.of(name, row, (bytes) => registerIn(key, bytes), EMPTY_REGISTER)
      : registerIn(key, row);
  }

  tagRow(rowKey: keys.Key): TagRow {
    const row = this.#rows.at(rowKey);
    return row === undefined ? EMPTY_TAG : decodeTagRow(row);
  }

  contentRow(digest: Digest): ContentRow | undefined {
    const name = keys.CONTENTS.row(digest);
    return this.#contents.of(name, this.#rows.at(name), decodeContent, undefined);
  }

  /** Reports for each manifest whether its bytes and those of all manifests below it are here. */
  areComplete(digests: readonly Digest[]): readonly boolean[] {
    return this.#rows.firstBytesAt(digests.map((digest) => keys.CONTENTS.row(digest))).map(isCompleteContent);
  }

  /** Returns the media type of a manifest that is linked in `repo`, even without its bytes; otherwise `undefined`. */
  mediaTypeIn(repo: RepositoryName, digest: Digest): string | undefined {
    return mediaTypeOf(this.register({ kind: "manifest", repo, digest }));
  }

  /** Reports whether the manifest is linked in `repo` and complete. */
  hasManifest(repo: RepositoryName, digest: Digest): boolean {
    return this.mediaTypeIn(repo, digest) !== undefined && this.contentRow(digest)?.isComplete === true;
  }

  /** Lists the tags that resolve to the manifest, or may once it has arrived. */
  tagsPointingTo(repo: RepositoryName, digest: Digest): readonly Tag[] {
    return this.#rows.in(keys.TAGS_BY_MANIFEST.under(repo, digest)).map(({ key }) => keys.tagPart(key, 2));
  }
}

/** Returns the media type under which the register links its manifest; `undefined` when it does not. */
export function mediaTypeOf(link: Register): string | undefined {
  const value = winnerOf(link)?.value;
  return value?.kind === "manifest" ? value.mediaType : undefined;
}

class DecodeCache<Decoded> {
  readonly #known = new Map<keys.Key, { readonly row: Uint8Array; readonly decoded: Decoded }>();

  of<Absent>(
    name: keys.Key,
    row: Uint8Array | undefined,
    decode: (row: Uint8Array) => Decoded,
    absent: Absent,
  ): Decoded | Absent {
    if (row === undefined) return absent;
    const known = this.#known.get(name);
    if (known?.row === row) return known.decoded;
    const decoded = decode(row);
    this.#known.set(name, { row, decoded });
    return decoded;
  }
}
