/** How many TLS threads a node starts unless `tls.threads` is set. */

/** This many fill the network of most machines. */
const THREADS_MAX = 8;
const MIB = 1024 * 1024;
/** Under load. */
const MEMORY_BYTES = { withoutThreads: 256 * MIB, ofThread: 64 * MIB };

/**
 * `memoryLimit` is that of the container in bytes, or 0 if there is none. The first 256 MiB of it are the node's own,
 * and each further 64 MiB allow one thread. On one core the main thread does the work.
 */
export function defaultThreadCount(cores: number, memoryLimit: number): number {
  if (cores < 2) return 0;
  const byCores = Math.min(cores, THREADS_MAX);
  if (memoryLimit === 0) return byCores;
  const byMemory = Math.floor((memoryLimit - MEMORY_BYTES.withoutThreads) / MEMORY_BYTES.ofThread);
  return Math.max(0, Math.min(byCores, byMemory));
}
