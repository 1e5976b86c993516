/**
 * nginx has no active checks: it marks a node down when a connection to it fails. So it opens one for each request, and
 * a hung node fails the TLS handshake. Source: nginx's ngx_http_proxy_module and ngx_http_upstream_module.
 */

import { BACKEND_LIST_HEADER } from "../../../../shared/cluster/backend-list.ts";
import { usageError } from "../../terminal/cli-error.ts";
import type { NodeAddress } from "../nearest-nodes.ts";
import {
  type BalancerFile,
  byRegion,
  expectHostName,
  hostPortOf,
  IDLE_TIMEOUT,
  isTls,
  type Proxy,
} from "./balancer.ts";

const CONNECT_SECONDS = 2;

/** nginx has only one tier of backups. With these weights, the nearest working one gets 99 % of the requests. */
const BACKUP_WEIGHTS = [1_000_000, 10_000, 100];

/** @throws {CliError} when only some nodes have TLS. */
export function expectUniformTls(nodes: readonly NodeAddress[]): void {
  const plain = nodes.filter(({ url }) => !isTls(url)).map(({ node }) => node);
  if (plain.length === 0 || plain.length === nodes.length) return;
  throw usageError(`nginx needs TLS at all nodes or at none, and ${plain.join(", ")} lack it`, "give them tls too");
}

export function nginx({ shared, nodes, listen, certPath, caPath, list }: Proxy): BalancerFile {
  const hasTlsNodes = nodes.every(({ url }) => isTls(url));
  const ownTls = [`  ssl_certificate "${certPath}";`, `  ssl_certificate_key "${certPath}";`];
  const nodeTls = (): readonly string[] => [
    "    proxy_ssl_verify on;",
    "    proxy_ssl_verify_depth 4;",
    `    proxy_ssl_trusted_certificate "${caPath}";`,
    "    proxy_ssl_server_name on;",
    `    proxy_ssl_name ${expectHostName(shared)};`,
    "    proxy_ssl_protocols TLSv1.2 TLSv1.3;",
  ];
  const lines = [
    ...upstream("meridian", nodes, "fail_timeout=5s"),
    "# A node may close the connection of an upload that it has refused. That must not count as its failure.",
    ...upstream("meridian-uploads", nodes, "max_fails=0"),
    "map $http_content_length$http_transfer_encoding $meridian_upstream {",
    '  "" meridian;',
    "  0 meridian;",
    "  default meridian-uploads;",
    "}",
    "",
    "server {",
    `  listen ${listen}${isTls(shared) ? " ssl" : ""};`,
    `  server_name ${shared.hostname};`,
    ...(isTls(shared) ? ownTls : []),
    "  client_max_body_size 0;",
    "",
    "  location / {",
    `    proxy_pass ${hasTlsNodes ? "https" : "http"}://$meridian_upstream;`,
    "    proxy_http_version 1.1;",
    "    proxy_set_header Host $http_host;",
    "    proxy_set_header X-Forwarded-For $remote_addr;",
    "    proxy_set_header X-Forwarded-Proto $scheme;",
    '    proxy_set_header X-Forwarded-Host "";',
    `    proxy_set_header ${BACKEND_LIST_HEADER} ${list};`,
    "    proxy_redirect off;",
    "    proxy_request_buffering off;",
    "    proxy_buffering off;",
    "    proxy_buffer_size 16k;",
    "    proxy_buffers 4 16k;",
    `    proxy_connect_timeout ${CONNECT_SECONDS}s;`,
    `    proxy_read_timeout ${IDLE_TIMEOUT};`,
    ...(hasTlsNodes ? nodeTls() : []),
    "  }",
    "}",
  ];
  return {
    path: "/etc/nginx/conf.d/meridian.conf",
    lines,
    movesWithinSeconds: hasTlsNodes ? CONNECT_SECONDS : undefined,
  };
}

function upstream(name: string, nodes: readonly NodeAddress[], onFailure: string): readonly string[] {
  const servers = byRegion(nodes).flatMap(([, regionNodes], rank) => {
    const role = rank === 0 ? "" : ` backup weight=${BACKUP_WEIGHTS[rank - 1] ?? 1}`;
    return regionNodes.map(({ node, url }) => `  server ${hostPortOf(url)} ${onFailure}${role}; # ${node}`);
  });
  return [`upstream ${name} {`, `  zone ${name} 1m;`, ...servers, "}", ""];
}
