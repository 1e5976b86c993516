/** Credentials where Docker keeps them, so that one login serves both: in `config.json`, or in a helper that it names. */
import { mkdir, readFile, realpath } from "node:fs/promises";
import { dirname, join } from "node:path";
import { isJsonObject, type JsonObject } from "../../../../shared/encoding/json.ts";
import { codeOf } from "../../../platform/system/system-error.ts";
import { jsonIn } from "../../json-in.ts";
import { replaceFile, withFileLock } from "../../shared-file.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { fileFailure } from "../../terminal/file-failure.ts";
import { type Session, variable } from "../../terminal/session.ts";
import { isDockerHub } from "../server-address.ts";
import { CredentialHelper } from "./credential-helper.ts";
import { type Credentials, IDENTITY_TOKEN_USER } from "./credentials.ts";

const DOCKER_HUB_KEY = "https://index.docker.io/v1/";

/** @throws {CliError} when the file or its helper cannot be used. */
export async function findCredentials(host: string, session: Session): Promise<Credentials | undefined> {
  const config = await readConfig(configPath(session));
  const fromHelper = await helperFor(host, config, session)?.get(keyOf(host));
  return fromHelper ?? credentialsIn(objectOf(entryFor(host, config["auths"])));
}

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

function configPath({ environment }: Session): string | undefined {
  const [folder, home] = [variable(environment, "DOCKER_CONFIG"), variable(environment, "HOME")];
  if (folder !== undefined) return join(folder, "config.json");
  return home === undefined ? undefined : join(home, ".docker", "config.json");
}

async function readConfig(path: string | undefined): Promise<JsonObject> {
  if (path === undefined) return {};
  const text = await readFile(path, "utf8").catch((cause: unknown) => {
    if (codeOf(cause) === "ENOENT") return "";
    throw unusable(path, `cannot be read (${codeOf(cause)})`);
  });
  // `trim` also removes a byte order mark.
  const config = text.trim() === "" ? {} : jsonIn(Buffer.from(text.trim()));
  if (isJsonObject(config)) return config;
  throw unusable(path, "is not a JSON object");
}

/** Rewrites the file, keeping all that is not about `host`, and returns its path. */
async function replaceEntry(host: string, entry: JsonObject | undefined, session: Session): Promise<string> {
  const path = configPath(session);
  if (path === undefined) throw unusable("HOME", "is not set");
  try {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    // A file that is a symbolic link stays one.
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

/** Older versions of Docker wrote URLs as keys, and all versions do so for Docker Hub. */
function keyOf(address: string): string {
  const host = address
    .replace(/^https?:\/\/([^/]*).*$/, "$1")
    .replace(/:443$/, "")
    .toLowerCase();
  return isDockerHub(host) ? DOCKER_HUB_KEY : host;
}

function entryFor(host: string, section: unknown): unknown {
  const entries = objectOf(section);
  return entries[keyOf(host)] ?? Object.entries(entries).find(([key]) => keyOf(key) === keyOf(host))?.[1];
}

function helperFor(host: string, config: JsonObject, session: Session): CredentialHelper | undefined {
  const name = entryFor(host, config["credHelpers"]) ?? config["credsStore"];
  return isFilled(name) ? new CredentialHelper(name, session) : undefined;
}

function credentialsIn({ identitytoken, auth, username, password }: JsonObject): Credentials | undefined {
  if (isFilled(identitytoken)) return { username: IDENTITY_TOKEN_USER, secret: identitytoken };
  const decoded = isFilled(auth) ? Buffer.from(auth, "base64").toString() : "";
  const [, name = username, secret = password] = /^([^:]*):(.*)$/s.exec(decoded) ?? [];
  return typeof name === "string" && isFilled(secret) ? { username: name, secret } : undefined;
}

function objectOf(value: unknown): JsonObject {
  return isJsonObject(value) ? value : {};
}

function isFilled(value: unknown): value is string {
  return typeof value === "string" && value !== "";
}

function unusable(subject: string, problem: string): CliError {
  const hint = "correct that, or set DOCKER_CONFIG to another folder";
  return new CliError({ exitCode: EXIT.failed, what: `${subject} ${problem}`, where: undefined, hint });
}
