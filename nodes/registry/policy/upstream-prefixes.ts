import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Policy } from "../../../shared/policy/policy.ts";

export function upstreamPrefixOf({ upstreamPrefixes }: Policy, repo: RepositoryName): string | undefined {
  return upstreamPrefixes.find((one) => one === "" || repo.startsWith(`${one}/`));
}

/** @throws {RegistryError} `DENIED` if the repository's name marks it as a pull-through cache of an upstream. */
export function expectPushable(policy: Policy, repo: RepositoryName): void {
  const prefix = upstreamPrefixOf(policy, repo);
  if (prefix === undefined) return;
  const message = `${repo} is a cache of the upstream ${prefix} and cannot be written to`;
  const hint = `push to a name outside ${prefix}/; a deleted image comes back with its next pull or, if the upstream lacks it, with meridian undelete NAME@DIGEST`;
  throw new RegistryError("DENIED", { repository: repo, upstream: prefix, hint }, { message });
}
