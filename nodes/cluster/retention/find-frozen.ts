import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { firstMatch } from "../../../shared/policy/rule.ts";
import type { Expired } from "../../protocol/retention.ts";
import type { Absence } from "../absence/contacts.ts";
import type { Freeze } from "../absence/freeze.ts";

type Deps = { readonly freeze: Pick<Freeze, "frozenAmong">; readonly absence: Absence | undefined };

/**
 * Returns what has expired, but stays while members are absent: the images that they may use, with their later
 * signatures, and every immutable tag (see `delete-expired.ts`).
 */
export async function findFrozen(
  { freeze, absence }: Deps,
  { immutable }: Policy,
  { repo, expired }: { readonly repo: RepositoryName; readonly expired: readonly Expired[] },
  signal: AbortSignal,
): Promise<ReadonlySet<Expired>> {
  if (absence === undefined) return new Set();
  const keepersOf = (one: Expired): Digest[] => [one.digest, ...(one.kind === "manifest" ? one.parents : [])];
  const frozen = new Set(await freeze.frozenAmong(absence, expired.flatMap(keepersOf), signal));
  for (const one of expired) {
    if (one.kind === "tag" && firstMatch(immutable, repo, one.tag) !== undefined) frozen.add(one.digest);
  }
  return new Set(expired.filter((one) => keepersOf(one).some((digest) => frozen.has(digest))));
}
