/**
 * Probes another node's registry port, to learn whether that node can reach any other cluster member.
 *
 * The certificate is not verified, as in the kubelet's probes. The request holds no secret, and a forged response can
 * only fail the health check of a node that is already isolated. Verifying would silently disable the probe wherever
 * the node does not know the clients' CA, or the certificate names only the public host and not the pod.
 */

import { get as httpGet, type IncomingMessage } from "node:http";
import { get as httpsGet } from "node:https";
import { BlockList } from "node:net";
import { isNodeId, isRegion } from "../../../shared/cluster/identity.ts";
import { REACH_CHECK_PATH, REACHES_MEMBER_HEADER } from "../../../shared/cluster/reach-check.ts";
import { withLinkLocal } from "../../../shared/link-local.ts";
import { USER_AGENT } from "../../../shared/version.ts";
import type { AskRegistry, RegistryProbeResult } from "../../ports/ask-registry.ts";

export const askRegistry: AskRegistry = async (registry, signal) => {
  try {
    const { protocol, origin } = new URL(registry);
    const headers = { "user-agent": USER_AGENT };
    // Use a new connection per probe, so that a load balancer can pick a different node each time.
    const options = {
      headers,
      signal,
      agent: false,
      rejectUnauthorized: false,
      blockList: withLinkLocal(new BlockList()),
    };
    const get = protocol === "https:" ? httpsGet : httpGet;
    const { promise, resolve } = Promise.withResolvers<RegistryProbeResult | undefined>();
    const request = get(`${origin}${REACH_CHECK_PATH}`, options, (response) => {
      resolve(parseResponse(response));
      request.destroy();
    });
    for (const event of ["error", "close"]) request.on(event, () => resolve(undefined));
    return await promise;
  } catch {
    return undefined;
  }
};

function parseResponse({ statusCode, headers }: IncomingMessage): RegistryProbeResult | undefined {
  const header = (name: string): string => headers[name.toLowerCase()]?.toString() ?? "";
  const [node, region, reaches] = [header("Meridian-Node"), header("Meridian-Region"), header(REACHES_MEMBER_HEADER)];
  if (statusCode !== 200 || !isNodeId(node) || !isRegion(region) || reaches === "") return undefined;
  return { node, region, reachesMember: reaches === "true" };
}
