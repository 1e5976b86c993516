import type { KeyFiles } from "../../nodes/ports/key-files.ts";

export type KeysImage = ReadonlyMap<string, Uint8Array>;

/** The key files of a simulated machine. */
export class SimKeyFiles {
  /** Every key that the machine has ever stored, also on an earlier disk. */
  readonly written = new Map<string, Uint8Array>();
  #files = new Map<string, Uint8Array>();

  /** Each change waits for `beforeChange`, which rejects on a faulty disk, and never settles in a dead process. */
  port(beforeChange: () => Promise<void> = async () => {}): KeyFiles {
    return {
      readAll: async () => this.image(),
      write: async (id, key) => {
        await beforeChange();
        this.#files.set(id, key);
        this.written.set(id, key);
      },
      erase: async (id) => {
        await beforeChange();
        this.#files.delete(id);
      },
    };
  }

  image(): KeysImage {
    return new Map(this.#files);
  }

  restore(image: KeysImage = new Map()): void {
    this.#files = new Map(image);
  }
}
