/** Network and mount namespaces in which programs have all of loopback, any port, and nothing else to connect to. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { run } from "./programs.ts";

export type Daemon = {
  readonly signal: (name: NodeJS.Signals) => void;
  readonly kill: () => Promise<void>;
  readonly exited: Promise<unknown>;
};

export class PrivateMachine implements AsyncDisposable {
  /** The working directory and home of all its programs. */
  readonly folder: string;
  readonly #holder: ChildProcess;
  readonly #daemons = new Set<Daemon>();

  private constructor(folder: string, holder: ChildProcess) {
    this.folder = folder;
    this.#holder = holder;
  }

  static async start(folder: string): Promise<PrivateMachine> {
    // The namespaces last until `cat` loses its input, which it also does when the test is killed.
    const holder = spawn("unshare", ["--net", "--mount", "sh", "-ec", "ip link set lo up; echo up; exec cat"]);
    await Promise.race([once(holder.stdout, "data"), once(holder, "exit")]);
    if (holder.exitCode !== null) throw new Error("no namespaces could be made");
    return new PrivateMachine(folder, holder);
  }

  /** Names the network namespace, as in `ip link set DEVICE netns PID`. */
  get pid(): number | undefined {
    return this.#holder.pid;
  }

  /** Returns what the script prints. @throws unless it succeeds. */
  async shell(script: string, env: NodeJS.ProcessEnv = {}): Promise<string> {
    return (await run("nsenter", this.#entering(script), { env: { ...this.#environment(), ...env } })).stdout;
  }

  /** Starts a program whose output goes to `NAME.log`. */
  daemon(name: string, command: string, env: NodeJS.ProcessEnv = {}): Daemon {
    const log = openSync(join(this.folder, `${name}.log`), "a");
    const child = spawn("nsenter", this.#entering(`exec setpriv --pdeathsig KILL ${command}`), {
      env: { ...process.env, ...this.#environment(), ...env },
      stdio: ["ignore", log, log],
    });
    closeSync(log);
    const exited = once(child, "exit");
    const daemon: Daemon = {
      signal: (signal) => void child.kill(signal),
      exited,
      kill: async () => {
        child.kill("SIGKILL");
        await exited;
        this.#daemons.delete(daemon);
      },
    };
    this.#daemons.add(daemon);
    return daemon;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#daemons].map(async (daemon) => await daemon.kill()));
    const exited = once(this.#holder, "exit");
    this.#holder.stdin?.end();
    await exited;
  }

  #entering(script: string): readonly string[] {
    // nsenter's own `--wd` would open the folder outside the namespace, where the mounts below it are not seen.
    return [`--target=${this.#holder.pid}`, "--net", "--mount", "sh", "-ec", `cd; ${script}`];
  }

  #environment(): NodeJS.ProcessEnv {
    const proxies = Object.keys(process.env).filter((name) => /^(?:https?|all)_proxy$/i.test(name));
    return {
      ...Object.fromEntries(proxies.map((name) => [name, ""])),
      HOME: this.folder,
      DOCKER_CONFIG: join(this.folder, "docker"),
      MERIDIAN_LAB_STATE: join(this.folder, "lab.json"),
      PATH: `${join(import.meta.dirname, "../../../nodes/cli")}:${process.env["PATH"]}`,
    };
  }
}
