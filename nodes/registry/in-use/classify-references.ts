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

/** What a reference would name if its host were this cluster's. `text` is the reference as it was reported. */
export type Namesake = OwnReference & { readonly text: string };

export type ClassifiedReferences = {
  readonly own: readonly OwnReference[];
  /** One for each reference with another host, or none: that may be an alias, an edge, or a mirror setting. Also mentions. */
  readonly namesakes: readonly Namesake[];
  /** The host of each reference to another registry. */
  readonly foreign: ReadonlyMap<string, string>;
  /** Text that is no image name. It is only counted: one pod with a typo must not block the report. */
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
  const namesakes: Namesake[] = [];
  const foreign = new Map<string, string>();
  const unrecognized = new Set<string>();
  for (const { reference, digest: running, isMention = false } of images) {
    if (running !== undefined && !isDigest(running)) {
      throw invalidReport(`${JSON.stringify(running)} is not a digest: sha256: and 64 digits of 0-9a-f`);
    }
    const name = readImageName(reference);
    if (name === undefined) {
      if (!isMention) unrecognized.add(reference);
      continue;
    }
    const host = normalizeHost(name.registry ?? DEFAULT_HOST);
    const asOurs = canonicalName(upstreams, name.repo);
    const repo = hosts.has(host) ? asOurs : cachedName(upstreams, host, name);
    if (isMention) {
      for (const candidate of new Set([repo ?? asOurs, asOurs]).values().filter(isRepositoryName)) {
        for (const one of referencesTo(candidate, name, running)) namesakes.push({ ...one, text: reference });
      }
      continue;
    }
    if (repo !== undefined && isRepositoryName(repo)) own.push(...referencesTo(repo, name, running));
    else foreign.set(reference, host);
    if (repo === asOurs || !isRepositoryName(asOurs)) continue;
    for (const one of referencesTo(asOurs, name, running)) namesakes.push({ ...one, text: reference });
  }
  if (own.length + foreign.size === 0) throw invalidReport("the report names no image");
  return { own, namesakes, foreign, unrecognized };
}

function referencesTo(repo: RepositoryName, name: ImageName, running: Digest | undefined): readonly OwnReference[] {
  const isTagOptional = name.digest !== undefined;
  const tag = isTagOptional ? name.tag : (name.tag ?? DEFAULT_TAG);
  return [...new Set([name.digest, running])]
    .filter((digest) => digest !== undefined || !isTagOptional)
    .map((digest) => ({
      repo,
      ...(tag !== undefined && { tag }),
      ...(digest !== undefined && { digest }),
      isTagOptional,
    }));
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
