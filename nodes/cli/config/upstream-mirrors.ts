/** Derives a container runtime's mirror settings from the policy's upstreams. */
import { InvalidArgumentError } from "commander";
import type { UpstreamJson } from "../../../shared/api/upstreams.ts";
import { parseHostPort } from "../../../shared/host-port.ts";
import { originalHostOf, servesDockerHub, upstreamForHost } from "../../../shared/policy/upstream-names.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import type { MirroredUpstream } from "./mirror-files.ts";

/** A mirror's URL, or a port number that applies to every node. */
export type MirrorAddress = URL | number;

export function parseMirrors(list: string): readonly MirrorAddress[] {
  return list.split(",").map((text) => {
    const port = parseHostPort(`host:${text}`)?.port ?? 0;
    if (port > 0) return port;
    const url = URL.parse(text);
    if (url !== null && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`) return url;
    throw new InvalidArgumentError("Write a port, or a URL without a path, such as https://hub.example.com.");
  });
}

/** If several upstreams serve one host, keeps the one that the nodes would choose. */
export function mirroredUpstreams(rules: readonly UpstreamJson[]): readonly MirroredUpstream[] {
  return rules.flatMap((rule) => {
    const host = originalHostOf(rule);
    const isChosen = !host.includes("/") && upstreamForHost(rules, host) === rule;
    return isChosen ? [{ host, prefix: rule.prefix, url: rule.url }] : [];
  });
}

/** @throws {CliError} if a mirror would resolve Docker Hub names to images that are not from Docker Hub. */
export function dockerMirrors(
  rules: readonly UpstreamJson[],
  nodes: readonly URL[],
  addresses: readonly MirrorAddress[],
): readonly URL[] {
  if (!rules.some((rule) => rule.default && servesDockerHub(rule))) {
    throw new CliError({
      exitCode: EXIT.notFound,
      what: "Docker Hub is not the policy's default upstream",
      where: undefined,
      hint: 'add to its upstreams: { prefix: docker.io, url: "https://registry-1.docker.io", default: true }',
    });
  }
  const origins = addresses.flatMap((address) =>
    address instanceof URL
      ? [address.origin]
      : nodes.map(({ protocol, hostname }) => `${protocol}//${hostname}:${address}`),
  );
  const mirrors = [...new Set(origins)].map((origin) => new URL(origin));
  const own = mirrors.find((mirror) => nodes.some(({ origin }) => origin === mirror.origin));
  if (own === undefined) return mirrors;
  throw new CliError({
    exitCode: EXIT.usage,
    what: `${own.origin} is the registry itself, whose repositories Docker would take for Docker Hub's`,
    where: "--mirror",
    hint: "name the port of listen.mirror, or a host of mirrorHosts",
  });
}
