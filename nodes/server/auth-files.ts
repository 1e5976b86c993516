import { argon2Sync } from "node:crypto";
import { readFile } from "node:fs/promises";
import { parseHtpasswd } from "../../shared/auth/htpasswd.ts";
import type { NodeConfig } from "../../shared/config/sections.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { Accounts } from "../cluster/accounts.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import { StartError } from "./start-error.ts";

const RELOAD_MS = 2_000;

/**
 * Gives the node the files of its `auth` section, and the htpasswd file again whenever it changes. Returns how to stop.
 * @throws {StartError} when a file is unusable at the start.
 */
export async function loadAuthFiles(
  { auth, cluster, node }: NodeConfig,
  { directory }: Accounts,
  { log }: Telemetry,
): Promise<() => Promise<void>> {
  const { adminPasswordFile, htpasswdFile } = auth ?? {};
  const adminPassword = adminPasswordFile === undefined ? undefined : await readAdminPassword(adminPasswordFile);
  const adminFingerprint = adminPassword === undefined ? undefined : fingerprintOf(adminPassword, `${cluster}/${node}`);
  let text = htpasswdFile === undefined ? "" : await readText("htpasswdFile", htpasswdFile);
  const {
    users,
    problems: [problem],
  } = parseHtpasswd(text);
  if (problem !== undefined) throw unusable("htpasswdFile", htpasswdFile, problem);
  directory.setFiles({ adminPassword, adminFingerprint, htpasswd: users });

  // A bad line must not keep a removed user in, so the other lines are applied.
  const reload = async (file: string): Promise<void> => {
    const latest = await readText("htpasswdFile", file);
    if (latest === text) return;
    text = latest;
    const { users: htpasswd, problems } = parseHtpasswd(text);
    directory.setFiles({ adminPassword, adminFingerprint, htpasswd });
    log(problems.length > 0 ? "warn" : "info", "reloaded the htpasswd file", { users: htpasswd.length, problems });
  };
  const onFailure = (cause: unknown): void =>
    log("warn", "cannot reload the htpasswd file", { problem: messageOf(cause) });
  let reloading = Promise.resolve();
  const timer =
    htpasswdFile === undefined
      ? undefined
      : setInterval(() => {
          reloading = reloading.then(async () => await reload(htpasswdFile)).catch(onFailure);
        }, RELOAD_MS);
  return async () => {
    clearInterval(timer);
    await reloading;
  };
}

async function readAdminPassword(file: string): Promise<string> {
  const password = (await readText("adminPasswordFile", file)).replace(/[\r\n]+$/, "");
  if (password === "") throw unusable("adminPasswordFile", file, "it is empty");
  return password;
}

/** It replicates, so it is as slow as a user's hash. Other parameters would count as a change of every file. */
function fingerprintOf(password: string, owner: string): string {
  const cost = { memory: 19_456, passes: 2, parallelism: 1, tagLength: 32 };
  return argon2Sync("argon2id", { ...cost, message: password, nonce: `meridian password file ${owner}` }).toBase64();
}

async function readText(key: string, file: string): Promise<string> {
  try {
    // Drops a byte order mark, and refuses UTF-16.
    return new TextDecoder("utf-8", { fatal: true }).decode(await readFile(file));
  } catch (cause) {
    throw unusable(key, file, messageOf(cause));
  }
}

function unusable(key: string, file: string | undefined, problem: string): StartError {
  const hint = "correct the file or its path, and start the node again";
  return new StartError({ kind: "usage", what: `cannot use auth.${key}: ${problem}`, where: file, hint });
}
