import process from "node:process";

/** Milliseconds that this thread has computed so far. Unlike wall time, they do not grow on a busy machine. */
export function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
