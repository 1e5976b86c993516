import type { BulkDeletedJson } from "../../../shared/api/tags.ts";
import type { Bound } from "../../../shared/bind.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { catchUpBriefly, type SyncBarrierDeps } from "../../cluster/replication/sync-barrier.ts";
import { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { deleteManifest } from "./delete-manifest.ts";
import type { Precondition } from "./precondition.ts";

type Deps = SyncBarrierDeps & {
  readonly deleteManifest: Bound<typeof deleteManifest>;
  readonly reader: MetadataReader;
};

/** What the user saw: one tag with its digest, which it lacks if a delete has won its conflict, or an image with all its tags. */
type Seen =
  | { readonly tag: Tag; readonly digest: Digest | undefined }
  | { readonly tags: ReadonlySet<Tag>; readonly digest: Digest };
type DeleteRequest = Seen & { readonly repo: RepositoryName; readonly actor: string; readonly force?: boolean };
type BatchDeleteRequest = Pick<DeleteRequest, "repo" | "actor"> & {
  /** An entry without `tag` is an untagged image. */
  readonly images: readonly { readonly tag: Tag | undefined; readonly digest: Digest }[];
};

/** Deletes a tag or image only if it is unchanged, in all reachable regions, since the user confirmed the delete. */
export class ConditionalDelete {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** @throws {RegistryError} as `deleteManifest` does. */
  async run(request: DeleteRequest, signal: AbortSignal): Promise<void> {
    // Catch up first: as the later write, the delete would win over a tag move that is still replicating.
    await catchUpBriefly(this.#deps, signal);
    await this.#delete(request);
  }

  /**
   * Deletes each entry separately, so one refusal does not affect the others.
   * @throws {RegistryError} `UNSUPPORTED` at a node that refuses all deletes.
   */
  async deleteMany({ repo, images, actor }: BatchDeleteRequest, signal: AbortSignal): Promise<BulkDeletedJson> {
    await catchUpBriefly(this.#deps, signal);
    const result: BulkDeletedJson = { deleted: [], refused: [] };
    for (const { tag, digest } of images) {
      signal.throwIfAborted();
      try {
        if (tag === undefined) await this.#expectNoIndex(repo, digest);
        await this.#delete({ repo, digest, actor, ...(tag === undefined ? { tags: new Set<Tag>() } : { tag }) });
        result.deleted.push(tag ?? digest);
      } catch (cause) {
        if (!(cause instanceof RegistryError) || cause.code === "UNSUPPORTED") throw cause;
        result.refused.push({ reference: tag ?? digest, reason: reasonOf(cause, tag) });
      }
    }
    return result;
  }

  /** Refuses to delete a child of an index: the user may have seen it as untagged while the index was being pushed. */
  async #expectNoIndex(repo: RepositoryName, digest: Digest): Promise<void> {
    for await (const index of new RepositoryGraph(this.#deps.reader.view, repo).ancestorsOf(digest)) {
      throw new RegistryError("DENIED", undefined, { message: `it is a part of the index ${index}` });
    }
  }

  async #delete({ repo, actor, force = false, ...seen }: DeleteRequest): Promise<void> {
    const common = { repo, actor, sparesInUse: !force };
    const precondition: Precondition =
      seen.digest === undefined ? { oneOf: undefined, noneOf: "any" } : { oneOf: [seen.digest], noneOf: undefined };
    await this.#deps.deleteManifest(
      "tag" in seen
        ? { ...common, reference: { kind: "tag", tag: seen.tag }, precondition }
        : { ...common, reference: { kind: "digest", digest: seen.digest }, expectedTags: seen.tags },
    );
  }
}

function reasonOf({ code, status, message }: RegistryError, tag: Tag | undefined): string {
  if (code === "MANIFEST_UNKNOWN") return "it is no longer there";
  if (status !== 412) return message;
  return tag === undefined ? "it has a tag now" : "it has moved to another image meanwhile";
}
