/**
 * Runs a registry as a process of its own, on a disk that may lose its power: `meridian serve`, or one of the toy
 * stores that test the harness. The process is always killed, and never asked to stop.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readdir, readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { packageFile, START_FILE } from "../../../../shared/package-files.ts";
import { RegistryClient } from "../../clients/registry-client.ts";
import { eventually } from "../../eventually.ts";

const MAIN = fileURLToPath(START_FILE);
/** A bug is planted while the sources load, so it cannot run from the bundle. */
const SOURCES = fileURLToPath(packageFile("nodes/main.ts"));
const TOY = fileURLToPath(new URL("../toy-store.ts", import.meta.url));
const PLANT_BUG = new URL("../../bugs/plant-bug.ts", import.meta.url).href;
const ANY = "127.0.0.1:0";
/** Generous, because a shared machine may be slow. */
const READY_MS_MAX = 240_000;
const LOG_LINES_KEPT = 2_000;

export type Addresses = { readonly registry: string; readonly peer: string; readonly ops: string };

/** How to start a process. It runs in `/`, because a working directory on the disk would prevent unmounting. */
type Start = {
  readonly words: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  /** Put in front of the command line, such as a shell that sets a limit. */
  readonly wrapper?: readonly string[];
};

/** Starts a store on `folder`, which may be empty. @throws {DidNotStartError} */
export type StartStore = (folder: string) => Promise<StoreProcess>;

export class DidNotStartError extends Error {
  override readonly name = "DidNotStartError";
}

export class StoreProcess {
  readonly addresses: Addresses;
  readonly client: RegistryClient;
  /** The last lines of its log. */
  readonly log: readonly string[];
  readonly pid: number;
  readonly #child: ChildProcess;

  constructor(child: ChildProcess, addresses: Addresses, log: readonly string[]) {
    this.#child = child;
    this.pid = child.pid ?? 0;
    this.addresses = addresses;
    this.log = log;
    this.client = clientOf(addresses.registry);
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  /** Runs `task` while the process is stopped. A thread stops only when its call to the disk has returned. */
  async whilePaused(task: () => Promise<void>): Promise<void> {
    this.#child.kill("SIGSTOP");
    try {
      await eventually(async () => await isStopped(this.pid));
      await task();
    } finally {
      this.#child.kill("SIGCONT");
    }
  }

  /** Kills the process. Resolves when it has ended and everything it held is free again. */
  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.ended();
  }

  async ended(): Promise<void> {
    this.client.close();
    if (this.isRunning) await once(this.#child, "exit");
  }
}

export type NodeOptions = {
  readonly environment?: Readonly<Record<string, string>>;
  readonly wrapper?: readonly string[];
  /** Change to the sources while the process loads them: a name in `bugs/torture-bugs.ts`. */
  readonly bug?: string;
};

/** `meridian serve` with its data in `folder`/data. */
export function meridian({ environment = {}, wrapper = [], bug }: NodeOptions = {}): StartStore {
  return async (folder) =>
    await start({
      wrapper,
      words: [bug === undefined ? MAIN : SOURCES, "serve"],
      environment: {
        MERIDIAN_DATA: `${folder}/data`,
        MERIDIAN_LISTEN_REGISTRY: ANY,
        MERIDIAN_LISTEN_PEER: ANY,
        MERIDIAN_LISTEN_OPS: ANY,
        ...(bug === undefined ? {} : { NODE_OPTIONS: `--import=${PLANT_BUG}`, MERIDIAN_BUG: bug }),
        ...environment,
      },
    });
}

/** A toy store with the given fault of `toy-faults.ts`. */
export function toyStore(fault: string): StartStore {
  return async (folder) => await start({ words: [TOY, folder, fault], environment: {} });
}

async function start({ words, environment, wrapper = [] }: Start): Promise<StoreProcess> {
  const [program = process.execPath, ...args] = [...wrapper, process.execPath, ...words];
  const child = spawn(program, args, {
    cwd: "/",
    env: { ...process.env, ...environment },
    stdio: ["ignore", "ignore", "pipe"],
  });
  const log: string[] = [];
  const ready = Promise.withResolvers<Addresses>();
  createInterface({ input: child.stderr }).on("line", (line) => {
    log.push(line);
    if (log.length > LOG_LINES_KEPT) log.shift();
    if (!line.includes('"the node is ready"')) return;
    const addresses: Addresses = JSON.parse(line);
    ready.resolve(addresses);
  });
  child.once("exit", (code, signal) => ready.reject(new DidNotStartError(`it ended with ${code ?? signal}`)));
  child.once("error", (cause) => ready.reject(new DidNotStartError("it could not be spawned", { cause })));
  const late = setTimeout(() => ready.reject(new DidNotStartError("it was not ready in time")), READY_MS_MAX);
  try {
    return new StoreProcess(child, await ready.promise, log);
  } catch (cause) {
    child.kill("SIGKILL");
    throw new DidNotStartError(`${whyOf(cause)}; its last words:\n${log.slice(-10).join("\n")}`, { cause });
  } finally {
    clearTimeout(late);
  }
}

async function isStopped(pid: number): Promise<boolean> {
  for (const thread of await readdir(`/proc/${pid}/task`)) {
    // A thread may have ended since it was listed.
    const status = await readFile(`/proc/${pid}/task/${thread}/status`, "utf8").catch(() => "");
    if (!status.includes("State:\tT")) return false;
  }
  return true;
}

function whyOf(cause: unknown): string {
  return cause instanceof Error ? cause.message : String(cause);
}

function clientOf(address: string): RegistryClient {
  const colon = address.lastIndexOf(":");
  return new RegistryClient(address.slice(0, colon), Number(address.slice(colon + 1)));
}
