/**
 * Records, per user, the node that `init` or `join` has set up, so that later commands need no flags. The record holds
 * paths and no secret, and is ignored once the node's files are gone.
 */
import { existsSync, readFileSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { decodeSecret } from "../../platform/files/secret-file.ts";
import type { Credentials } from "../../platform/registry-client/auth/credentials.ts";
import { getEnv, type Session } from "../terminal/session.ts";

type Environment = Session["environment"];
export type LocalNode = { readonly url: string; readonly caFile: string; readonly passwordFile: string | undefined };

export function findLocalNode(environment: Environment): LocalNode | undefined {
  try {
    const record: unknown = JSON.parse(readFileSync(recordPath(environment), "utf8"));
    if (!isJsonObject(record)) return undefined;
    const { url, caFile, passwordFile } = record;
    if (typeof url !== "string" || typeof caFile !== "string" || !existsSync(caFile)) return undefined;
    return { url, caFile, passwordFile: typeof passwordFile === "string" ? passwordFile : undefined };
  } catch {
    return undefined;
  }
}

/** Keeps the record of the same cluster's first node, because only that one has the password. */
export async function saveLocalNode(node: LocalNode, environment: Environment): Promise<void> {
  const earlier = findLocalNode(environment);
  const hasPassword = earlier?.passwordFile !== undefined && existsSync(earlier.passwordFile);
  if (hasPassword && earlier.caFile !== node.caFile && readFileSync(earlier.caFile).equals(readFileSync(node.caFile))) {
    return;
  }
  await mkdir(dirname(recordPath(environment)), { recursive: true });
  await writeFile(recordPath(environment), `${JSON.stringify(node)}\n`);
}

/** Returns the initial login of `admin`, for the local node's own address only. */
export async function localCredentials(host: string, environment: Environment): Promise<Credentials | undefined> {
  const node = findLocalNode(environment);
  if (node?.passwordFile === undefined || URL.parse(node.url)?.host !== host) return undefined;
  const secret = await readFile(node.passwordFile).then(decodeSecret, () => undefined);
  return secret === undefined ? undefined : { username: "admin", secret };
}

function recordPath(environment: Environment): string {
  const home = getEnv(environment, "HOME");
  const directory = getEnv(environment, "XDG_CONFIG_HOME") ?? (home === undefined ? undefined : join(home, ".config"));
  if (directory === undefined) throw new Error("HOME is not set");
  return join(directory, "meridian/local-node.json");
}
