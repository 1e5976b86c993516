/** A machine that boots real systemd under systemd-nspawn. Its only network is a bridge inside a `PrivateMachine`. */
import { randomUUID } from "node:crypto";
import { mkdtemp, readFile, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { eventually } from "../eventually.ts";
import type { PrivateMachine } from "./private-machine.ts";
import { run } from "./programs.ts";

const ENVIRONMENT = ["HOME=/root", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"];

export type SystemdContainer = AsyncDisposable & {
  /** Runs the script as root, and returns what it prints. @throws with the service's log, unless it succeeds. */
  readonly shell: (script: string) => Promise<string>;
};

/**
 * Boots a copy of `layers`, with the interface `host0` on the bridge `switch` of `host`, and that machine's folder
 * `shared` at /mnt. Disposal is a power cut.
 */
export async function bootContainer(host: PrivateMachine, layers: readonly string[]): Promise<SystemdContainer> {
  await using stack = new AsyncDisposableStack();
  const folder = await mkdtemp(join(host.folder, "m"));
  const name = basename(folder);
  const hierarchy = (await host.shell("findmnt --noheadings --first-only --types cgroup2 --output TARGET")).trim();
  const ownCgroup = /^0::(.*)/m.exec(await readFile("/proc/self/cgroup", "utf8"))?.[1] ?? "";
  // This machine may not run systemd, which would give each container a cgroup.
  const cgroup = join(hierarchy, ownCgroup, `meridian-test-${randomUUID()}`);
  await host.shell(`mkdir '${cgroup}'`);
  stack.defer(async () => await removeCgroup(cgroup));
  await writeFile(
    join(folder, "boot"),
    `echo $$ > '${cgroup}/cgroup.procs'
    mount --bind ${hierarchy} /sys/fs/cgroup
    mount -t tmpfs none /run
    cd ${name}; mkdir disk; mount -t tmpfs none disk; cd disk; mkdir -m 755 upper work root
    mount -t overlay -o 'lowerdir=${layers.join(":")},upperdir=upper,workdir=work' none root
    exec systemd-nspawn --boot --directory root --machine ${name} --register no --keep-unit --link-journal no \\
      --resolv-conf off --network-bridge switch --bind '${host.folder}/shared:/mnt'`,
  );
  host.daemon(name, `unshare --mount sh -e ${name}/boot`);

  const enter = async (script: string): Promise<string> => {
    const [pid] = (await readFile(join(cgroup, "payload/init.scope/cgroup.procs"), "utf8")).split("\n");
    const command = ["env", "-i", ...ENVIRONMENT, "bash", "-ec", `cd; ${script}`];
    return (await run("nsenter", [`--target=${pid}`, "--all", ...command])).stdout;
  };
  const hasBooted = async () => (await enter("systemctl is-active multi-user.target").catch(() => "")) === "active\n";
  await eventually(hasBooted).catch(async (cause: unknown) => {
    throw new Error(`systemd did not boot:\n${await readFile(`${folder}.log`, "utf8")}`, { cause });
  });
  const running = stack.move();
  return {
    shell: async (script) =>
      await enter(script).catch(async (cause: unknown) => {
        throw new Error(`${String(cause)}\n${await enter("journalctl --unit meridian --lines 20")}`, { cause });
      }),
    [Symbol.asyncDispose]: async () => await running.disposeAsync(),
  };
}

async function removeCgroup(cgroup: string): Promise<void> {
  await writeFile(join(cgroup, "cgroup.kill"), "1");
  await eventually(async () => (await readFile(join(cgroup, "cgroup.events"), "utf8")).includes("populated 0"));
  await run("find", [cgroup, "-type", "d", "-delete"]);
}
