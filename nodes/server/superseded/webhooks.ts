/** Reads the files that the node's key `webhooks` names. Nothing reads them once the policy has had that section. */
import { authorizationProblem } from "../../../shared/auth/webhook-credentials.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import type { WebhookConfig } from "../../../shared/config/superseded/webhooks.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Node } from "../../node.ts";
import {
  decodeSecret,
  describeHiddenCharacters,
  readSecretFile,
  readTextFile,
} from "../../platform/files/secret-file.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { ReadWebhookFiles } from "../../ports/webhooks.ts";
import { StartError } from "../start-error.ts";

/** A key is read until that succeeds once. A token is read each time, because tokens expire while the node runs. */
export function webhookFilesOf(webhooks: readonly WebhookConfig[], log: Telemetry["log"]): ReadWebhookFiles {
  const keysByFile = new Map<string, readonly string[]>();
  return async (index) => {
    const { secretFile, previousSecretFile, authorizationFile } = webhooks[index] ?? {};
    const signingKeys: string[] = [];
    for (const file of [secretFile, previousSecretFile].filter((one) => one !== undefined)) {
      signingKeys.push(...keysByFile.getOrInsert(file, keysByFile.get(file) ?? (await readSigningKeys(file, log))));
    }
    const authorization = authorizationFile === undefined ? undefined : await readAuthorization(authorizationFile);
    return { signingKeys, authorization };
  };
}

/** @throws {StartError} for the first file that is unreadable or invalid. */
export async function checkWebhookFiles({ webhooks }: NodeConfig, read: ReadWebhookFiles): Promise<void> {
  try {
    for (const index of webhooks.keys()) await read(index);
  } catch (cause) {
    const hint =
      "a secret file holds a key, as from `openssl rand -hex 32`; an authorization file a line such as `Bearer TOKEN`; if the policy has webhooks, remove this key";
    throw new StartError({ kind: "usage", what: messageOf(cause), where: "webhooks", hint, cause });
  }
}

/**
 * A node with peers starts without its files, and the webhook pauses: the policy may have got the section while the node
 * was down, and the files may have been removed for that reason.
 * @throws {StartError}
 */
export async function loadWebhookFiles(
  config: NodeConfig,
  { operations }: Node,
  read: ReadWebhookFiles,
  log: Telemetry["log"],
): Promise<void> {
  if (operations.policy.hasHadWebhooks()) return;
  await checkWebhookFiles(config, read).catch((error: unknown) => {
    if (config.join.length === 0 && operations.clusterView.members().length === 1) throw error;
    log("warn", "a webhook of the configuration is paused", { error });
  });
}

async function readAuthorization(file: string): Promise<string> {
  try {
    const value = (await readTextFile(file)).trim();
    const problem = authorizationProblem(value);
    if (problem !== undefined) throw new Error(`${file} ${problem}`);
    return value;
  } catch (cause) {
    throw new Error(`cannot use the webhook authorization file: ${messageOf(cause)}`, { cause });
  }
}

/** A UTF-16 file yields two keys: earlier releases read every file as UTF-8, and a receiver may do the same. */
async function readSigningKeys(file: string, log: Telemetry["log"]): Promise<readonly string[]> {
  const { signerOf } = await import("../../platform/outbound/webhook-sender.ts");
  try {
    const bytes = await readSecretFile(file);
    const [decoded, asUtf8] = [decodeSecret(bytes)?.trim(), bytes.toString().trim()];
    if (asUtf8 === "") throw new Error(`${file} is empty`);
    const keys = [...new Set([decoded ?? asUtf8, asUtf8])].filter((key) => signerOf(key) !== undefined);
    if (keys.length === 0) throw new Error(`${file} has no valid base64 after whsec_`);

    const problem = decoded === asUtf8 ? describeHiddenCharacters(asUtf8) : "is not UTF-8";
    if (problem !== undefined) log("warn", "the receiver may read a webhook secret differently", { file, problem });
    return keys;
  } catch (cause) {
    throw new Error(`cannot use the webhook secret file: ${messageOf(cause)}`, { cause });
  }
}
