/**
 * HAProxy terminates TLS and routes each request separately. If it passed TLS through, a client's open connection would
 * stay at an unhealthy node, and the nodes would count all clients as one. Source: HAProxy's configuration manual.
 */
import { BACKEND_LIST_HEADER } from "../../../../shared/cluster/backend-list.ts";
import type { NodeAddress } from "../nearest-nodes.ts";
import {
  type BalancerFile,
  byRegion,
  CHECK_PATH,
  expectHostName,
  hostPortOf,
  IDLE_TIMEOUT,
  isTls,
  LIVE_PATH,
  type Proxy,
} from "./balancer.ts";

/**
 * Worst case, for a hung node: the 1 s interval, two checks that time out, and the pause between them. A TLS handshake
 * times out after 1 s, an answer after 2 s.
 */
const FAILOVER_SECONDS = { tls: 4, plain: 6 };

/** If a DNS lookup fails, a node keeps its last address for as long as HAProxy's timers allow. */
const RESOLVERS = [
  "resolvers meridian",
  "  parse-resolv-conf",
  "  accepted_payload_size 8192",
  ...["nx", "refused", "timeout", "other"].map((failure) => `  hold ${failure} 24d`),
  "",
];

type Haproxy = Proxy & {
  /** The nodes whose names are looked up again while HAProxy runs. */
  readonly inDns: ReadonlySet<string>;
  /** A port without TLS for the checks. In a rollout, a check with TLS times out behind the clients' handshakes. */
  readonly checkPort: number | undefined;
};

type Backend = {
  readonly name: string;
  readonly own: readonly NodeAddress[];
  readonly backups: readonly NodeAddress[];
};

export function haproxy(proxy: Haproxy): BalancerFile {
  const { shared, nodes, listen, certPath, checkPort } = proxy;
  const regions = byRegion(nodes).map(([region, own]): Backend => ({ name: `meridian-${region}`, own, backups: [] }));
  // HAProxy retries a refused connection only within a backend, so the second region is a backup in the first.
  const backends = regions.flatMap((backend, rank) => {
    if (rank === 0) return [{ ...backend, backups: regions[1]?.own ?? [] }];
    return rank === 1 ? [] : [backend];
  });
  const lines = [
    ...(proxy.inDns.size > 0 ? RESOLVERS : []),
    "defaults meridian",
    "  mode http",
    "  log global",
    "  timeout http-request 30s",
    // This includes the TLS handshake, which may queue for seconds at a busy node.
    `  timeout connect ${checkPort === undefined ? "2s" : "20s"}`,
    `  timeout client ${IDLE_TIMEOUT}`,
    `  timeout server ${IDLE_TIMEOUT}`,
    "  timeout check 2s",
    "  retries 3",
    "  option redispatch 1",
    "  default-server init-addr last,libc,none",
    "",
    "frontend meridian",
    `  bind ${listen.includes(":") ? listen : `:${listen}`}${isTls(shared) ? ` ssl crt "${certPath}"` : ""}`,
    "  option httplog",
    "  http-request set-header X-Forwarded-For %[src]",
    `  http-request set-header X-Forwarded-Proto ${shared.protocol.slice(0, -1)}`,
    "  http-request del-header X-Forwarded-Host",
    `  http-request del-header ${BACKEND_LIST_HEADER}`,
    ...backends.map(({ name }) => `  use_backend ${name} if { nbsrv(${name}) gt 0 }`),
    "  default_backend meridian.all-red",
    ...backends.flatMap((backend) => backendLines(backend, proxy)),
    "",
    "# When every check is red, the nearest node that answers at all gets the requests.",
    "backend meridian.all-red",
    "  balance first",
    ...checkLines(LIVE_PATH, proxy),
    "  http-check expect status 200",
    "  default-server check inter 2s fall 10 rise 1 on-marked-down shutdown-sessions",
    ...nodes.map((node) => serverLine(node, proxy)),
  ];
  const hasTlsChecks = checkPort === undefined && nodes.every(({ url }) => isTls(url));
  const movesWithinSeconds = FAILOVER_SECONDS[hasTlsChecks ? "tls" : "plain"];
  return { path: "/etc/haproxy/meridian.cfg", lines, movesWithinSeconds };
}

function backendLines({ name, own, backups }: Backend, proxy: Haproxy): readonly string[] {
  const isOwnRegion = own[0] === proxy.nodes[0];
  // The interval is also the connect timeout, and remote handshakes take several round trips. Be lenient: a fallback
  // may be the last working region, and slow under the extra load.
  const remoteChecks = "inter 2s fastinter 2s fall 3";
  return [
    "",
    `backend ${name}`,
    "  balance roundrobin",
    ...(backups.length > 0 ? ["  option allbackups"] : []),
    ...checkLines(CHECK_PATH, proxy),
    "  # A red node finishes its requests. One that does not answer loses them, so that their clients try again.",
    "  http-check expect error-status L7OKC hdr name Meridian-Node",
    "  # 404 comes from releases up to 0.2.0, which answer this check only on the ops port.",
    "  http-check expect error-status L7OKC status 200,404",
    "  default-server check inter 1s fastinter 500ms fall 2 rise 2 on-marked-down shutdown-sessions",
    ...own.map((node) => (isOwnRegion ? serverLine(node, proxy) : `${serverLine(node, proxy)} ${remoteChecks}`)),
    ...backups.map((node) => `${serverLine(node, proxy)} ${remoteChecks} backup`),
  ];
}

function checkLines(path: string, { shared, list }: Proxy): readonly string[] {
  const headers = `hdr Host ${shared.host} hdr ${BACKEND_LIST_HEADER} ${list}`;
  return ["  option httpchk", `  http-check send meth GET uri ${path} ver HTTP/1.1 ${headers}`];
}

function serverLine({ node, url }: NodeAddress, { shared, caPath, inDns, checkPort }: Haproxy): string {
  // By default HAProxy prefers IPv6 even without a route, and gives two ports of one host different addresses.
  const dns = inDns.has(node) ? " resolvers meridian resolve-prefer ipv4 resolve-opts allow-dup-ip" : "";
  // `port` also turns TLS off for the checks.
  const check = checkPort === undefined ? "" : ` port ${checkPort}`;
  const server = `  server ${node} ${hostPortOf(url)}${dns}${check}`;
  if (!isTls(url)) return server;
  const name = expectHostName(shared);
  return `${server} ssl verify required ca-file "${caPath}" verifyhost ${name} sni str(${name}) check-sni ${name}`;
}
