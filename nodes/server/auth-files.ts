import { argon2Sync } from "node:crypto";
import { existsSync } from "node:fs";
import { type Htpasswd, parseHtpasswd } from "../../shared/auth/htpasswd.ts";
import { isLongEnough, NEW_PASSWORD_RULE } from "../../shared/auth/new-password.ts";
import type { NodeConfig } from "../../shared/config/config.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { Accounts } from "../cluster/accounts.ts";
import { PasswordHasher } from "../http/auth/password-hasher.ts";
import {
  decodeSecret,
  describeHiddenCharacters,
  NOT_TEXT,
  readSecretFile,
  readTextFile,
} from "../platform/files/secret-file.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import { jobsTokenLoader } from "./jobs-token.ts";
import { StartError } from "./start-error.ts";

const RELOAD_MS = 2_000;

type ReadAuthFiles = Pick<Htpasswd, "users"> & {
  /** `undefined` without an htpasswd file, which is not the same as an empty one. */
  readonly isBroken: Htpasswd["isBroken"] | undefined;
  readonly adminPassword: string | undefined;
  readonly htpasswdText: string;
};

/**
 * Loads the files of the `auth` section, and follows those that may change. Returns a function that stops that.
 * @throws {StartError} when a file is unusable at the start.
 */
export async function loadAuthFiles(
  config: NodeConfig,
  accounts: Accounts,
  { log }: Telemetry,
): Promise<() => Promise<void>> {
  const { auth, cluster, node } = config;
  const { directory } = accounts;
  const { htpasswdFile, jobsTokenFile } = auth ?? {};
  const initialPassword = accounts.phase === "pending" ? await readInitialPassword(config, log) : undefined;
  if (initialPassword !== undefined) {
    const hasher = new PasswordHasher();
    accounts.initialAdminHash = await hasher.hash(initialPassword, node);
    await hasher.close();
  }
  const { adminPassword, htpasswdText, users, ...atStart } = await readAuthFiles(config, log);
  const adminFingerprint = adminPassword === undefined ? undefined : fingerprintOf(adminPassword, `${cluster}/${node}`);
  let text = htpasswdText;
  directory.setFiles({ adminPassword, adminFingerprint, htpasswd: users, ...atStart });

  const loadJobsToken =
    jobsTokenFile === undefined ? undefined : jobsTokenLoader(jobsTokenFile, { directory, log, adminPassword });
  await loadJobsToken?.();

  // Valid lines are applied despite invalid ones, so that a removed user always loses access.
  const reload = async (): Promise<void> => {
    if (htpasswdFile === undefined) return;
    const latest = await withKey("htpasswdFile", readTextFile(htpasswdFile));
    if (latest === text) return;
    text = latest;
    const { users: htpasswd, problems, isBroken } = parseHtpasswd(text);
    directory.setFiles({ adminPassword, adminFingerprint, htpasswd, isBroken });
    log(problems.length > 0 || text === "" ? "warn" : "info", "reloaded the htpasswd file", {
      users: htpasswd.length,
      problems,
    });
  };
  const onFailure = (cause: unknown): void =>
    log("warn", "cannot reload the htpasswd file", { problem: messageOf(cause) });
  let reloading = Promise.resolve();
  const timer =
    (htpasswdFile ?? jobsTokenFile) === undefined
      ? undefined
      : setInterval(() => {
          reloading = reloading.then(loadJobsToken).then(reload).catch(onFailure);
        }, RELOAD_MS);
  return async () => {
    clearInterval(timer);
    await reloading;
  };
}

/** Only for a node that has no accounts yet. @throws {StartError} */
export async function readInitialPassword(
  { auth, join }: NodeConfig,
  log: Telemetry["log"],
): Promise<string | undefined> {
  const file = auth?.initialPasswordFile;
  // A node with seeds gets its accounts from its cluster, so the operator may have deleted the file.
  if (file === undefined || (join.length > 0 && !existsSync(file))) return undefined;
  return await readAdminPassword("initialPasswordFile", file, log);
}

/** @throws {StartError} */
export async function readAuthFiles({ auth }: NodeConfig, log: Telemetry["log"]): Promise<ReadAuthFiles> {
  const { adminPasswordFile, htpasswdFile } = auth ?? {};
  const adminPassword =
    adminPasswordFile === undefined ? undefined : await readAdminPassword("adminPasswordFile", adminPasswordFile, log);
  const htpasswdText = htpasswdFile === undefined ? "" : await withKey("htpasswdFile", readTextFile(htpasswdFile));
  const {
    users,
    isBroken,
    problems: [problem],
  } = parseHtpasswd(htpasswdText);
  if (problem !== undefined) throw unusableFileError("htpasswdFile", htpasswdFile, problem);
  return { adminPassword, htpasswdText, users, isBroken: htpasswdFile === undefined ? undefined : isBroken };
}

/** Reads the file that `auth.KEY` names. @throws {StartError} */
export async function readSecret(key: string, file: string): Promise<string> {
  const secret = decodeSecret(await withKey(key, readSecretFile(file)));
  if (secret === undefined) throw unusableFileError(key, file, `it ${NOT_TEXT}`);
  if (secret === "") throw unusableFileError(key, file, "it is empty");
  return secret;
}

/** A short password only causes a warning, because the node must start with the file that it has always had. */
async function readAdminPassword(key: string, file: string, log: Telemetry["log"]): Promise<string> {
  const password = await readSecret(key, file);
  if (!isLongEnough(password)) {
    const hint = `set one of ${NEW_PASSWORD_RULE} with meridian user passwd admin`;
    log("warn", "the password of admin is short", { file, hint });
  }
  const problem = describeHiddenCharacters(password);
  if (problem !== undefined) log("warn", "the password of admin may hold more than was meant", { file, problem });
  return password;
}

/** The fingerprint is replicated, so it needs a slow hash. Changing `cost` would make every file look changed. */
function fingerprintOf(password: string, owner: string): string {
  const cost = { memory: 19_456, passes: 2, parallelism: 1, tagLength: 32 };
  return argon2Sync("argon2id", { ...cost, message: password, nonce: `meridian password file ${owner}` }).toBase64();
}

async function withKey<Content>(key: string, reading: Promise<Content>): Promise<Content> {
  try {
    return await reading;
  } catch (cause) {
    throw unusableFileError(key, undefined, messageOf(cause));
  }
}

function unusableFileError(key: string, file: string | undefined, problem: string): StartError {
  const hint = "correct the file or its path, and start the node again";
  return new StartError({ kind: "usage", what: `cannot use auth.${key}: ${problem}`, where: file, hint });
}
