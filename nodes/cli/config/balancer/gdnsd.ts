/** gdnsd resolves the shared name to the nearest healthy region. Source: gdnsd.config(5), gdnsd-plugin-geoip(8). */
import { isIPv6 } from "node:net";
import { BACKEND_LIST_PARAMETER } from "../../../../shared/cluster/backend-list.ts";
import { type BalancerFile, byRegion, CHECK_PATH, LIVE_PATH } from "./balancer.ts";
import type { ResolvedNode } from "./node-names.ts";

/** The lowest TTL that gdnsd allows by default. */
const TTL_SECONDS = 5;
/** With so short a timeout, checks at the registry's port could take a node in a rollout for a dead one. */
const CHECK = { intervalSeconds: 2, timeoutSeconds: 1, failures: 2 };
const FAILOVER_SECONDS = CHECK.intervalSeconds * CHECK.failures + CHECK.timeoutSeconds + TTL_SECONDS;

export type Dns = {
  /** The host name that clients type. */
  readonly name: string;
  readonly nodes: readonly ResolvedNode[];
  /** For each client subnet, the regions from nearest to farthest. The longest matching prefix wins. */
  readonly subnets: ReadonlyMap<string, readonly string[]>;
  /** A port at which every node answers plain HTTP, because gdnsd's checks have no TLS. */
  readonly checkPort: number;
  /** host:port, if not port 53 on all addresses. */
  readonly listen: string | undefined;
  /** The encoded backend list that is sent to the nodes; see `backend-list.ts`. */
  readonly list: string;
};

/** Each region is listed twice: with the health check, and as a last resort with only the liveness check. */
export function gdnsd({ name, nodes, subnets, checkPort, listen, list }: Dns): BalancerFile {
  const regions = byRegion(nodes);
  const order = (names: readonly string[]): string => `[${[...names, ...names.map(lastResortName)].join(", ")}]`;
  const check = (service: string, path: string): readonly string[] => [
    `  ${service} => {`,
    `    plugin => http_status, url_path => ${path}, port => ${checkPort}, vhost => ${name}`,
    `    interval => ${CHECK.intervalSeconds}, timeout => ${CHECK.timeoutSeconds}`,
    `    down_thresh => ${CHECK.failures}, up_thresh => 2, ok_thresh => 2`,
    "  }",
  ];
  const lines = [
    `options => { listen => ${listen ?? "any"} }`,
    "",
    "service_types => {",
    ...check("green", `"${CHECK_PATH}?${BACKEND_LIST_PARAMETER}=${list}"`),
    ...check("live", LIVE_PATH),
    "}",
    "",
    "plugins => { geoip => {",
    "  maps => { regions => {",
    `    datacenters => ${order(regions.map(([region]) => region))}`,
    "    nets => {",
    ...[...subnets].map(([subnet, nearest]) => `      ${subnet} => ${order(nearest)}`),
    "    }",
    "  } }",
    "  resources => { meridian => {",
    "    map => regions",
    "    dcmap => {",
    ...regions.map(([region, group]) => `      ${region} => ${datacenter(group, "green")}`),
    ...regions.map(([region, group]) => `      ${lastResortName(region)} => ${datacenter(group, "live")}`),
    "    }",
    "  } }",
    "} }",
  ];
  return { path: "/etc/gdnsd/config", lines, movesWithinSeconds: FAILOVER_SECONDS };
}

/** Cannot collide with a region's name, which has no dot. */
function lastResortName(region: string): string {
  return `${region}.red`;
}

/** `up_thresh` is low because by default gdnsd marks a region down, and returns all its addresses, if half fail. */
function datacenter(nodes: readonly ResolvedNode[], service: string): string {
  const addresses = [...new Set(nodes.flatMap((node) => node.addresses))];
  const families = Map.groupBy(addresses, (address) => (isIPv6(address) ? "addrs_v6" : "addrs_v4"));
  const lists = [...families].map(([key, group]) => `${key} => [${group.join(", ")}]`);
  return `{ plugin => multifo, service_types => ${service}, up_thresh => 0.001, ${lists.join(", ")} }`;
}

/** The zone holds only the shared name; its parent delegates it to `nameServers`. */
export function gdnsdZone(name: string, nameServers: readonly string[]): BalancerFile {
  const lines = [
    "$TTL 3600",
    `@ ${TTL_SECONDS} SOA ${nameServers[0]}. hostmaster.${name}. 1 7200 1800 259200 ${TTL_SECONDS}`,
    ...nameServers.map((server) => `@ NS ${server}.`),
    `@ ${TTL_SECONDS}/${TTL_SECONDS} DYNA geoip!meridian`,
  ];
  return { path: `/etc/gdnsd/zones/${name}`, lines, movesWithinSeconds: FAILOVER_SECONDS };
}
