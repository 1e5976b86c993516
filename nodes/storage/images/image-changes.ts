/** Derives from each durable batch which images it touched, so that background work follows changes and not size. */

import { decodeRegister } from "../../../shared/crdt/change.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { isDigest } from "../../../shared/oci/digest.ts";
import type { Write } from "../rows/writes.ts";
import * as keys from "../schema/keys.ts";
import { formatManifestName } from "./images.ts";
import { type ManifestName, targetsIn } from "./repository-graph.ts";

const DIRTY_MANIFESTS_MAX = 10_000;

/** Manifests to look at again. It becomes "all" when it would grow too large. */
export class DirtyManifests {
  #names: Map<string, ManifestName> | "all" = new Map();

  get isEmpty(): boolean {
    return this.#names !== "all" && this.#names.size === 0;
  }

  add({ repo, digest }: ManifestName): void {
    if (this.#names === "all") return;
    this.#names.set(formatManifestName({ repo, digest }), { repo, digest });
    if (this.#names.size > DIRTY_MANIFESTS_MAX) this.addAll();
  }

  addAll(): void {
    this.#names = "all";
  }

  addWritten(rows: readonly Write[]): void {
    for (const row of rows) {
      if (this.#names === "all") return;
      for (const name of manifestsTouchedBy(row)) this.add(name);
    }
  }

  /** Empties the set and returns what it held. */
  take(): readonly ManifestName[] | "all" {
    const names = this.#names;
    this.#names = new Map();
    return names === "all" ? names : [...names.values()];
  }
}

/** Reports whether the batch deletes a blob from a repository. */
export function deletesBlob(rows: readonly Write[]): boolean {
  return rows.some(
    ({ key, value }) =>
      key.startsWith("x") && value !== undefined && winnerOf(decodeRegister(value))?.value.kind === "removed",
  );
}

/** The letters are those of `schema/keys.ts`. */
function manifestsTouchedBy({ key, value }: Write): readonly ManifestName[] {
  const letter = key.charAt(0);
  if (!"mTtr".includes(letter)) return [];
  const bytes = keys.bytesOf(key);
  const repo = keys.repositoryPart(bytes, letter === "r" ? 1 : 0);
  if (letter === "t") return value === undefined ? [] : targetsIn(value).map((digest) => ({ repo, digest }));
  if (letter !== "r") return [{ repo, digest: keys.digestPart(bytes, 1) }];
  // A new row means that the manifest has become complete. A deleted one may leave a child without its index.
  const digest = keys.partsOf(bytes)[value === undefined ? 0 : 2] ?? "";
  return isDigest(digest) ? [{ repo, digest }] : [];
}
