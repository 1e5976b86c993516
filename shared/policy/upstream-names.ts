/** Maps the names that clients use for an upstream's repository to its canonical name in the cluster. */
import { isDockerHub } from "../oci/docker-hub.ts";
import type { UpstreamRule } from "./sections/upstreams.ts";

type Upstream = Pick<UpstreamRule, "prefix" | "url">;

const PUBLIC_REGISTRY =
  /^(?:(?:\w+\.)?gcr\.io|ghcr\.io|quay\.io|registry\.k8s\.io|public\.ecr\.aws|mcr\.microsoft\.com|nvcr\.io)$/;

/** Whether `rawHost` is a well-known public registry, and so cannot be an alias of a Meridian cluster. */
export function isPublicRegistry(rawHost: string): boolean {
  const host = rawHost.toLowerCase().replace(/:443$/, "");
  return isDockerHub(host) || PUBLIC_REGISTRY.test(host);
}

/** Also checks the prefix, because `url` may be another mirror of Docker Hub. */
export function servesDockerHub(upstream: Upstream): boolean {
  return isDockerHub(upstream.prefix) || isDockerHub(hostOf(upstream));
}

/**
 * Finds the upstream for the host in an image's original name. A prefix cannot hold a port, so the host of `url` counts
 * too, after all prefixes.
 */
export function upstreamForHost<Rule extends Upstream>(rules: readonly Rule[], rawHost: string): Rule | undefined {
  const host = rawHost.toLowerCase().replace(/:443$/, "");
  if (isDockerHub(host)) return rules.find(({ prefix }) => isDockerHub(prefix)) ?? rules.find(servesDockerHub);
  return rules.find(({ prefix }) => prefix === host) ?? rules.find((rule) => hostOf(rule) === host);
}

/** Returns the host in the original names of the upstream's images. It may include the path of a project. */
export function originalHostOf(upstream: Upstream): string {
  if (servesDockerHub(upstream)) return "docker.io";
  const { prefix, url } = upstream;
  return isHostName(prefix) && new URL(url).hostname !== prefix ? prefix : hostOf(upstream);
}

/** With `selected`, `name` is the name at that upstream. The result is not checked to be a valid name. */
export function canonicalName(rules: readonly Upstream[], name: string, selected?: Upstream): string {
  if (selected?.prefix === "") return canonicalName(rules, name);
  const upstream = selected ?? rules.find((rule) => isBelow(rule, name));
  if (upstream === undefined) return name;
  const { prefix } = upstream;
  // With `override_path`, containerd sends the prefix as well as `?ns=`. But quay.io has repositories below `quay/`.
  const hasPrefix = selected === undefined || (isHostName(prefix) && isBelow(upstream, name));
  const remote = hasPrefix ? name.slice(prefix.length + 1) : name;
  return !remote.includes("/") && servesDockerHub(upstream) ? `${prefix}/library/${remote}` : `${prefix}/${remote}`;
}

function isBelow({ prefix }: Upstream, name: string): boolean {
  return name.startsWith(prefix) && name[prefix.length] === "/";
}

function isHostName(prefix: string): boolean {
  return prefix.includes(".") && !prefix.includes("/");
}

/** Includes the project path, if any, so that a project's upstream never matches the bare host. */
function hostOf({ url }: Upstream): string {
  return url.slice(url.indexOf("//") + 2);
}
