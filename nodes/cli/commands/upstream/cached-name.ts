import type { UpstreamJson } from "../../../../shared/api/upstreams.ts";
import { type ImageName, ImageNameError, parseImageName } from "../../../../shared/oci/image-name.ts";
import { isRepositoryName } from "../../../../shared/oci/reference.ts";
import { upstreamName } from "../../../../shared/policy/sections/upstreams.ts";
import { canonicalName, upstreamForHost } from "../../../../shared/policy/upstream-names.ts";
import { type CliError, usageError } from "../../terminal/cli-error.ts";

/**
 * Returns the name under which the server at `host` caches an image. `text` is that name, with or without the host, or
 * the image's original name.
 * @throws {CliError} usage
 */
export function cachedName(text: string, upstreams: readonly UpstreamJson[], host: string): ImageName {
  const parsed = parse(text);
  const { registry, repo } = parsed;
  const path = registry === undefined || registry === host ? repo : `${registry}/${repo}`;
  const hasPrefix = upstreams.some(({ prefix }) => path.startsWith(`${prefix}/`) || (prefix === "" && path === repo));
  const upstream =
    registry === undefined
      ? (upstreamForHost(upstreams, "docker.io") ?? upstreams.find((one) => one.default))
      : upstreamForHost(upstreams, registry);
  const name = hasPrefix ? canonicalName(upstreams, path) : upstream && canonicalName(upstreams, repo, upstream);
  if (name !== undefined && isRepositoryName(name)) return { ...parsed, registry: undefined, repo: name };
  const prefixes = upstreams.length === 0 ? "none" : upstreams.map(upstreamName).join(", ");
  throw nameError(`no upstream of ${host} has this name; its upstreams: ${prefixes}`);
}

function parse(text: string): ImageName {
  try {
    return parseImageName(text);
  } catch (cause) {
    throw cause instanceof ImageNameError ? nameError(cause.message) : cause;
  }
}

function nameError(what: string): CliError {
  const hint = "write an upstream's image, such as alpine:3 or ghcr.io/team/app:v1, and name the node with --server";
  return usageError(what, hint);
}
