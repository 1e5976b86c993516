/** Opens the clients for outbound requests: upstream registries, export targets, OIDC issuers and webhooks. */

import process from "node:process";
import { Lazy } from "../../shared/lazy.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { RunConfig } from "../node.ts";
import { HttpClient } from "../platform/outbound/http-client.ts";
import { systemClock } from "../platform/system/system-clock.ts";
import type { AuthFile } from "../platform/upstreams/auth-file.ts";
import type { HttpExportTargets } from "../platform/upstreams/http-export-targets.ts";
import type { HttpUpstreams } from "../platform/upstreams/http-upstreams.ts";
import type { HttpFetch } from "../ports/http-fetch.ts";
import type { SendWebhook } from "../ports/webhooks.ts";
import { StartError } from "./start-error.ts";

type OutboundClients = {
  readonly upstreams: Lazy<HttpUpstreams>;
  readonly exportTargets: Lazy<HttpExportTargets>;
  readonly httpFetch: HttpFetch;
  readonly sendWebhook: SendWebhook;
  readonly authFile: AuthFile | undefined;
};

/** @throws {StartError} when `upstreamAuthFile` is unusable. */
export async function openOutbound({ upstreamAuthFile: path, isRescue }: RunConfig): Promise<OutboundClients> {
  const authFile = path === undefined || isRescue === true ? undefined : await openAuthFile(path);
  const options = { environment: process.env, authFile };
  const sender = new Lazy(async () =>
    (await import("../platform/outbound/webhook-sender.ts")).createWebhookSender(process.env),
  );
  return {
    // Most nodes have no upstream and export nothing.
    upstreams: new Lazy(
      async () => new (await import("../platform/upstreams/http-upstreams.ts")).HttpUpstreams(options),
    ),
    exportTargets: new Lazy(
      async () => new (await import("../platform/upstreams/http-export-targets.ts")).HttpExportTargets(options),
    ),
    httpFetch: new HttpClient(process.env).fetch,
    sendWebhook: async (message, signal) => await (await sender.load())(message, signal),
    authFile,
  };
}

async function openAuthFile(path: string): Promise<AuthFile> {
  const module = await import("../platform/upstreams/auth-file.ts");
  const file = new module.AuthFile(path, { environment: process.env, clock: systemClock });
  try {
    await file.reload();
  } catch (cause) {
    const hint = 'write it like Docker\'s config.json: {"auths": {"HOST": {"username": "…", "password": "…"}}}';
    throw new StartError({ kind: "usage", what: messageOf(cause), where: undefined, hint });
  }
  return file;
}
