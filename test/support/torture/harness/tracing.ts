/**
 * Attaches strace to a running process, to record its system calls or to make one of them fail.
 *
 * strace counts calls (`when=k`) for each thread separately, so a call is identified by its thread and its number
 * there. With a thread pool of one, a single thread does all of the node's file work, always in the same order. Other
 * threads that write are identified by their name, and their rank among those of that name.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readdir, readFile, readlink } from "node:fs/promises";

/** System calls that change what is on a disk, in the variants of all processors. */
export const DISK_CALLS = [
  "write",
  "writev",
  "pwrite64",
  "pwritev",
  "pwritev2",
  "fsync",
  "fdatasync",
  "sync_file_range",
  "rename",
  "renameat",
  "renameat2",
  "unlink",
  "unlinkat",
  "rmdir",
  "mkdir",
  "mkdirat",
  "link",
  "linkat",
  "ftruncate",
  "fallocate",
  "openat",
] as const;
export type DiskCall = (typeof DISK_CALLS)[number];

/** Identifies a thread by what stays the same from one start of the process to the next. */
export type ThreadName = { readonly name: string; readonly rank: number };

/** Bytes shown of each write: enough for a whole batch of the journal. */
const TEXT_BYTES = 16_384;
const THREAD = /^(?<name>.*)$/m;
const STRACE = "strace";
/** Word that strace prints when it has attached. */
const ATTACHED = "attached";

/** Put before a command line, records every disk call of the process in the file `output`. */
export function recordingTo(output: string): readonly string[] {
  const calls = DISK_CALLS.map((name) => `?${name}`).join(",");
  // `-D` keeps the process a direct child of the caller, which can then kill it.
  return [STRACE, "-D", "-f", "-y", "-s", `${TEXT_BYTES}`, "-o", output, "-e", `trace=${calls}`];
}

export class Tracer {
  readonly #child: ChildProcess;

  private constructor(child: ChildProcess) {
    this.#child = child;
  }

  /** Starts strace with `args`. Once this resolves, it misses no call of the process. */
  static async attach(args: readonly string[]): Promise<Tracer> {
    const child = spawn(STRACE, args, { stdio: ["ignore", "ignore", "pipe"] });
    const attached = Promise.withResolvers<undefined>();
    let words = "";
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      words += text;
      if (words.includes(ATTACHED)) attached.resolve(undefined);
    });
    child.once("exit", () => attached.reject(new Error(`strace did not attach: ${words}`)));
    await attached.promise;
    return new Tracer(child);
  }

  /** Ends strace and lets the process go on. The process may have ended already. */
  async detach(): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    const exited = once(this.#child, "exit");
    this.#child.kill("SIGINT");
    await exited;
  }
}

/** The threads of a process, by number. */
export async function threadsOf(pid: number): Promise<ReadonlyMap<number, ThreadName>> {
  const threads = new Map<number, ThreadName>();
  const ranks = new Map<string, number>();
  const numbers = (await readdir(`/proc/${pid}/task`)).map(Number).toSorted((a, b) => a - b);
  for (const number of numbers) {
    const name = THREAD.exec(await readFile(`/proc/${pid}/task/${number}/comm`, "utf8"))?.groups?.["name"] ?? "";
    const rank = ranks.get(name) ?? 0;
    ranks.set(name, rank + 1);
    threads.set(number, { name, rank });
  }
  return threads;
}

/** Files below `folder` that the process has open. */
export async function filesOpenBelow(folder: string, pid: number): Promise<readonly string[]> {
  const numbers = await readdir(`/proc/${pid}/fd`);
  const paths = await Promise.all(numbers.map(async (fd) => await readlink(`/proc/${pid}/fd/${fd}`).catch(() => "")));
  return [...new Set(paths)].filter((path) => path.startsWith(`${folder}/`)).toSorted();
}
