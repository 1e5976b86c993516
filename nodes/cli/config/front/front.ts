/** What the configuration of a proxy or a DNS server before the nodes is made from. */
import { isIP } from "node:net";
import { formatHostPort, hostnameOf } from "../../../../shared/host-port.ts";
import { usageError } from "../../terminal/cli-error.ts";
import type { NodeAddress } from "../nearest-nodes.ts";

export const CHECK_PATH = "/healthz/region";
/** Tells a node that only sends its clients away from one that is gone. */
export const LIVE_PATH = "/livez";

/** Outlasts `meridian wait` and a write concern, during which a node sends nothing. */
export const SILENCE_MAX = "1h";

export type FrontFile = {
  readonly path: string;
  readonly lines: readonly string[];
  /** Seconds from a node's failure until no client is sent there. */
  readonly movesWithinSeconds: number | undefined;
};

export type Proxy = {
  /** What clients type. */
  readonly shared: URL;
  /** The proxy's own region first, the others by distance. */
  readonly nodes: readonly NodeAddress[];
  /** host:port, or a port on all addresses. */
  readonly listen: string;
  /** Path of the certificate and key for `shared`. */
  readonly certPath: string;
  /** Path of the authority of the nodes' certificates. */
  readonly caPath: string;
  /** Tells the nodes which of them the file lists; see `front-list.ts`. */
  readonly list: string;
};

export function isTls({ protocol }: URL): boolean {
  return protocol === "https:";
}

export function portOf(url: URL): number {
  if (url.port !== "") return Number(url.port);
  return isTls(url) ? 443 : 80;
}

export function hostPortOf(url: URL): string {
  return formatHostPort({ host: hostnameOf(url), port: portOf(url) });
}

/** Keeps the order of the nodes. */
export function byRegion<Node extends NodeAddress>(nodes: readonly Node[]): readonly (readonly [string, Node[]])[] {
  return [...Map.groupBy(nodes, ({ region }) => region)];
}

/** @throws {CliError} for an address, which neither DNS nor the proxies' check of a certificate can use. */
export function expectHostName(shared: URL): string {
  if (isIP(hostnameOf(shared)) === 0) return shared.hostname;
  throw usageError(`the shared name ${shared.host} is an address`, "give advertise.shared, or --shared, a host name");
}
