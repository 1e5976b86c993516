/** Reads whole tables for collection, at the pace of a scanner. */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { SizedBlob } from "../images/repository-graph.ts";
import * as keys from "../schema/keys.ts";
import { type ContentRow, decodeBlob, decodeContent } from "../schema/rows.ts";
import type { Scanner } from "./scanner.ts";

type InRepository = { readonly repo: RepositoryName; readonly digest: Digest };

export async function* storedBlobs(scanner: Scanner): AsyncGenerator<SizedBlob, void> {
  for await (const page of scanner.pages(keys.blobs(undefined))) {
    for (const { key, value } of page) yield { digest: keys.digestPart(key, 0), size: decodeBlob(value).size };
  }
}

/** Includes deleted ones. */
export async function* storedManifests(scanner: Scanner): AsyncGenerator<readonly [Digest, ContentRow], void> {
  for await (const page of scanner.pages(keys.allContents())) {
    for (const { key, value } of page) yield [keys.digestPart(key, 0), decodeContent(value)];
  }
}

/** Yields what was uploaded or mounted at this node. These rows outlive a delete of the blob. */
export function uploadLinks(scanner: Scanner): AsyncGenerator<InRepository, void> {
  return namesIn(scanner, keys.allBlobLinks());
}

/** Includes deleted ones. */
export function manifestNames(scanner: Scanner): AsyncGenerator<InRepository, void> {
  return namesIn(scanner, keys.manifestRegisters());
}

export function blobRegisterNames(scanner: Scanner): AsyncGenerator<InRepository, void> {
  return namesIn(scanner, keys.blobRegisters());
}

async function* namesIn(scanner: Scanner, span: keys.KeySpan): AsyncGenerator<InRepository, void> {
  for await (const page of scanner.pages(span)) {
    for (const { key } of page) yield { repo: keys.repositoryPart(key, 0), digest: keys.digestPart(key, 1) };
  }
}
