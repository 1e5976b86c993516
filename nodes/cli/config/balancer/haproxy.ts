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
  CONNECT_SECONDS,
  expectHostName,
  hostPortOf,
  IDLE_TIMEOUT,
  isTls,
  LIVE_PATH,
  type Proxy,
} from "./balancer.ts";

/** `timeoutSeconds` is for the handshake and for the answer. The failures in a row mark a node down. */
type Checks = { readonly timeoutSeconds: number; readonly failures: Record<"own" | "remote" | "lastResort", number> };

const CHECKS = {
  onCheckPort: { timeoutSeconds: 2, failures: { own: 2, remote: 3, lastResort: 10 } },
  /** In a rollout, a check waits behind the clients' handshakes. It must wait longer than they do, which is 10 s. */
  onRegistryPort: { timeoutSeconds: 12, failures: { own: 2, remote: 2, lastResort: 3 } },
} as const satisfies Record<string, Checks>;

/** The interval before the first check that fails, and the pauses between the others. */
const CHECK_PAUSES_SECONDS = 2;

/** Tells the relay which node to ask. */
const RELAY_HEADER = "meridian-checked-node";

const STATUS_BYTES = "HTTP/1.1 200".length;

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
  /** A port without TLS for the checks. No clients queue there, so it tells a hung node from a busy one sooner. */
  readonly checkPort: number | undefined;
};

type Backend = {
  readonly name: string;
  readonly own: readonly NodeAddress[];
  readonly backups: readonly NodeAddress[];
};

export function haproxy(proxy: Haproxy): BalancerFile {
  const { shared, nodes, listen, certPath } = proxy;
  const { timeoutSeconds, failures } = checksOf(proxy);
  // HAProxy 3 offers HTTP/2 by default, whose flow control slows distant uploads.
  const tls = isTls(shared) ? ` ssl crt "${certPath}" alpn http/1.1` : "";
  const regions = byRegion(nodes).map(([region, own]): Backend => ({ name: `meridian-${region}`, own, backups: [] }));
  // HAProxy retries a refused connection only within a backend, so the second region is a backup in the first.
  const backends = regions.flatMap((backend, rank) => {
    if (rank === 0) return [{ ...backend, backups: regions[1]?.own ?? [] }];
    return rank === 1 ? [] : [backend];
  });
  const lines = [
    ...(proxy.inDns.size > 0 ? RESOLVERS : []),
    // HAProxy 3.3 refuses two sections of one name.
    "defaults meridian.defaults",
    "  mode http",
    "  log global",
    "  timeout http-request 30s",
    `  timeout connect ${CONNECT_SECONDS}s`,
    `  timeout client ${IDLE_TIMEOUT}`,
    `  timeout server ${IDLE_TIMEOUT}`,
    "  retries 3",
    "  option redispatch 1",
    "  default-server init-addr last,libc,none",
    "",
    "frontend meridian",
    `  bind ${listen.includes(":") ? listen : `:${listen}`}${tls}`,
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
    `  tcp-check expect min-recv ${STATUS_BYTES} rstring "^HTTP/1.. 200"`,
    `  default-server check inter 2s fall ${failures.lastResort} rise 1 on-marked-down shutdown-sessions`,
    ...nodes.map((node) => serverLine(node, proxy)),
    ...(needsRelay(proxy) ? relayLines(proxy) : []),
  ];
  const movesWithinSeconds = CHECK_PAUSES_SECONDS + failures.own * timeoutSeconds;
  return { path: "/etc/haproxy/meridian.cfg", lines, movesWithinSeconds };
}

function checksOf({ checkPort }: Haproxy): Checks {
  return checkPort === undefined ? CHECKS.onRegistryPort : CHECKS.onCheckPort;
}

function backendLines({ name, own, backups }: Backend, proxy: Haproxy): readonly string[] {
  const isOwnRegion = own[0] === proxy.nodes[0];
  const { failures } = checksOf(proxy);
  // The interval is also the timeout of the TCP connection. Be lenient: a fallback is far away, may be the last working
  // region, and slow under the extra load.
  const remoteChecks = `inter 2s fastinter 2s fall ${failures.remote}`;
  return [
    "",
    `backend ${name}`,
    "  balance roundrobin",
    ...(backups.length > 0 ? ["  option allbackups"] : []),
    ...checkLines(CHECK_PATH, proxy),
    "  # A red node finishes its requests. One that does not answer loses them, so that their clients try again.",
    "  # 404 comes from releases up to 0.2.0, which answer this check only on the ops port.",
    `  tcp-check expect min-recv ${STATUS_BYTES} error-status L7OKC rstring "^HTTP/1.. (200|404)"`,
    "  tcp-check expect error-status L7OKC rstring [Mm]eridian-[Nn]ode:",
    `  default-server check inter 1s fastinter 500ms fall ${failures.own} rise 2 on-marked-down shutdown-sessions`,
    ...own.map((node) => (isOwnRegion ? serverLine(node, proxy) : `${serverLine(node, proxy)} ${remoteChecks}`)),
    ...backups.map((node) => `${serverLine(node, proxy)} ${remoteChecks} backup`),
  ];
}

/**
 * HAProxy gives the TLS handshake of a check only the check's interval, which must be short to notice a drain. So a
 * check on the registry's port goes through a relay in the same process, which has timeouts of its own.
 */
function needsRelay({ checkPort, nodes }: Haproxy): boolean {
  return checkPort === undefined && nodes.some(({ url }) => isTls(url));
}

/** An abstract socket of Linux, which needs neither a port nor a path in HAProxy's chroot. */
function relayAddress({ listen }: Haproxy): string {
  return `abns@meridian-checks-${listen}`;
}

function relayLines(proxy: Haproxy): readonly string[] {
  const { timeoutSeconds } = checksOf(proxy);
  return [
    "",
    "# Passes the health checks on, and waits for the TLS handshake of a busy node. If a node fails, it sends nothing.",
    "listen meridian.checks",
    `  bind ${relayAddress(proxy)}`,
    "  no log",
    "  retries 0",
    `  timeout connect ${timeoutSeconds}s`,
    `  timeout server ${timeoutSeconds}s`,
    ...[502, 503, 504].map((status) => `  errorfile ${status} /dev/null`),
    `  use-server %[req.hdr(${RELAY_HEADER})] if TRUE`,
    ...proxy.nodes.map((node) => `${serverLine(node, proxy)} weight 0`),
  ];
}

/** Uses `tcp-check`, because `http-check` cannot open a connection without a request. */
function checkLines(path: string, proxy: Haproxy): readonly string[] {
  const { shared, list } = proxy;
  const head = [`GET ${path} HTTP/1.1`, `Host: ${shared.host}`, `${BACKEND_LIST_HEADER}: ${list}`, "Connection: close"];
  const send = (lines: readonly string[]): string => `  tcp-check send-lf "${[...lines, "", ""].join("\\r\\n")}"`;
  const direct = [`  timeout check ${checksOf(proxy).timeoutSeconds}s`, "  tcp-check connect default", send(head)];
  const relayed = [
    "  # The relay limits the wait for the node. The wait for the relay, at HAProxy's maxconn, must not fail the check.",
    `  timeout check ${IDLE_TIMEOUT}`,
    "  # A dead node already fails this TCP connection.",
    "  tcp-check connect",
    `  tcp-check connect addr ${relayAddress(proxy)}`,
    send([...head, `${RELAY_HEADER}: %[srv_name]`]),
  ];
  // HAProxy logs the comment when the node is marked down.
  const hint = "the node hangs, or its certificate is not valid for this name and CA";
  const answer = `  tcp-check expect comment "${hint}" string HTTP/`;
  return ["  option tcp-check", ...(needsRelay(proxy) ? relayed : direct), answer];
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
