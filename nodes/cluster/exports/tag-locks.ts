import { Mutex } from "../../../shared/collections/mutex.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { ExportTarget } from "../../ports/export-targets.ts";

/** Images are exported side by side. This keeps a node's writes of one tag from overtaking each other. */
export class TagLocks {
  readonly #locks = new Map<string, Mutex>();

  async run({ url, remote }: ExportTarget, tag: Tag, write: () => Promise<void>): Promise<void> {
    const key = `${url}/${remote}:${tag}`;
    const lock = this.#locks.getOrInsertComputed(key, () => new Mutex());
    try {
      await lock.run(write);
    } finally {
      if (lock.pending === 0) this.#locks.delete(key);
    }
  }
}
