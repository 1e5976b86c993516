import type { SearchCoverageJson } from "../../../../shared/api/vulnerabilities.ts";
import { ENTRY_FLAGS } from "../../../cluster/scanning/index-entries.ts";
import type { IndexEntry } from "../../../storage/vulnerabilities/index-blocks.ts";

/** Counts the images that a vulnerability search covered, and those with a missing, partial or outdated scan. */
export class Coverage {
  readonly #byFlags = new Map<number, number>();
  #images = 0;
  #newest = { databaseMs: 0, images: 0 };

  add({ flags, databaseMs }: IndexEntry): void {
    this.#images += 1;
    if (flags !== 0) this.#byFlags.set(flags, (this.#byFlags.get(flags) ?? 0) + 1);
    if (flags === ENTRY_FLAGS.unscanned) return;
    if (databaseMs > this.#newest.databaseMs) this.#newest = { databaseMs, images: 0 };
    if (databaseMs === this.#newest.databaseMs) this.#newest.images += 1;
  }

  toJson(): SearchCoverageJson {
    const countOf = (flag: keyof typeof ENTRY_FLAGS): number =>
      this.#byFlags.entries().reduce((sum, [flags, count]) => sum + ((flags & ENTRY_FLAGS[flag]) === 0 ? 0 : count), 0);
    const { databaseMs, images: current } = this.#newest;
    return {
      images: this.#images,
      unscanned: countOf("unscanned"),
      withGaps: countOf("withGaps"),
      truncated: countOf("truncated"),
      withoutPackages: countOf("withoutPackages"),
      outdated: this.#images - countOf("unscanned") - current,
      ...(databaseMs === 0 ? {} : { databaseBuiltAt: new Date(databaseMs).toISOString() }),
    };
  }
}
