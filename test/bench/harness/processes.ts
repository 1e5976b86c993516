/** Reads from /proc who listens on a port, and how much processor time and memory a process takes. Linux only. */
import { readdir, readFile, readlink } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";

/** Value of `getconf CLK_TCK` on every Linux. */
const TICKS_PER_SECOND = 100;
/** Where the user time is among the fields after the name. The system time follows it. */
const [OWN_FIELD, CHILDREN_FIELD] = [11, 13];
const LISTENING = "0A";

/** User and system time of all threads, in seconds. */
export async function cpuSeconds(pid: number): Promise<number> {
  return await secondsIn(`/proc/${pid}/stat`);
}

/** Like `cpuSeconds`, but exact instead of in ticks, and without the threads that have ended. */
export async function exactCpuMs(pid: number): Promise<number> {
  const read = async (thread: string): Promise<number> =>
    Number.parseInt(await readFile(`/proc/${pid}/task/${thread}/schedstat`, "utf8").catch(() => "0"), 10);
  const nanoseconds = await Promise.all((await readdir(`/proc/${pid}/task`)).map(read));
  return nanoseconds.reduce((sum, one) => sum + one, 0) / 1e6;
}

/** User and system time of this process's children that have ended, in seconds. */
export async function childrenSeconds(): Promise<number> {
  return await secondsIn("/proc/self/stat", CHILDREN_FIELD);
}

export async function mainThreadSeconds(pid: number): Promise<number> {
  return await secondsIn(`/proc/${pid}/task/${pid}/stat`);
}

async function secondsIn(statFile: string, userField = OWN_FIELD): Promise<number> {
  const stat = await readFile(statFile, "utf8");
  // The name of the program is in brackets, and may contain anything.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[userField]) + Number(fields[userField + 1])) / TICKS_PER_SECOND;
}

export async function residentMiB(pid: number, field: "VmRSS" | "VmHWM" | "RssAnon" = "VmRSS"): Promise<number> {
  const status = await readFile(`/proc/${pid}/status`, "utf8");
  const kib = new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(status)?.[1];
  return Number(kib) / 1024;
}

/** Returns by how much the process grows at most while `work` runs. */
export async function growthMiB(pid: number, work: () => Promise<unknown>, sampleMs = 10): Promise<number> {
  const before = await residentMiB(pid);
  return Math.max(before, await peakMiB(pid, work(), sampleMs)) - before;
}

/** Returns the largest of the samples until `work` ends; 0 if it ends before the first. */
export async function peakMiB(pid: number, work: Promise<unknown>, sampleMs: number): Promise<number> {
  let peak = 0;
  const done = work.then(() => true);
  while (!(await Promise.race([done, setTimeout(sampleMs, false)]))) {
    // A process that is just ending has no size.
    const sample = await residentMiB(pid).catch(() => Number.NaN);
    if (sample > peak) peak = sample;
  }
  return peak;
}

/** @throws when no process listens there, or none that we may see. */
export async function pidListeningOn(port: number): Promise<number> {
  const inodes = new Set([...(await listeners("tcp", port)), ...(await listeners("tcp6", port))]);
  for (const pid of (await readdir("/proc")).filter((name) => /^\d+$/.test(name))) {
    const links = await Promise.all((await filesOf(pid)).map(async (fd) => await linkOf(`/proc/${pid}/fd/${fd}`)));
    if (links.some((link) => inodes.has(link))) return Number(pid);
  }
  throw new Error(`no process that listens on port ${port} can be seen`);
}

async function listeners(family: string, port: number): Promise<readonly string[]> {
  const hex = port.toString(16).toUpperCase().padStart(4, "0");
  const rows = (await readFile(`/proc/net/${family}`, "utf8")).split("\n").slice(1);
  return rows
    .map((row) => row.trim().split(/\s+/))
    .filter(([, local, , state]) => local?.endsWith(`:${hex}`) === true && state === LISTENING)
    .map((fields) => `socket:[${fields[9]}]`);
}

async function filesOf(pid: string): Promise<readonly string[]> {
  return await readdir(`/proc/${pid}/fd`).catch(() => []);
}

async function linkOf(path: string): Promise<string> {
  return await readlink(path).catch(() => "");
}
