/** Posts messages that are signed as the Standard Webhooks specification says. */
import { Webhook } from "standardwebhooks";

import type { SendWebhook } from "../../ports/webhooks.ts";
import type { Environment } from "./choose-proxy.ts";
import { HttpClient } from "./http-client.ts";

export function createWebhookSender(environment: Environment): SendWebhook {
  const client = new HttpClient(withWebhookDefaults(environment));
  return async ({ url, id, contentType, body, signingKeys, authorization }, signal) => {
    const now = new Date();
    const signatures = signingKeys.map((key) => signerOf(key)?.sign(id, now, body));
    if (signatures.includes(undefined)) throw new Error("a signing key has no valid base64 after whsec_");
    const headers = {
      authorization,
      "content-type": contentType,
      "webhook-id": id,
      "webhook-timestamp": `${Math.floor(now.getTime() / 1000)}`,
      "webhook-signature": signatures.length === 0 ? undefined : signatures.join(" "),
    };
    return await client.post(url, { headers, body }, signal);
  };
}

export function signerOf(key: string): Webhook | undefined {
  try {
    return key.startsWith("whsec_") ? new Webhook(key) : new Webhook(Buffer.from(key), { format: "raw" });
  } catch {
    // The library's error may quote the key.
    return undefined;
  }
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
