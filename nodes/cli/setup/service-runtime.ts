/**
 * Copies the Node that root runs, and the console that the launcher has built for root, to where the service can read
 * them. The service has neither root's PATH nor its npm settings. An upgrade replaces the package, so they lie outside.
 * A Node that is part of the package is linked instead, so that the service follows an upgrade of the package.
 */
import { copyFile, cp, open, realpath, rm, symlink } from "node:fs/promises";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { packageFile } from "../../../shared/package-files.ts";
import { getEnv, type Session } from "../terminal/session.ts";
import { runProgram } from "./run-program.ts";
import { commitFile, createDirectory } from "./setup-files.ts";

export const RUNTIME = "/usr/local/lib/meridian";
/** The unit's ProtectHome and PrivateTmp hide these directories. */
export const HIDDEN = /^\/(?:home|root|run\/user|tmp|var\/tmp)(?:\/|$)/;
const NODE = `${RUNTIME}/bin/node`;
const BUNDLED_NODE = fileURLToPath(packageFile(".node/bin/node"));
const CONSOLE = `${RUNTIME}/console`;
const SYSTEM_PATH = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/** Returns the service's environment variables, as `NAME=VALUE`. */
export async function installRuntime(environment: Session["environment"]): Promise<readonly string[]> {
  await createDirectory(dirname(NODE));
  await rm(`${NODE}.new`, { force: true });
  if (await isBundledNode()) await linkBundledNode();
  // The system's own Node is not copied, so that the service gets its security updates.
  else if (await isSystemNode()) await rm(NODE, { force: true });
  else await copyNode();
  const variables = ["MERIDIAN_NO_DOWNLOAD=1", `PATH=${[dirname(NODE), ...SYSTEM_PATH].join(":")}`];

  const builtConsole = getEnv(environment, "MERIDIAN_CONSOLE_DIR");
  if (builtConsole === undefined) return variables;
  if (builtConsole !== CONSOLE) {
    await rm(CONSOLE, { recursive: true, force: true });
    await cp(builtConsole, CONSOLE, { recursive: true, dereference: true });
    await runProgram("chmod -R a+rX", `make ${CONSOLE} readable`, CONSOLE);
  }
  return [...variables, `MERIDIAN_CONSOLE_DIR=${CONSOLE}`];
}

async function isBundledNode(): Promise<boolean> {
  const node = await realpath(BUNDLED_NODE).catch(() => undefined);
  return node === process.execPath && !HIDDEN.test(node);
}

/** The package's launcher needs no link, but a unit that was set up by hand may still start another installation. */
async function linkBundledNode(): Promise<void> {
  await symlink(BUNDLED_NODE, `${NODE}.new`);
  await commitFile(NODE);
}

async function isSystemNode(): Promise<boolean> {
  for (const directory of SYSTEM_PATH) {
    const node = await realpath(`${directory}/node`).catch(() => undefined);
    if (node !== undefined) return node === process.execPath && !HIDDEN.test(node);
  }
  return false;
}

/** By a rename, because the service may be running the earlier copy. */
async function copyNode(): Promise<void> {
  await copyFile(process.execPath, `${NODE}.new`);
  await using copy = await open(`${NODE}.new`);
  await copy.chown(0, 0);
  await copy.chmod(0o755);
  await copy.sync();
  await commitFile(NODE);
}
