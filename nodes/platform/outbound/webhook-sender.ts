/** Posts CloudEvents in structured mode, signed as the Standard Webhooks specification says. */
import type { Webhook } from "standardwebhooks";

import type { WebhookConfig } from "../../../shared/config/sections/webhooks.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { SendWebhook } from "../../ports/webhooks.ts";
import type { Environment } from "./choose-proxy.ts";
import { HttpClient } from "./http-client.ts";
import { readAuthorization, readSigners } from "./webhook-credentials.ts";

type Credentials = { readonly signers: readonly Webhook[]; readonly authorizationFile: string | undefined };

/** @throws if a secret or authorization file is unreadable or invalid. */
export async function openWebhookSender(
  webhooks: readonly WebhookConfig[],
  environment: Environment,
  log: Telemetry["log"],
): Promise<SendWebhook> {
  const credentials = new Map<string, Credentials>();
  for (const { url, secretFile, previousSecretFile, authorizationFile } of webhooks) {
    const keyFiles = [secretFile, previousSecretFile].filter((file) => file !== undefined);
    const signers = await Promise.all(keyFiles.map(async (file) => await readSigners(file, log)));
    if (authorizationFile !== undefined) await readAuthorization(authorizationFile);
    credentials.set(url, { signers: signers.flat(), authorizationFile });
  }
  const client = new HttpClient(withWebhookDefaults(environment));

  return async ({ url, id, body }, signal) => {
    const { signers = [], authorizationFile } = credentials.get(url) ?? {};
    const now = new Date();
    const signatures = signers.map((signer) => signer.sign(id, now, body));
    const headers = {
      // Read each time, because tokens expire and are replaced while the node runs.
      authorization: authorizationFile === undefined ? undefined : await readAuthorization(authorizationFile),
      "content-type": "application/cloudevents+json",
      "webhook-id": id,
      "webhook-timestamp": `${Math.floor(now.getTime() / 1000)}`,
      "webhook-signature": signatures.length === 0 ? undefined : signatures.join(" "),
    };
    return await client.post(url, { headers, body }, signal);
  };
}

/** Legacy proxy rules: lower-case variables win, HTTPS falls back to `HTTP_PROXY`, and `.a.b` also exempts `a.b`. */
function withWebhookDefaults(environment: Environment): Environment {
  const read = (key: string): string => environment[key.toLowerCase()] ?? environment[key] ?? "";
  return {
    HTTP_PROXY: read("HTTP_PROXY"),
    HTTPS_PROXY: read(read("HTTPS_PROXY") === "" ? "HTTP_PROXY" : "HTTPS_PROXY"),
    NO_PROXY: read("NO_PROXY").replaceAll(/(?<=^|[\s,])\./g, ""),
  };
}
