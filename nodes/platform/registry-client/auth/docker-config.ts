/** Reads credentials from Docker's `config.json` or a credential helper that it names, so `docker login` works too. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { isJsonObject, type JsonObject } from "../../../../shared/encoding/json.ts";
import { decodeText } from "../../../../shared/encoding/text.ts";
import { tryParseJson } from "../../../../shared/encoding/try-parse-json.ts";
import { isDockerHub } from "../../../../shared/oci/docker-hub.ts";
import { whyUnreadable } from "../../files/secret-file.ts";
import { codeOf } from "../../system/system-error.ts";
import { RemoteError } from "../remote-error.ts";
import { CredentialHelper, type HelperContext } from "./credential-helper.ts";
import { type Credentials, IDENTITY_TOKEN_USER } from "./credentials.ts";

const DOCKER_HUB_KEY = "https://index.docker.io/v1/";

/** @throws {RemoteError} when the file or its helper cannot be used. */
export async function findCredentials(host: string, context: HelperContext): Promise<Credentials | undefined> {
  const config = await readConfig(configPath(context));
  const fromHelper = await helperFor(host, config, context)?.get(keyOf(host));
  return fromHelper ?? credentialsIn(objectOf(entryFor(host, config["auths"])));
}

export function configPath({ environment }: HelperContext): string | undefined {
  const { DOCKER_CONFIG: directory, HOME: home } = environment;
  if (isNonEmpty(directory)) return join(directory, "config.json");
  return isNonEmpty(home) ? join(home, ".docker", "config.json") : undefined;
}

export async function readConfig(path: string | undefined): Promise<JsonObject> {
  if (path === undefined) return {};
  const text = await readFile(path).then(decodeText, (cause: unknown) => {
    if (codeOf(cause) === "ENOENT") return "";
    throw dockerConfigError(path, `cannot be read (${whyUnreadable(cause)})`);
  });
  const config = text.trim() === "" ? {} : tryParseJson(Buffer.from(text.trim()));
  if (isJsonObject(config)) return config;
  throw dockerConfigError(path, "is not a JSON object");
}

/** Normalizes an address to its `config.json` key. Old Docker versions wrote URLs; all still do for Docker Hub. */
export function keyOf(address: string): string {
  const host = address
    .replace(/^https?:\/\/([^/]*).*$/, "$1")
    .replace(/:443$/, "")
    .toLowerCase();
  return isDockerHub(host) ? DOCKER_HUB_KEY : host;
}

export function entryFor(host: string, section: unknown): unknown {
  const entries = objectOf(section);
  return entries[keyOf(host)] ?? Object.entries(entries).find(([key]) => keyOf(key) === keyOf(host))?.[1];
}

export function helperFor(host: string, config: JsonObject, context: HelperContext): CredentialHelper | undefined {
  const name = entryFor(host, config["credHelpers"]) ?? config["credsStore"];
  return isNonEmpty(name) ? new CredentialHelper(name, context) : undefined;
}

export function credentialsIn({ identitytoken, auth, username, password }: JsonObject): Credentials | undefined {
  if (isNonEmpty(identitytoken)) return { username: IDENTITY_TOKEN_USER, secret: identitytoken };
  const decoded = isNonEmpty(auth) ? Buffer.from(auth, "base64").toString() : "";
  const [, name = username, secret = password] = /^([^:]*):(.*)$/s.exec(decoded) ?? [];
  return typeof name === "string" && isNonEmpty(secret) ? { username: name, secret } : undefined;
}

export function objectOf(value: unknown): JsonObject {
  return isJsonObject(value) ? value : {};
}

function isNonEmpty(value: unknown): value is string {
  return typeof value === "string" && value !== "";
}

export function dockerConfigError(subject: string, problem: string): RemoteError {
  const hint = "correct that, or set DOCKER_CONFIG to another directory";
  return new RemoteError({ kind: "failed", what: `${subject} ${problem}`, where: undefined, hint });
}
