/** Finds the lists of images in use that name an image, and refuses a client's delete of such an image. */
import { defined } from "../../../shared/defined.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseReference, type Reference, type RepositoryName } from "../../../shared/oci/reference.ts";
import { describeLists, FORCE_HINT } from "../../../shared/status/in-use-text.ts";
import type { InUseLists } from "../../cluster/in-use/in-use-lists.ts";
import { listedImages } from "../../protocol/retention.ts";
import { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { currentDigest } from "./precondition.ts";

export type Lists = Pick<InUseLists, "contents" | "lastReport" | "namesIn">;
type Image = { readonly repo: RepositoryName; readonly reference: Reference };

/**
 * Returns the lists for which retention would keep the image: `listedImages` has it, or one of its parents, which are the
 * indexes above it and the images that it is attached to.
 */
export async function listsNaming(inUse: Lists, reader: MetadataReader, { repo, reference }: Image): Promise<string[]> {
  if (inUse.namesIn(repo).size === 0) return [];
  const graph = new RepositoryGraph(reader.view, repo);
  const digest = reference.kind === "tag" ? (await reader.tag(repo, reference.tag))?.digest : reference.digest;
  const withParents = new Set(digest === undefined ? [] : [digest]);
  for (const one of withParents) {
    for await (const index of graph.ancestorsOf(one)) withParents.add(index);
    for (const subject of await graph.subjectsOf(one)) if (await graph.linked(subject)) withParents.add(subject);
  }
  const facts = await factsAround(graph, withParents);
  const wanted = new Set([...withParents, ...(reference.kind === "tag" ? [reference.tag] : [])]);
  const lists = [...inUse.contents].filter(
    ([, { names }]) => !listedImages({ ...facts, listed: names.get(repo) ?? new Set() }).isDisjointFrom(wanted),
  );
  return lists.map(([list]) => list).toSorted();
}

/** Reads what decides whether `tops` are listed: the manifests below them, all indexes of those, and their tags. */
async function factsAround(graph: RepositoryGraph, tops: ReadonlySet<Digest>) {
  const manifests = new Map<Digest, { readonly children: Digest[] }>();
  const below = new Set(tops);
  for (const digest of below) {
    for (const child of await graph.childrenOf(digest)) below.add(child.digest);
    for (const indexes of [graph.parentsOf(digest), graph.unindexedParentsOf(digest)]) {
      for await (const index of indexes) manifests.getOrInsert(index, { children: [] }).children.push(digest);
    }
  }
  const tags = await Array.fromAsync(below.union(new Set(manifests.keys())), async (digest) =>
    (await graph.tagsOf(digest)).map((tag) => ({ tag, digest })),
  );
  return { manifests, tags: tags.flat() };
}

/** Returns the lists that name any image which the repository has. */
export async function listsNamingAny(inUse: Lists, reader: MetadataReader, repo: RepositoryName): Promise<string[]> {
  const lists: string[] = [];
  for (const [list, { names }] of inUse.contents) {
    for (const name of names.get(repo) ?? []) {
      if ((await currentDigest(reader, { repo, reference: parseReference(name) })) === undefined) continue;
      lists.push(list);
      break;
    }
  }
  return lists.toSorted();
}

/** A tag whose delete has won a conflict names no image, so it is not in use. @throws {RegistryError} 409 */
export async function expectNotInUse(inUse: Lists, reader: MetadataReader, image: Image): Promise<void> {
  if ((await currentDigest(reader, image)) === undefined) return;
  expectNoList(inUse, await listsNaming(inUse, reader, image), "the image is");
}

/** @throws {RegistryError} 409 */
export function expectNoList(inUse: Lists, lists: readonly string[], subject: string): void {
  if (lists.length === 0) return;
  const where = describeLists(lists.map((list) => ({ list, ...defined({ region: inUse.lastReport(list)?.region }) })));
  const detail = { inUse: [...lists], hint: FORCE_HINT };
  throw new RegistryError("DENIED", detail, { status: 409, message: `${subject} in use in ${where}` });
}
