/** Real container runtimes that keep all their state in `folder`, and know only the mirror list that they are given. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { eventually } from "../eventually.ts";

const run = promisify(execFile);

/** No option moves podman's blob cache and locks, so it gets empty folders there, in a mount namespace. */
const ISOLATED_PODMAN =
  'for at in /var/lib/containers /dev/shm; do mount --mkdir -t tmpfs none $at || exit; done; exec podman "$@"';

type Pull = { readonly folder: string; readonly mirrors: string; readonly image: string };

type Program = (...words: readonly string[]) => Promise<string>;

export async function podmanIn(folder: string, mirrors = ""): Promise<Program> {
  const file = join(folder, "registries.conf");
  await writeFile(file, mirrors);
  const env = { PATH: process.env["PATH"], HOME: folder, CONTAINERS_REGISTRIES_CONF: file };
  const state = ["root", "runroot", "tmpdir", "network-config-dir"].map(
    (name) => `--${name}=${join(folder, name.slice(0, 3))}`,
  );
  const options = [...state, "--storage-driver=vfs", "--events-backend=none", "--cgroup-manager=cgroupfs"];
  return async (...words) =>
    (await run("unshare", ["--mount", "sh", "-c", ISOLATED_PODMAN, "sh", ...options, ...words], { env })).stdout;
}

/** Returns the runtime's list of images, with their digests. */
export async function pullWithPodman({ folder, mirrors, image }: Pull): Promise<string> {
  const podman = await podmanIn(folder, mirrors);
  await podman("pull", image);
  return await podman("image", "inspect", "--format={{.RepoDigests}}", image);
}

export async function pullWithContainerd({ folder, mirrors, image }: Pull): Promise<string> {
  const hosts = join(folder, "hosts");
  const registry = join(hosts, image.slice(0, image.indexOf("/")));
  await mkdir(registry, { recursive: true });
  await writeFile(join(registry, "hosts.toml"), mirrors);
  await using containerd = await startContainerd(folder);
  await containerd.ctr("images", "pull", "--snapshotter=native", `--hosts-dir=${hosts}`, image);
  return await containerd.ctr("images", "list");
}

export async function startContainerd(folder: string): Promise<AsyncDisposable & { readonly ctr: Program }> {
  const [config, socket] = [join(folder, "config.toml"), join(folder, "sock")];
  await writeFile(
    config,
    'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n',
  );
  const env = { PATH: process.env["PATH"] };
  const state = ["root", "state"].map((name) => `--${name}=${join(folder, name)}`);
  const daemon = spawn("containerd", [`--config=${config}`, `--address=${socket}`, ...state], { env, stdio: "ignore" });
  const exited = once(daemon, "exit");
  const ctr = async (...words: readonly string[]): Promise<string> =>
    (await run("ctr", [`--address=${socket}`, ...words], { env })).stdout;
  await using running = new AsyncDisposableStack();
  running.defer(async () => {
    daemon.kill();
    await exited;
  });
  await eventually(async () => existsSync(socket));
  return Object.assign(running.move(), { ctr });
}
