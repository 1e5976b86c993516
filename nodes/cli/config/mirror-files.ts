/** Generates registry mirror configuration for container runtimes. All of them try mirrors in the listed order. */

import { stringify } from "yaml";
import { CLIENT_REGION_HEADER } from "../../../shared/cluster/client-region.ts";

/** `host` is the registry host in the original names of the upstream's images, such as docker.io. */
export type MirroredUpstream = { readonly host: string; readonly prefix: string; readonly url: string };

export type Mirrors = {
  /** The host in image names. */
  readonly registry: string;
  /** Nearest first. */
  readonly endpoints: readonly URL[];
  /** The region that the file states, if its format has headers. */
  readonly clientRegion?: string | undefined;
  /** URL origins of the read-only endpoints. */
  readonly readOnly?: readonly string[];
  /** At an edge: the hub's URL, a fallback for the hub's own images but not for the edge's upstreams. */
  readonly hub?: URL | undefined;
  /** At an edge: the prefix under which the hub caches `registry`. */
  readonly hubPrefix?: string | undefined;
  /** Path of the certificate authority on the client's machine. */
  readonly caPath: string | undefined;
  readonly upstreams?: readonly MirroredUpstream[];
};

type MirrorFile = { readonly path: string; readonly lines: readonly string[] };

/**
 * Long enough for a retransmit; containerd's default of 30 s stalls each pull at a hung node. `server` keeps the
 * default, because the timeout includes the DNS lookup, and a slow resolver must not fail every host.
 * containerd reads this key from 2.0.7 on, and k3s's format has none.
 */
const DIAL_TIMEOUT = "3s";

export const MIRROR_FILES = { containerd, podman, k3s, docker } as const;
export type Runtime = keyof typeof MIRROR_FILES;

/** Source: containerd, docs/hosts.md. `server` is tried last; without it that would be `registry` over HTTPS. */
function containerd(mirrors: Mirrors): MirrorFile {
  const { registry, caPath, clientRegion, readOnly = [], upstreams = [] } = mirrors;
  const endpoints = endpointsFor(registry, mirrors);
  // A host inherits nothing from the top of the file, which configures only `server`.
  const common = [
    ...(caPath === undefined ? [] : [`ca = ${quote(caPath)}`]),
    ...(clientRegion === undefined ? [] : [`header = { ${CLIENT_REGION_HEADER} = ${quote(clientRegion)} }`]),
  ];
  const upstream = upstreams.find(({ host }) => host === registry);
  const hosts = endpoints.flatMap(({ origin }) => [
    "",
    `[host.${quote(origin)}]`,
    upstream === undefined && !readOnly.includes(origin)
      ? 'capabilities = ["pull", "resolve", "push"]'
      : 'capabilities = ["pull", "resolve"]',
    `dial_timeout = ${quote(DIAL_TIMEOUT)}`,
    ...common,
  ]);
  // An upstream is not listed even for pushes. containerd 1, 2.1 and 2.2, and others before 2.0.15, 2.3.8 and 2.4.3, fetch
  // from every host whatever its capabilities (core/remotes/docker/fetcher.go), and would so bypass `allow` and the gates.
  // The top of the file is limited too, or a push that is meant for the upstream would go to `server`.
  const pullOnly = upstream === undefined ? [] : ['capabilities = ["pull", "resolve"]'];
  const writable = endpoints.filter(({ origin }) => !readOnly.includes(origin));
  const server = (upstream === undefined ? [...writable, ...endpoints] : endpoints)
    .slice(0, 1)
    .map(({ origin }) => `server = ${quote(origin)}`);
  return {
    path: `/etc/containerd/certs.d/${registry}/hosts.toml`,
    lines: [...server, ...pullOnly, ...common, ...hosts],
  };
}

/** Source: containers-registries.conf(5). The primary location is tried last. */
function podman(mirrors: Mirrors): MirrorFile {
  const { registry, endpoints, caPath, hubPrefix, upstreams = [] } = mirrors;
  const ca =
    caPath === undefined
      ? []
      : [`# Copy ${quote(caPath)} to /etc/containers/certs.d/HOST/ca.crt for the host and port of each location.`];
  const own = upstreams.some(({ host }) => host === registry)
    ? []
    : [podmanRegistry(registry, hubPrefix === undefined ? "" : `/${hubPrefix}`, endpointsFor(registry, mirrors))];
  const tables = [...own, ...upstreams.map(({ host, prefix }) => podmanRegistry(host, `/${prefix}`, endpoints))];
  const lines = tables.flatMap((table) => table.concat("")).slice(0, -1);
  return { path: "/etc/containers/registries.conf.d/meridian.conf", lines: [...ca, ...lines] };
}

/** podman does not send containerd's `ns` query parameter, so the upstream's prefix goes into the location's path. */
function podmanRegistry(registry: string, path: string, endpoints: readonly URL[]): readonly string[] {
  const location = ({ host, protocol }: URL): readonly string[] => [
    `location = ${quote(host + path)}`,
    ...(protocol === "http:" ? ["insecure = true"] : []),
  ];
  const mirrors = endpoints.flatMap((endpoint) => ["", "[[registry.mirror]]", ...location(endpoint)]);
  return ["[[registry]]", `prefix = ${quote(registry)}`, ...endpoints.slice(0, 1).flatMap(location), ...mirrors];
}

/** The format has no headers. Source: https://docs.k3s.io/installation/private-registry */
function k3s(all: Mirrors): MirrorFile {
  const { registry, caPath, upstreams = [] } = all;
  const hosts = [registry, ...upstreams.map(({ host }) => host)];
  const mirrors = Object.fromEntries(
    hosts.map((host) => [host, { endpoint: endpointsFor(host, all).map(({ origin }) => origin) }]),
  );
  const configs =
    caPath === undefined
      ? undefined
      : Object.fromEntries(endpointsFor(registry, all).map(({ host }) => [host, { tls: { ca_file: caPath } }]));
  return { path: "/etc/rancher/k3s/registries.yaml", lines: [stringify({ mirrors, configs }).trimEnd()] };
}

/** Docker mirrors only Docker Hub, and does not name it in requests, so `endpoints` must be mirror listeners. */
function docker({ endpoints }: Mirrors): MirrorFile {
  const settings = { "registry-mirrors": endpoints.map(({ origin }) => origin) };
  return { path: "/etc/docker/daemon.json", lines: [JSON.stringify(settings, undefined, 2)] };
}

export function endpointsFor(host: string, { endpoints, hub, upstreams = [] }: Mirrors): readonly URL[] {
  return hub === undefined || upstreams.some((upstream) => upstream.host === host) ? endpoints : [...endpoints, hub];
}

/** A JSON string is also a TOML string. */
function quote(text: string): string {
  return JSON.stringify(text);
}
