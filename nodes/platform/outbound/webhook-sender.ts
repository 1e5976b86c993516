/** Posts CloudEvents in structured mode, signed as the Standard Webhooks specification says. */
import { readFile } from "node:fs/promises";
import { Webhook } from "standardwebhooks";

import type { WebhookConfig } from "../../../shared/config/sections/webhooks.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { SendWebhook } from "../../ports/webhooks.ts";
import type { Environment } from "./choose-proxy.ts";
import { HttpClient } from "./http-client.ts";

/** @throws when a secret can't be read. */
export async function openWebhookSender(
  webhooks: readonly WebhookConfig[],
  environment: Environment,
): Promise<SendWebhook> {
  const signers = new Map<string, Webhook>();
  for (const { url, secretFile } of webhooks) {
    if (secretFile !== undefined) signers.set(url, await signerOf(secretFile));
  }
  const client = new HttpClient(withWebhookDefaults(environment));

  return async ({ url, id, body }, signal) => {
    const now = new Date();
    const headers = {
      "content-type": "application/cloudevents+json",
      "webhook-id": id,
      "webhook-timestamp": `${Math.floor(now.getTime() / 1000)}`,
      "webhook-signature": signers.get(url)?.sign(id, now, body),
    };
    const statusCode = await client.post(url, { headers, body }, signal);
    if (statusCode >= 400) throw new Error(`it answered ${statusCode}`);
    if (statusCode >= 300) throw new Error(`it answered ${statusCode}, and redirects are not followed`);
  };
}

/** Released setups rely on these: lower case wins, `HTTP_PROXY` also serves https, and `.a.b` also exempts `a.b`. */
function withWebhookDefaults(environment: Environment): Environment {
  const read = (key: string): string => environment[key.toLowerCase()] ?? environment[key] ?? "";
  return {
    HTTP_PROXY: read("HTTP_PROXY"),
    HTTPS_PROXY: read(read("HTTPS_PROXY") === "" ? "HTTP_PROXY" : "HTTPS_PROXY"),
    NO_PROXY: read("NO_PROXY").replaceAll(/(?<=^|[\s,])\./g, ""),
  };
}

async function signerOf(secretFile: string): Promise<Webhook> {
  try {
    const secret = (await readFile(secretFile, "utf8")).trim();
    if (secret === "") throw new Error("the file is empty");
    return secret.startsWith("whsec_") ? new Webhook(secret) : new Webhook(Buffer.from(secret), { format: "raw" });
  } catch (cause) {
    throw new Error(`cannot use the webhook secret ${secretFile}: ${messageOf(cause)}`, { cause });
  }
}
