/** Installs the packaged unit unchanged, with a drop-in for this node's paths and ports, and starts it. */
import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { formatHostPort, type HostPort, isWildcardHost } from "../../../shared/host-port.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { packageFile } from "../../../shared/package-files.ts";
import { codeOf } from "../../platform/system/system-error.ts";
import { CliError, EXIT, usageError } from "../terminal/cli-error.ts";
import { createFiles, type ServiceUser, WORLD_READABLE } from "./setup-files.ts";
import type { Layout } from "./setup-options.ts";

const UNIT = "/etc/systemd/system/meridian.service";
const DROP_IN = `${UNIT}.d/node.conf`;
const LAUNCHER = fileURLToPath(packageFile("nodes/cli/meridian"));
/** The unit's ProtectHome and PrivateTmp hide these directories. */
const HIDDEN = /^\/(?:home|root|run\/user|tmp|var\/tmp)(?:\/|$)/;
/** The first start may have to download Node. */
const START_MS_MAX = 120_000;

/** Changes nothing. @throws {CliError} if the service could not be installed, or could not run. */
export async function expectInstallable({ directory, data, configFile }: Layout): Promise<void> {
  const unusable = [directory, data, LAUNCHER].find((path) => HIDDEN.test(path) || !/^[\w./@+-]+$/.test(path));
  if (unusable !== undefined) {
    throw usageError(
      `the service cannot use ${unusable}: it needs a path without special characters, outside home and temporary directories`,
      unusable === LAUNCHER ? "install Node and Meridian under /usr or /usr/local" : "choose one such as /srv/meridian",
    );
  }
  if (process.getuid?.() !== 0) throw usageError("--systemd needs root", "run it with sudo, or leave out --systemd");
  await run("systemctl show --property=Version", "leave out --systemd on a machine that does not run systemd");
  const where = [DROP_IN, UNIT].find((path) => existsSync(path));
  if (where !== undefined && !(where === DROP_IN && readFileSync(where, "utf8").includes(` ${configFile}\n`))) {
    const hint = `if that node is gone: systemctl disable --now meridian; rm -r ${UNIT}*`;
    throw new CliError({ exitCode: EXIT.conflict, what: "the service of another node is installed", where, hint });
  }
}

export async function ensureServiceUser(): Promise<ServiceUser> {
  const hint = "create the system user and group meridian, and repeat the command";
  const add = "useradd --system --user-group --home-dir /var/lib/meridian --shell /usr/sbin/nologin meridian";
  await run("id meridian", hint).catch(async () => await run(add, hint));
  return { uid: Number(await run("id -u meridian", hint)), gid: Number(await run("id -g meridian", hint)) };
}

/** Resolves when the node's health check at `ops` passes. Keeps the unit files of an earlier run. */
export async function startService(layout: Layout, ops: HostPort, signal: AbortSignal): Promise<void> {
  const needsLowPort = Object.values(layout.ports).some((port) => port < 1024);
  const dropIn = [
    "[Service]",
    "ExecStart=",
    `ExecStart=${LAUNCHER} serve --config ${layout.configFile}`,
    `ReadWritePaths=${layout.state} -${layout.data}`,
    ...(needsLowPort ? ["CapabilityBoundingSet=CAP_NET_BIND_SERVICE", "AmbientCapabilities=CAP_NET_BIND_SERVICE"] : []),
  ];
  const files = [
    { path: DROP_IN, text: `${dropIn.join("\n")}\n`, mode: WORLD_READABLE },
    { path: UNIT, text: readFileSync(packageFile("deploy/systemd/meridian.service"), "utf8"), mode: WORLD_READABLE },
  ];
  await createFiles(files.filter(({ path }) => !existsSync(path)));
  const hint = "journalctl --unit meridian shows why; the node's files are complete, so then repeat the command";
  await run("systemctl daemon-reload", hint);
  await run("systemctl enable --now meridian", hint);

  const where = `http://${formatHostPort(isWildcardHost(ops.host) ? { ...ops, host: "127.0.0.1" } : ops)}/healthz/region`;
  for (const endMs = performance.now() + START_MS_MAX; ; await sleep(200, undefined, { signal })) {
    const problem = await fetch(where, { signal: AbortSignal.timeout(5_000) })
      .then(async (response) => (response.ok ? undefined : (await response.text()).trim()))
      .catch(() => "it does not answer");
    if (problem === undefined) return;
    const what = `the service is installed, but the node is not ready: ${problem}`;
    if (performance.now() > endMs) throw new CliError({ exitCode: EXIT.timedOut, what, where, hint });
  }
}

async function run(command: string, hint: string): Promise<string> {
  const [program = "", ...words] = command.split(" ");
  try {
    return (await promisify(execFile)(program, words, { timeout: START_MS_MAX })).stdout;
  } catch (cause) {
    const what = codeOf(cause) === "ENOENT" ? `${program} is not installed` : messageOf(cause).trim();
    throw new CliError({ exitCode: EXIT.failed, what, where: undefined, hint, cause });
  }
}
