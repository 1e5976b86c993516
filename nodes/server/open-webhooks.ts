import process from "node:process";
import type { NodeConfig } from "../../shared/config/config.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { SendWebhook } from "../ports/webhooks.ts";
import { StartError } from "./start-error.ts";

/** Loads the sender only if there is an endpoint. @throws {StartError} */
export async function openWebhooks({ webhooks }: NodeConfig): Promise<SendWebhook | undefined> {
  if (webhooks.length === 0) return undefined;
  const { openWebhookSender } = await import("../platform/outbound/webhook-sender.ts");
  try {
    return await openWebhookSender(webhooks, process.env);
  } catch (cause) {
    const hint = "write a key to the file that `secretFile` names, such as the output of `openssl rand -hex 32`";
    throw new StartError({ kind: "usage", what: messageOf(cause), where: "webhooks", hint, cause });
  }
}
