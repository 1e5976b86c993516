/** Writes credentials where Docker keeps them, so that one login serves both. */
import { mkdir, realpath } from "node:fs/promises";
import { dirname } from "node:path";
import type { JsonObject } from "../../../shared/encoding/json.ts";
import type { Credentials } from "../../platform/registry-client/auth/credentials.ts";
import {
  configPath,
  dockerConfigError,
  entryFor,
  helperFor,
  keyOf,
  objectOf,
  readConfig,
} from "../../platform/registry-client/auth/docker-config.ts";
import { replaceFile, withFileLock } from "../shared-file.ts";
import { fileFailure } from "../terminal/file-failure.ts";
import type { Session } from "../terminal/session.ts";

/** Returns the helper or the file that now holds the credentials. */
export async function storeCredentials(host: string, credentials: Credentials, session: Session): Promise<string> {
  const helper = helperFor(host, await readConfig(configPath(session)), session);
  await helper?.store(keyOf(host), credentials);
  const auth = Buffer.from(`${credentials.username}:${credentials.secret}`).toString("base64");
  const path = await replaceEntry(host, helper === undefined ? { auth } : {}, session);
  return helper?.program ?? path;
}

/** Reports whether there was anything to erase. */
export async function eraseCredentials(host: string, session: Session): Promise<boolean> {
  const config = await readConfig(configPath(session));
  const helper = helperFor(host, config, session);
  const isInHelper = (await helper?.get(keyOf(host))) !== undefined;
  const isInFile = entryFor(host, config["auths"]) !== undefined;
  if (isInHelper) await helper?.erase(keyOf(host));
  if (isInFile) await replaceEntry(host, undefined, session);
  return isInHelper || isInFile;
}

/** Replaces the entry for `host` in Docker's config file, and returns the file's path. */
async function replaceEntry(host: string, entry: JsonObject | undefined, session: Session): Promise<string> {
  const path = configPath(session);
  if (path === undefined) throw dockerConfigError("HOME", "is not set");
  try {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    // Write to the target of a symbolic link, so that the link is preserved.
    const target = await realpath(path).catch(() => path);
    await withFileLock(target, async () => {
      const config = await readConfig(target);
      const others = Object.entries(objectOf(config["auths"])).filter(([key]) => keyOf(key) !== keyOf(host));
      const auths = { ...Object.fromEntries(others), [keyOf(host)]: entry };
      await replaceFile(target, `${JSON.stringify({ ...config, auths }, undefined, "\t")}\n`, 0o600);
    });
    return path;
  } catch (cause) {
    throw fileFailure(cause, path);
  }
}
