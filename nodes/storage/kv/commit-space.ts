/**
 * Makes room for the metadata on a disk that may be full. A batch that fails half-way ends the node's right to write.
 * Lack of room would be a poor reason for that, because nothing is lost and it passes. So before a batch is begun there
 * must be room for it and for what LevelDB does behind it. If there is not, most of the reserve is given up; if that is
 * not enough, the batch is refused as a whole. Others may take the room between the check and the write. Then the
 * write fails, the whole reserve is given up, and the write is tried once more.
 */
import { DiskFullError } from "../../../shared/disk-errors.ts";
import {
  CHECKPOINT_LEAVES_BYTES,
  COMMIT_SPACE_BYTES,
  RESERVE_PARTS_FOR_DELETES,
  UPLOAD_FREE_BYTES_MIN,
} from "../../../shared/limits.ts";
import type { KvWrite } from "../../ports/kv.ts";
import type { Reserve } from "../../ports/reserve.ts";

export class CommitSpace {
  readonly #reserve: Reserve;

  constructor(reserve: Reserve) {
    this.#reserve = reserve;
  }

  /** Resolves when a batch may begin. @throws {DiskFullError} when it may not: nothing was written. */
  async expectFor(writes: readonly KvWrite[]): Promise<void> {
    const bytes = sizeOf(writes);
    if (await this.#has(bytes)) return;
    await this.#reserve.release(RESERVE_PARTS_FOR_DELETES);
    if (!(await this.#has(bytes))) throw new DiskFullError("no space left for the metadata");
  }

  /** Whether the disk is far from full. */
  get isAmple(): boolean {
    return this.#reserve.freeBytes() >= UPLOAD_FREE_BYTES_MIN;
  }

  /**
   * Checks the room for a checkpoint of `bytes`, which can wait. It has to leave what batches need, or one of them
   * would use up the reserve because of it. It need not leave more, because a checkpoint frees room when it is whole.
   * @throws {DiskFullError} when there is less.
   */
  async expectBeside(bytes: number): Promise<void> {
    await this.#reserve.measure();
    const hasSpace = this.#reserve.freeBytes() >= CHECKPOINT_LEAVES_BYTES + bytes;
    if (!hasSpace) throw new DiskFullError("no space left for a checkpoint");
  }

  /**
   * Performs `write`. If there was no room for it, gives up the reserve and tries again. A `repeatable` write is tried
   * again after any error on a full disk, because lack of room may have caused it.
   */
  async writing(kind: "undone" | "repeatable", write: () => Promise<void>): Promise<void> {
    try {
      await write();
    } catch (cause) {
      const isOutOfSpace = cause instanceof DiskFullError || (kind === "repeatable" && !(await this.#has(0)));
      if (!isOutOfSpace || this.#reserve.heldBytes() === 0) throw cause;
      await this.#reserve.release();
      await write();
    }
  }

  /** A batch is written twice: to the journal and to the store. */
  async #has(bytes: number): Promise<boolean> {
    await this.#reserve.measure();
    return this.#reserve.freeBytes() >= COMMIT_SPACE_BYTES + 2 * bytes;
  }
}

function sizeOf(writes: readonly KvWrite[]): number {
  return writes.reduce((sum, write) => sum + write.key.length + (write.kind === "put" ? write.value.length : 0), 0);
}
