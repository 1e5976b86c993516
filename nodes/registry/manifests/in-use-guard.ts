/** Finds the lists of images in use that name an image, and refuses a client's delete of such an image. */
import { defined } from "../../../shared/defined.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseReference, type Reference, type RepositoryName } from "../../../shared/oci/reference.ts";
import { describeLists } from "../../../shared/status/in-use-text.ts";
import type { InUseLists } from "../../cluster/in-use/in-use-lists.ts";
import { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { currentDigest } from "./precondition.ts";

export type Lists = Pick<InUseLists, "contents" | "lastReport" | "namesIn">;
type Image = { readonly repo: RepositoryName; readonly reference: Reference };

/** Returns the lists that have the image, under any name, or an index above it. */
export async function listsNaming(inUse: Lists, reader: MetadataReader, { repo, reference }: Image): Promise<string[]> {
  if (inUse.namesIn(repo).size === 0) return [];
  const graph = new RepositoryGraph(reader.view, repo);
  const digest = reference.kind === "tag" ? (await reader.tag(repo, reference.tag))?.digest : reference.digest;
  const digests = digest === undefined ? [] : [digest, ...(await Array.fromAsync(graph.ancestorsOf(digest)))];
  const tags = (await Array.fromAsync(digests, async (one) => await graph.tagsOf(one))).flat();
  const wanted = new Set([...digests, ...tags, ...(reference.kind === "tag" ? [reference.tag] : [])]);
  const lists = [...inUse.contents].filter(([, { names }]) => names.get(repo)?.isDisjointFrom(wanted) === false);
  return lists.map(([list]) => list).toSorted();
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
  const detail = {
    inUse: [...lists],
    hint: "meridian rm --force removes it anyway, and what runs it then cannot start again",
  };
  throw new RegistryError("DENIED", detail, { status: 409, message: `${subject} in use in ${where}` });
}
