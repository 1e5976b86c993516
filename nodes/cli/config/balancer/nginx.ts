/**
 * nginx has no active checks: it marks a node down when a connection to it fails. So it opens one for each request, and
 * a hung node fails the TLS handshake. From 1.29.7 on, that takes `Connection: close`.
 *
 * Source: nginx's ngx_http_proxy_module, ngx_http_upstream_module and ngx_http_auth_request_module.
 *
 * Without `tls` at the nodes there is no handshake, so only requests with a body detect a hung node. The others wait
 * there until their clients time out.
 */

import { BACKEND_LIST_HEADER } from "../../../../shared/cluster/backend-list.ts";
import { CLIENT_REGION_HEADER } from "../../../../shared/cluster/client-region.ts";
import { TUNNEL_PATH } from "../../../rpc/tunnel/websocket.ts";
import { usageError } from "../../terminal/cli-error.ts";
import type { NodeAddress } from "../nearest-nodes.ts";
import {
  type BalancerFile,
  byRegion,
  CONNECT_SECONDS,
  expectHostName,
  hostPortOf,
  isTls,
  LIVE_PATH,
  type Proxy,
  RESPONSE_TIMEOUT,
} from "./balancer.ts";

/** How long requests pass without a wait, before one tries a failed node again, and waits if it still hangs. */
const AVOID_SECONDS_MIN = 30;

/** An internal location, whose subrequest chooses the node for an upload. */
const CHOOSE_PATH = "/.meridian-choose-node";

/**
 * Without `multi_accept`, a worker accepts one connection for each pass over all its downloads. No directive of `http`
 * replaces it: a small `sendfile_max_chunk` shortens a pass, but that still takes longer with each download.
 */
export const NGINX_EVENTS = "events { multi_accept on; worker_connections 16000; }";

const NOTES = [
  `# Clients time out in a rollout unless nginx.conf has: ${NGINX_EVENTS}`,
  "# nginx reads no health check. Remove a node's lines before `meridian members leave`, or requests fail there.",
  `# A busy node is kept, so a hung one holds a request for ${CONNECT_SECONDS} s, and another after each fail_timeout.`,
];

const UPLOAD_MAPS = [
  "# A node may close the connection of an upload that it has refused. That must not count as its failure, so a",
  "# request with a body bypasses the upstream, and goes to the node that has just answered a subrequest.",
  "map $http_content_length$http_transfer_encoding $meridian_has_no_body {",
  '  "" 1;',
  "  0 1;",
  "}",
  "map $meridian_tried_nodes $meridian_upstream {",
  '  "~(?<meridian_last_node>[^ ]+)$" $meridian_last_node;',
  "  default meridian;",
  "}",
];

/** nginx has only one tier of backups. With these weights, the nearest working one gets 99 % of the requests. */
const BACKUP_WEIGHTS = [1_000_000, 10_000, 100];

/** @throws {CliError} when only some nodes have TLS. */
export function expectUniformTls(nodes: readonly NodeAddress[]): void {
  const plain = nodes.filter(({ url }) => !isTls(url)).map(({ node }) => node);
  if (plain.length === 0 || plain.length === nodes.length) return;
  throw usageError(`nginx needs TLS at all nodes or at none, and ${plain.join(", ")} lack it`, "give them tls too");
}

export function nginx({ shared, nodes, listen, certPath, caPath, list, clientRegion }: Proxy): BalancerFile {
  const hasTlsNodes = nodes.every(({ url }) => isTls(url));
  const scheme = hasTlsNodes ? "https" : "http";
  const ownTls = [`  ssl_certificate "${certPath}";`, `  ssl_certificate_key "${certPath}";`];
  const nodeTls = (): readonly string[] => [
    "  proxy_ssl_verify on;",
    "  proxy_ssl_verify_depth 4;",
    `  proxy_ssl_trusted_certificate "${caPath}";`,
    "  proxy_ssl_server_name on;",
    `  proxy_ssl_name ${expectHostName(shared)};`,
    "  proxy_ssl_protocols TLSv1.2 TLSv1.3;",
  ];
  const forwarding = [
    "    proxy_set_header Host $http_host;",
    "    proxy_set_header X-Forwarded-For $remote_addr;",
    "    proxy_set_header X-Forwarded-Proto $scheme;",
    '    proxy_set_header X-Forwarded-Host "";',
    `    proxy_set_header ${BACKEND_LIST_HEADER} ${list};`,
    ...(clientRegion === undefined ? [] : [`    proxy_set_header ${CLIENT_REGION_HEADER} $meridian_client_region;`]),
    `    proxy_read_timeout ${RESPONSE_TIMEOUT};`,
  ];
  const lines = [
    ...NOTES,
    ...upstream(nodes),
    "",
    ...UPLOAD_MAPS,
    ...(clientRegion === undefined ? [] : clientRegionMap(clientRegion)),
    "",
    "server {",
    `  listen ${listen}${isTls(shared) ? " ssl" : ""};`,
    `  server_name ${shared.hostname};`,
    ...(isTls(shared) ? ownTls : []),
    "  client_max_body_size 0;",
    "  proxy_http_version 1.1;",
    "  proxy_redirect off;",
    "  proxy_request_buffering off;",
    "  proxy_buffering off;",
    "  proxy_buffer_size 16k;",
    "  proxy_buffers 4 16k;",
    `  proxy_connect_timeout ${CONNECT_SECONDS}s;`,
    ...(hasTlsNodes ? nodeTls() : []),
    "",
    "  location / {",
    `    auth_request ${CHOOSE_PATH};`,
    "    auth_request_set $meridian_tried_nodes $upstream_addr;",
    `    proxy_pass ${scheme}://$meridian_upstream;`,
    "    proxy_set_header Connection close;",
    ...forwarding,
    "    # nginx answers 500 if the subrequest has found no node.",
    "    error_page 500 = @meridian_no_node;",
    "  }",
    "  location @meridian_no_node { return 502; }",
    "",
    `  location ${TUNNEL_PATH} {`,
    `    proxy_pass ${scheme}://meridian;`,
    "    proxy_set_header Connection upgrade;",
    "    proxy_set_header Upgrade $http_upgrade;",
    ...forwarding,
    "  }",
    "",
    ...chooseLocation(scheme),
    "}",
  ];
  return {
    path: "/etc/nginx/conf.d/meridian.conf",
    lines,
    movesWithinSeconds: hasTlsNodes ? CONNECT_SECONDS : undefined,
  };
}

function clientRegionMap(region: string): readonly string[] {
  const sent = `$http_${CLIENT_REGION_HEADER.toLowerCase().replaceAll("-", "_")}`;
  return ["", `map ${sent} $meridian_client_region {`, `  "" ${region};`, `  default ${sent};`, "}"];
}

function chooseLocation(scheme: string): readonly string[] {
  return [
    `  location = ${CHOOSE_PATH} {`,
    "    internal;",
    "    if ($meridian_has_no_body) { return 204; }",
    `    proxy_pass ${scheme}://meridian${LIVE_PATH};`,
    "    proxy_pass_request_headers off;",
    "    proxy_pass_request_body off;",
    '    proxy_set_header Content-Length "";',
    "    proxy_set_header Host $http_host;",
    "    proxy_set_header Connection close;",
    `    proxy_read_timeout ${CONNECT_SECONDS}s;`,
    "  }",
  ];
}

function upstream(nodes: readonly NodeAddress[]): readonly string[] {
  const server = ({ node, url }: NodeAddress, options: string): string =>
    `  server ${hostPortOf(url)} ${options}; # ${node}`;
  const servers = byRegion(nodes).flatMap(([, regionNodes], rank) => {
    // A request waits at each node of a dead region in turn. The first must still be avoided after the last has failed.
    const avoidSeconds = AVOID_SECONDS_MIN + (regionNodes.length - 1) * CONNECT_SECONDS;
    const role = rank === 0 ? "" : ` backup weight=${BACKUP_WEIGHTS[rank - 1] ?? 1}`;
    return regionNodes.map((node) => server(node, `fail_timeout=${avoidSeconds}s${role}`));
  });
  return [
    "upstream meridian {",
    "  zone meridian 1m;",
    ...servers,
    "  # For when all nodes have failed recently, as in a rolling restart.",
    ...nodes.map((node) => server(node, "max_fails=0 backup")),
    "}",
  ];
}
