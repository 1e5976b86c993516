import process from "node:process";

/**
 * Returns the CPU time of the calling thread. Pauses for new connections are limited by it: under a CPU limit or on a
 * busy machine, a pause in wall time passes while the thread is not running, and hardly accepts any.
 */
export function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
