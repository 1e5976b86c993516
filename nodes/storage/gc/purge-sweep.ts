/**
 * Removes given digests from this node for a purge, without waiting for pins, the grace period or the trash. As in
 * `sweep.ts`, a digest is removed only if it was marked before a barrier, a scan after the barrier finds it unreferenced,
 * and the mark is still there in the removing transaction. The caller runs the barrier between `mark` and the removal.
 */
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Blobs } from "../blobs/blobs.ts";
import { readMark, writeMark } from "../blobs/garbage-mark.ts";
import type { Metadata } from "../metadata/metadata.ts";
import type { TableScan } from "../rows/table-scan.ts";
import * as keys from "../schema/keys.ts";
import type { Transaction } from "../writer/transaction.ts";
import { dropContent, dropGarbageRows, isStillGarbage } from "./garbage-rows.ts";
import { findReferences, referencedBy } from "./references.ts";
import { uploadLinks } from "./tables.ts";

const CONCURRENCY = 32;

export type PurgeSweepDeps = {
  readonly metadata: Pick<Metadata, "self" | "transact">;
  readonly blobs: Pick<Blobs, "pins" | "remove" | "releaseQuarantined" | "isRemovalSuspended">;
  readonly tableScan: TableScan;
  readonly onRemoved: (digest: Digest, bytes: number) => void;
};

/** No other sweep may run between `mark` and the removal: that sweep could replace a mark that a pin has erased. */
export class PurgeSweep {
  readonly #deps: PurgeSweepDeps;
  readonly #digests: ReadonlySet<Digest>;

  constructor(deps: PurgeSweepDeps, digests: readonly Digest[]) {
    this.#deps = deps;
    this.#digests = new Set(digests);
  }

  async mark(): Promise<void> {
    const { metadata, blobs } = this.#deps;
    await metadata.transact(metadata.self.node, async (transaction) => {
      for (const digest of this.#digests) {
        if ((await readMark(transaction.view, digest)) !== undefined) continue;
        writeMark(transaction, digest, { stage: "grace", sinceMs: blobs.pins.nowMs() });
      }
      blobs.pins.saveTime(transaction);
    });
  }

  /** Also removes blobs without a row: a crash may have orphaned their bytes, or the scrubber quarantined them. */
  async removeBlobs(mayRemove: (digest: Digest) => boolean = () => true): Promise<void> {
    const { blobs, tableScan, onRemoved } = this.#deps;
    const links = new Map((await this.#unreferenced()).map((digest): [Digest, keys.Key[]] => [digest, []]));
    for await (const { repo, digest } of uploadLinks(tableScan)) {
      links.get(digest)?.push(keys.BLOB_LINKS.row(repo, digest));
    }

    await forEachConcurrently([...links], CONCURRENCY, async ([digest, linkRows]) => {
      let bytes: number | undefined;
      const isRemoved = await blobs.remove(digest, async (transaction) => {
        if (!(await isStillGarbage(transaction, digest)) || !mayRemove(digest)) return false;
        bytes = await transaction.blobSize(digest);
        for (const row of linkRows) transaction.deleteLocal(row);
        await dropGarbageRows(transaction, blobs.pins, digest);
        return true;
      });
      if (!isRemoved) return;
      if (bytes !== undefined) onRemoved(digest, bytes);
      await blobs.releaseQuarantined(digest);
    });
  }

  /** One transaction: a crash must leave neither an index without children, nor children with no index to find them. */
  async removeManifests(): Promise<void> {
    const { metadata, blobs, onRemoved } = this.#deps;
    const unreferenced = new Set(await this.#unreferenced());
    const { result: removed } = await metadata.transact(metadata.self.node, async (transaction) => {
      const sizes = new Map<Digest, number>();
      if (blobs.isRemovalSuspended) return sizes;
      for (const digest of this.#digests.difference(await this.#findRetained(transaction, unreferenced))) {
        const bytes = await transaction.content(digest);
        if (bytes !== undefined) sizes.set(digest, bytes.length);
        await dropContent(transaction, digest);
        // A blob that was uploaded again meanwhile keeps its pin.
        if ((await transaction.blob(digest)) === undefined) await dropGarbageRows(transaction, blobs.pins, digest);
      }
      return sizes;
    });
    for (const [digest, bytes] of removed) onRemoved(digest, bytes);
  }

  async #findRetained(transaction: Transaction, unreferenced: ReadonlySet<Digest>): Promise<ReadonlySet<Digest>> {
    const retained = this.#digests.difference(unreferenced);
    for (const digest of unreferenced) if (!(await isStillGarbage(transaction, digest))) retained.add(digest);
    for (const digest of retained) {
      const content = await transaction.contentRow(digest);
      if (content !== undefined) for (const child of referencedBy(content, false)) retained.add(child);
    }
    return retained;
  }

  async #unreferenced(): Promise<readonly Digest[]> {
    const { needed } = await findReferences(this.#deps.tableScan, this.#digests);
    return [...this.#digests].filter((digest) => !needed.has(digest));
  }
}
