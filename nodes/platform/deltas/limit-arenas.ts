/**
 * Makes glibc return the memory of the codec's finished threads. Once a block as large as zstd's tables has been freed,
 * glibc raises its thresholds, and then keeps up to 64 MiB free at the top of each arena, where `malloc_trim` does not
 * reach. Successive threads get different arenas, of which there are up to eight for each core, and each job left
 * over 20 MiB in one. Fixed thresholds turn that adjustment off. Source: mallopt(3).
 */
import { cFunctions } from "../system/c-library.ts";

const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;
/** Larger than the buffers of transfers, so that those are still reused without a system call. */
const THRESHOLD_BYTES = 4 * 1024 * 1024;

/** Affects the whole process. Does nothing with another libc. */
export function limitArenas(): void {
  const library = cFunctions({ mallopt: { arguments: ["i32", "i32"], return: "i32" } });
  library?.mallopt(M_MMAP_THRESHOLD, THRESHOLD_BYTES);
  library?.mallopt(M_TRIM_THRESHOLD, THRESHOLD_BYTES);
}
