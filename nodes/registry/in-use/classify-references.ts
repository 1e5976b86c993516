/** Maps the image names of a platform to this registry's repositories. */
import type { InUseReportJson } from "../../../shared/api/in-use.ts";
import type { ListedImage } from "../../../shared/crdt/in-use.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { ImageName } from "../../../shared/oci/image-name.ts";
import { readImageName } from "../../../shared/oci/image-spelling.ts";
import { isRepositoryName, parseTag, type RepositoryName } from "../../../shared/oci/reference.ts";
import { type UpstreamRule, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import { canonicalName, upstreamForHost } from "../../../shared/policy/upstream-names.ts";

/** The host that runtimes assume for a name without one. */
const DEFAULT_HOST = "docker.io";
const DEFAULT_TAG = parseTag("latest");

/** `isTagOptional`: the reference has a digest, so a runtime ignores its tag. */
export type OwnReference = ListedImage & { readonly isTagOptional: boolean };

export type ClassifiedReferences = {
  readonly own: readonly OwnReference[];
  /** What the foreign references would name if their hosts were this cluster's. */
  readonly namesakes: readonly OwnReference[];
  /** What the references without a host would name if that host were left out by mistake. */
  readonly hostless: readonly OwnReference[];
  /** Includes text that is no image name: one pod with a typo must not block the report. */
  readonly foreign: ReadonlySet<string>;
  readonly foreignHosts: ReadonlySet<string>;
  readonly unrecognized: ReadonlySet<string>;
};

/**
 * `ownHosts` are the names of this cluster, each `HOST` or `HOST:PORT`.
 * @throws {RegistryError} 400 for a malformed digest, or if there is no image name at all.
 */
export function classifyReferences(
  images: InUseReportJson["images"],
  ownHosts: readonly string[],
  upstreams: readonly UpstreamRule[],
): ClassifiedReferences {
  const hosts = new Set(ownHosts.map(normalizeHost));
  const own: OwnReference[] = [];
  const namesakes: OwnReference[] = [];
  const hostless: OwnReference[] = [];
  const [foreign, foreignHosts, unrecognized] = [new Set<string>(), new Set<string>(), new Set<string>()];
  for (const { reference, digest: running } of images) {
    if (running !== undefined && !isDigest(running)) {
      throw invalidReport(`${JSON.stringify(running)} is not a digest: sha256: and 64 digits of 0-9a-f`);
    }
    const name = readImageName(reference);
    if (name === undefined) unrecognized.add(reference);
    else if (name.registry === undefined) hostless.push(...referencesTo(name.repo, name, running));
    const host = normalizeHost(name?.registry ?? DEFAULT_HOST);
    const repo = name && (hosts.has(host) ? canonicalName(upstreams, name.repo) : cachedName(upstreams, host, name));
    if (name !== undefined && repo !== undefined && isRepositoryName(repo)) {
      own.push(...referencesTo(repo, name, running));
      continue;
    }
    foreign.add(reference);
    if (name === undefined) continue;
    foreignHosts.add(host);
    if (isRepositoryName(name.repo)) namesakes.push(...referencesTo(name.repo, name, running));
  }
  if (own.length + foreignHosts.size === 0) throw invalidReport("the report names no image");
  return { own, namesakes, hostless, foreign, foreignHosts, unrecognized };
}

function referencesTo(repo: RepositoryName, name: ImageName, running: Digest | undefined): readonly OwnReference[] {
  const isTagOptional = name.digest !== undefined;
  const tag = isTagOptional ? name.tag : (name.tag ?? DEFAULT_TAG);
  return [...new Set([name.digest, running])]
    .filter((digest) => digest !== undefined || !isTagOptional)
    .map((digest) => ({ repo, ...(tag && { tag }), ...(digest && { digest }), isTagOptional }));
}

export function invalidReport(
  problem: string,
  status = 400,
  hint = "correct the report, and send it again",
): RegistryError {
  return new RegistryError("UNSUPPORTED", { hint }, { status, message: `${problem}; the list is unchanged` });
}

/** Returns the repository in which the image of another registry is cached, if an upstream mirrors and allows it. */
function cachedName(upstreams: readonly UpstreamRule[], host: string, { repo }: ImageName): string | undefined {
  const upstream = upstreamForHost(upstreams, host);
  const cached = upstream && canonicalName(upstreams, repo, upstream);
  if (cached === undefined || !isRepositoryName(cached)) return undefined;
  const from = upstreamOf(upstreams, cached);
  return from === undefined || from.rule.allow.matches(from.remote) ? cached : undefined;
}

function normalizeHost(host: string): string {
  return host.toLowerCase().replace(/:(?:443|80)$/, "");
}
