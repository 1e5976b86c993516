/**
 * Installs the packaged unit unchanged, with two drop-ins. The unit and `node.conf`, which has the node's paths and
 * ports, are written once, so that edits stay; only the path of the launcher follows a new installation. `launch.conf`
 * belongs to the release, and is rewritten.
 */

import { existsSync, readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { formatHostPort, type HostPort, isWildcardHost } from "../../../shared/host-port.ts";
import { packageFile } from "../../../shared/package-files.ts";
import { USER_AGENT } from "../../../shared/version.ts";
import { CliError, EXIT, usageError } from "../terminal/cli-error.ts";
import { withFileFailure } from "../terminal/file-failure.ts";
import type { Session } from "../terminal/session.ts";
import { runProgram } from "./run-program.ts";
import { HIDDEN, installRuntime, RUNTIME } from "./service-runtime.ts";
import { ensureServiceUser, grantFiles } from "./service-user.ts";
import { createDirectories, createFiles, replaceFile, WORLD_READABLE } from "./setup-files.ts";
import type { Layout } from "./setup-options.ts";

export const UNIT = "/etc/systemd/system/meridian.service";
const DROP_IN = `${UNIT}.d/node.conf`;
const PACKAGED_UNIT = packageFile("deploy/systemd/meridian.service");
/** The settings of the packaged unit that the unit of an earlier release needs too. */
const LAUNCH_SETTINGS = /^(?:Type|NotifyAccess|TimeoutStartSec|RestartPreventExitStatus)=.*/gm;
const LAUNCHER = fileURLToPath(packageFile("nodes/cli/meridian"));
/** The launcher of any installation, as `installService` writes it into the drop-in. */
const INSTALLED_LAUNCHER = /(?<=^ExecStart=)\/\S+\/nodes\/cli\/meridian(?= )/m;
const READY_MS_MAX = 120_000;
const STATUS_HINT = "systemctl status meridian shows more";

export async function expectSystemd(): Promise<void> {
  if (process.getuid?.() !== 0) throw usageError("managing the service needs root", "run the command with sudo");
  await runProgram("systemctl show --property=Version", "leave out --systemd on a machine that does not run systemd");
}

export async function expectInstalled(): Promise<void> {
  if (!existsSync(UNIT)) {
    const hint = "init, join and restore install it with --systemd";
    throw new CliError({ exitCode: EXIT.notFound, what: "the service is not installed", where: UNIT, hint });
  }
  await expectSystemd();
}

/** Changes nothing. @throws {CliError} if the service could not be installed, or could not run. */
export async function expectInstallable({ directory, data, configFile }: Layout): Promise<void> {
  const unusable = [directory, configFile, data, LAUNCHER].find((path) => !isUsableByService(path));
  if (unusable !== undefined) {
    throw usageError(
      `the service cannot use ${unusable}: it needs a path without special characters, outside home and temporary directories`,
      unusable === LAUNCHER ? "install Node and Meridian under /usr or /usr/local" : "choose one such as /srv/meridian",
    );
  }
  await expectSystemd();
  const where = [DROP_IN, UNIT].find((path) => existsSync(path));
  if (where !== undefined && !readFileSync(where, "utf8").includes(` ${configFile}\n`)) {
    const hint = `if that node is gone: systemctl disable --now meridian; rm -r ${UNIT}*`;
    throw new CliError({ exitCode: EXIT.conflict, what: "the service of another node is installed", where, hint });
  }
}

function isUsableByService(path: string): boolean {
  return !HIDDEN.test(path) && /^[\w./@+-]+$/.test(path);
}

/** A relative path begins at the unit's WorkingDirectory. */
export function dataOf({ data }: NodeConfig): string {
  return resolve("/var/lib/meridian", data);
}

/** Sets up all that the service needs besides the node's files, which may come from another machine. */
export async function installService(
  paths: Layout,
  config: NodeConfig,
  environment: Session["environment"],
): Promise<void> {
  const layout = { ...paths, data: dataOf(config) };
  const user = await ensureServiceUser();
  await createDirectories(layout, user);
  await withFileFailure(layout.directory, grantFiles(layout, config, user));

  const needsLowPort = Object.values(config.listen).some(({ port }) => port < 1024);
  const dropIn = [
    "[Service]",
    "ExecStart=",
    `ExecStart=${LAUNCHER} serve --config ${layout.configFile}`,
    `ReadWritePaths=${layout.state} -${layout.data}`,
    ...(needsLowPort ? ["CapabilityBoundingSet=CAP_NET_BIND_SERVICE", "AmbientCapabilities=CAP_NET_BIND_SERVICE"] : []),
  ];
  const files = [
    { path: DROP_IN, text: `${dropIn.join("\n")}\n`, mode: WORLD_READABLE },
    { path: UNIT, text: readFileSync(PACKAGED_UNIT, "utf8"), mode: WORLD_READABLE },
  ];
  await createFiles(files.filter(({ path }) => !existsSync(path)));
  await updateService(environment);
}

export async function updateService(environment: Session["environment"]): Promise<void> {
  const variables = await withFileFailure(RUNTIME, installRuntime(environment));
  const lines = [
    "# meridian service update rewrites this file. Override it with systemctl edit meridian.",
    "[Service]",
    ...(readFileSync(PACKAGED_UNIT, "utf8").match(LAUNCH_SETTINGS) ?? []),
    `Environment=${variables.join(" ")}`,
  ];
  await replaceFile(`${UNIT}.d/launch.conf`, `${lines.join("\n")}\n`);
  await useThisLauncher();
  await runProgram("systemctl daemon-reload", STATUS_HINT);
}

/** Moves the service from another installation to this one, as from npm's to the .deb's. */
async function useThisLauncher(): Promise<void> {
  if (!existsSync(DROP_IN) || !isUsableByService(LAUNCHER)) return;
  const dropIn = readFileSync(DROP_IN, "utf8");
  const moved = dropIn.replace(INSTALLED_LAUNCHER, LAUNCHER);
  if (moved !== dropIn) await replaceFile(DROP_IN, moved);
}

export async function removeService(): Promise<void> {
  await runProgram("systemctl disable --now meridian", STATUS_HINT);
  for (const path of [RUNTIME, "/var/cache/meridian", `${UNIT}.d`, UNIT]) {
    await withFileFailure(path, rm(path, { recursive: true, force: true }));
  }
  await runProgram("systemctl daemon-reload", STATUS_HINT);
}

/** Resolves when the node's health check at `ops` passes. `nextStep` says how to go on after a failure. */
export async function startService(ops: HostPort, nextStep: string, signal: AbortSignal): Promise<void> {
  const hint = `journalctl --unit meridian shows why; ${nextStep}`;
  await runProgram("systemctl enable --now meridian", hint);

  const where = `http://${formatHostPort(isWildcardHost(ops.host) ? { ...ops, host: "127.0.0.1" } : ops)}/healthz/region`;
  for (const endMs = performance.now() + READY_MS_MAX; ; await sleep(200, undefined, { signal })) {
    const problem = await fetch(where, { headers: { "user-agent": USER_AGENT }, signal: AbortSignal.timeout(5_000) })
      .then(async (response) => (response.ok ? undefined : (await response.text()).trim()))
      .catch(() => "it does not answer");
    if (problem === undefined) return;
    const what = `the service is installed, but the node is not ready: ${problem}`;
    if (performance.now() > endMs) throw new CliError({ exitCode: EXIT.timedOut, what, where, hint });
  }
}
