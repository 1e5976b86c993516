/**
 * Container runtimes in namespaces of their own, whose network is nothing but some of this machine's ports on loopback.
 * So a runtime cannot fall back to the real Docker Hub, and its daemons end with the script.
 */
import { execFile } from "node:child_process";
import { mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { startRelay } from "./relay.ts";

const RUN_MS_MAX = 120_000;

/** A socket in the file system crosses network namespaces. */
const RELAYS = `
import { writeFileSync } from "node:fs";
import { startRelay } from ${JSON.stringify(new URL("./relay.ts", import.meta.url))};
for (const port of process.argv.slice(2)) await startRelay({ host: "127.0.0.1", port }, { path: port + ".sock" });
writeFileSync("/run/relaying", "");`;

/** The mounts hide the sockets, settings and state of this machine's own daemons. */
const BOOT = `
ip link set lo up
for at in /run /etc/docker /var/lib /dev/shm; do mount --mkdir -t tmpfs none $at; done
await() { until [ -e "$1" ]; do kill -0 $!; sleep 0.05; done; }
start_containerd() { containerd --config=containerd.toml >&2 & await /run/containerd/containerd.sock; }
start_dockerd() {
  start_containerd
  dockerd --config-file=daemon.json --containerd=/run/containerd/containerd.sock --storage-driver=vfs --bridge=none \\
    --iptables=false >&2 &
  await /run/docker.sock
}
"$NODE" relays.mjs "$@" &
await /run/relaying
`;

const CONTAINERD = 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n';

/** Runs a shell script in a home folder with `files`, and returns its output. It may call the functions of `BOOT`. */
export async function runOffline(
  ports: readonly number[],
  files: Readonly<Record<string, string>>,
  script: string,
  timeoutMs = RUN_MS_MAX,
): Promise<string> {
  await using cleanup = new AsyncDisposableStack();
  const { path: home } = cleanup.use(await mkdtempDisposable(join(tmpdir(), "meridian-")));
  for (const [name, text] of Object.entries({ ...files, "relays.mjs": RELAYS, "containerd.toml": CONTAINERD })) {
    await mkdir(dirname(join(home, name)), { recursive: true });
    await writeFile(join(home, name), text);
  }
  for (const port of ports) {
    cleanup.use(await startRelay({ path: join(home, `${port}.sock`) }, { host: "127.0.0.1", port }));
  }
  const namespaces = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"];
  const env = { PATH: process.env["PATH"], HOME: home, NODE: process.execPath };
  const options = { cwd: home, env, timeout: timeoutMs, killSignal: "SIGKILL" } as const;
  const words = [...namespaces, "sh", "-ec", BOOT + script, "sh", ...ports.map(String)];
  return (await promisify(execFile)("unshare", words, options)).stdout;
}
