import type { DeletePlanJson } from "../../../shared/api/tags.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { ProbeMiss } from "../../cluster/replication/probe-miss.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { CheckWrites } from "../policy/check-writes.ts";
import { upstreamPrefixOf } from "../policy/upstream-prefixes.ts";
import { isDeletable } from "./delete-manifest.ts";
import { expectNotInUse, type Lists, listsNaming } from "./in-use-guard.ts";

type Deps = {
  readonly reader: MetadataReader;
  readonly inUse: Lists;
  readonly policy: Pick<PolicyView, "current">;
  readonly probeMiss: Pick<ProbeMiss, "manifest">;
  readonly checkWrites: Pick<CheckWrites, "anyDelete" | "tagDelete" | "imageDelete">;
};
type Request = { readonly repo: RepositoryName; readonly reference: Reference; readonly force: boolean };

/** Makes the checks of a delete, and changes nothing. @throws {RegistryError} as `deleteManifest` does. */
export async function planDelete(deps: Deps, request: Request): Promise<DeletePlanJson> {
  const { reader, inUse, policy, probeMiss, checkWrites } = deps;
  const { repo, reference, force } = request;
  checkWrites.anyDelete();
  if (!(await isDeletable(reader, request))) await probeMiss.manifest(repo, reference);
  if (!(await isDeletable(reader, request))) throw new RegistryError("MANIFEST_UNKNOWN");
  await (reference.kind === "tag"
    ? checkWrites.tagDelete({ repo, tag: reference.tag })
    : checkWrites.imageDelete(repo, reference.digest));
  if (!force) await expectNotInUse(inUse, reader, request);
  const isCache = upstreamPrefixOf(policy.current(), repo) !== undefined;
  return { inUse: await listsNaming(inUse, reader, request), isCache };
}
