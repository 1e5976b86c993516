/**
 * Groups the tombstones of a repository into deleted images, each with the tags and attachments deleted with it.
 * Clients delete one manifest at a time, so only the order of the deletes tells what was deleted with an image, and
 * what was removed on purpose earlier (an old tag, a revoked signature). Undelete restores only the former.
 */
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import { RETENTION_ACTOR_PREFIX, type Version, winnerOf } from "../../../shared/crdt/register.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import { SCANNER_ACTOR } from "../../../shared/security/verdict.ts";
import type { TagRemoval } from "../../storage/images/deletions.ts";
import { RepositoryGraph, subjectOfTag } from "../../storage/images/repository-graph.ts";
import { type DeletedContent, NAMES_PER_REQUEST } from "./deleted-content.ts";

type Deletion = Pick<Version, "hlc" | "author">;
export type FormerTag = Omit<TagRemoval, "from"> & NonNullable<TagRemoval["from"]>;
export type DeletedImage = Deletion & {
  readonly digest: Digest;
  /** The manifest that this one signs or describes, if it is an attachment. */
  readonly subject: string | undefined;
};
type Attachment = { readonly digest: Digest; readonly hlc: Hlc; readonly tag?: FormerTag };

export const IMAGES_AT_ONCE = 16;

export class DeletedImages {
  readonly content: DeletedContent;
  readonly #manifests = new Map<Digest, DeletedImage & { readonly children: readonly Digest[] }>();
  /** Manifests that are not deleted, but whose last tag was removed. They are listed as deleted images too. */
  readonly #untagged = new Map<Digest, DeletedImage>();
  /** The removed tags of each manifest, the latest removal first. */
  readonly #tags = new Map<Digest, FormerTag[]>();
  readonly #lastRemovals = new Map<Tag, FormerTag>();
  readonly #attachments = new Map<string, Attachment[]>();

  private constructor(content: DeletedContent) {
    this.content = content;
  }

  /** Reads every register of the repository. With the scope "uncollected", it ignores the tags of collected images. */
  static async read(content: DeletedContent, scope: "all" | "uncollected" = "all"): Promise<DeletedImages> {
    const graph = new RepositoryGraph(content.reader.view, content.repo);
    const live = new Map<Digest, Hlc>();
    const uncollected = new Map<Digest, Deletion>();
    const page = new Map<Digest, Deletion>();
    const checkPage = async (): Promise<void> => {
      const found = new Set(await content.filterUncollected([...page.keys()]));
      for (const [digest, deletion] of page) if (found.has(digest)) uncollected.set(digest, deletion);
      page.clear();
    };
    for await (const { digest, register } of graph.links()) {
      content.signal.throwIfAborted();
      const winner = winnerOf(register);
      if (winner?.value.kind === "manifest") live.set(digest, winner.hlc);
      // The scanner replaces its own reports, and makes new ones for a restored image.
      else if (winner !== undefined && winner.author.actor !== SCANNER_ACTOR) page.set(digest, winner);
      if (page.size === NAMES_PER_REQUEST) await checkPage();
    }
    await checkPage();

    const deleted = new DeletedImages(content);
    await deleted.#readTags((digest) => scope === "all" || live.has(digest) || uncollected.has(digest));
    for (const [digest, pushed] of live) await deleted.#noteUntagged(digest, pushed);
    await deleted.#readManifests(graph, uncollected);
    return deleted;
  }

  /**
   * Returns the images deleted at or after `since`, the latest first, from the cursor `after` on. A child or attachment
   * of another such image is left out, unless it had a tag of its own.
   */
  roots(after: string | undefined, since?: Hlc): readonly DeletedImage[] {
    const isInRange = ({ hlc }: Deletion): boolean => since === undefined || hlc >= since;
    const manifests = [...this.#manifests.values()].filter(isInRange);
    const dependents = new Set<Digest>();
    for (const { digest, children, hlc } of manifests) {
      for (const child of children) dependents.add(child);
      for (const attachment of this.attachmentsOf(digest, hlc)) dependents.add(attachment.digest);
    }
    const hadOwnTag = (digest: Digest): boolean =>
      this.tagsOf(digest).some(({ tag }) => subjectOfTag(tag) === undefined);
    return [...manifests, ...this.#untagged.values().filter(isInRange)]
      .filter(({ digest }) => !dependents.has(digest) || hadOwnTag(digest))
      .filter((image) => after === undefined || after === "" || cursorOf(image) < after)
      .toSorted((left, right) => (cursorOf(left) < cursorOf(right) ? 1 : -1));
  }

  /** Returns the tags that were deleted with a manifest: in one transaction or, by retention, step by step. */
  tagsOf(digest: Digest): readonly FormerTag[] {
    const deletion = this.#manifests.get(digest) ?? this.#untagged.get(digest);
    return deletion === undefined ? [] : this.#removedWith(digest, deletion);
  }

  lastRemovalOf(tag: Tag): FormerTag | undefined {
    return this.#lastRemovals.get(tag);
  }

  attachmentsOf(subject: Digest, deletedSince: Hlc): readonly Attachment[] {
    return (this.#attachments.get(subject) ?? []).filter(({ hlc }) => hlc >= deletedSince);
  }

  #removedWith(digest: Digest, deletion: Deletion): readonly FormerTag[] {
    const byTag = new Map<Tag, FormerTag>();
    for (const removal of this.#tags.get(digest) ?? []) {
      if (isSameDeletion(removal, deletion) && !byTag.has(removal.tag)) byTag.set(removal.tag, removal);
    }
    return [...byTag.values()];
  }

  async #readTags(isWanted: (digest: Digest) => boolean): Promise<void> {
    const removals = (await this.content.tagRemovals(isWanted)).toSorted((left, right) => Number(right.hlc - left.hlc));
    const seen = new Set<Tag>();
    for (const { from, ...removal } of removals) {
      const isLatest = !seen.has(removal.tag);
      seen.add(removal.tag);
      if (from === undefined) continue;
      const tag = { ...removal, ...from };
      this.#tags.getOrInsert(tag.digest, []).push(tag);
      if (isLatest) this.#lastRemovals.set(tag.tag, tag);
      const subject = subjectOfTag(tag.tag);
      if (subject === undefined || !tag.isLast) continue;
      this.#attachments.getOrInsert(subject, []).push({ digest: tag.digest, hlc: tag.hlc, tag });
    }
  }

  async #noteUntagged(digest: Digest, pushed: Hlc): Promise<void> {
    const { reader, repo } = this.content;
    const [last] = this.#tags.get(digest) ?? [];
    if (last === undefined || !last.isLast || last.hlc < pushed) return;
    if ((await reader.tagsAt(repo, digest)).length > 0) return;
    this.#untagged.set(digest, { digest, hlc: last.hlc, author: last.author, subject: subjectOfTag(last.tag) });
  }

  async #readManifests(graph: RepositoryGraph, uncollected: ReadonlyMap<Digest, Deletion>): Promise<void> {
    await forEachConcurrently(uncollected, IMAGES_AT_ONCE, async ([digest, { hlc, author }]) => {
      const manifest = (await this.content.manifest(digest))?.manifest;
      if (manifest === undefined) return;
      const parts = await graph.directPartsOf({ manifest, absent: [] });
      const children = parts.flatMap((part) => (part.kind === "manifest" ? part.digest : []));
      const subjectField = manifest.subject?.digest;
      if (subjectField !== undefined) this.#attachments.getOrInsert(subjectField, []).push({ digest, hlc });
      const [tagged] = this.#removedWith(digest, { hlc, author }).flatMap(({ tag }) => subjectOfTag(tag) ?? []);
      this.#manifests.set(digest, { digest, hlc, author, children, subject: subjectField ?? tagged });
    });
  }
}

/** Returns the cursor for paging. Cursors sort by the time of the delete. */
export function cursorOf({ hlc, digest }: DeletedImage): string {
  return `${cursorAt(hlc)}-${digest}`;
}

/** Returns a cursor that sorts before that of every image deleted at or after `hlc`. */
export function cursorAt(hlc: Hlc): string {
  return hlc.toString(16).padStart(16, "0");
}

function isSameDeletion(left: Deletion, right: Deletion): boolean {
  if ([left, right].every(({ author }) => author.actor.startsWith(RETENTION_ACTOR_PREFIX))) return true;
  // A transaction reads the wall clock once, so its writes have the same node and millisecond.
  return left.author.node === right.author.node && wallMsOf(left.hlc) === wallMsOf(right.hlc);
}
