/**
 * Names of staging files. Those of uploads and of background copies outlive the process; all others belong to the boot
 * that created them. So after a crash the name alone shows whether the file may still be needed.
 */
import { hash } from "node:crypto";
import type { NodeIdentity } from "../../../shared/cluster/identity.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Random } from "../../ports/random.ts";
import type { StagingName } from "../../ports/staging.ts";

/** One run of a node's process. */
type Boot = Pick<NodeIdentity, "node" | "boot">;

const PARTIAL_PREFIX = "partial-";
const STREAMED_PREFIX = `${PARTIAL_PREFIX}upload-`;
const CACHE_SUFFIX = "-cache";
const NAME_BYTES = 12;
/** How many characters of the node's name fit into a staging name. */
const NODE_LENGTH_MAX = 20;

/** Returns a name for a download that does not outlive the process `run`. */
export function newFetchName(run: Boot, random: Random): StagingName {
  return prefixOf(run) + Buffer.from(random.bytes(NAME_BYTES)).toString("hex");
}

/** Returns a name for a cached blob or delta, which only the process `run` will use. */
export function newCacheName(run: Boot, random: Random): StagingName {
  return newFetchName(run, random).slice(0, -CACHE_SUFFIX.length) + CACHE_SUFFIX;
}

export function isCacheName(name: StagingName): boolean {
  return name.endsWith(CACHE_SUFFIX);
}

/** Returns the name for the bytes of the upload whose identifier begins with the 32 hex digits `key`. */
export function uploadName(key: string): StagingName {
  return `upload-${key}`;
}

/**
 * Returns the staging name of a partially downloaded blob. Bytes that must all come from one `upstream` have a name of
 * their own, which begins with the blob's.
 */
export function partialName(digest: Digest, upstream?: string): StagingName {
  const name = PARTIAL_PREFIX + digest.slice(-48);
  return upstream === undefined ? name : name + hash("sha256", upstream).slice(0, 8);
}

/** Returns the staging name of a partial blob whose digest is not known yet: the copy of an upload at `source`. */
export function streamedName(source: string, upload: number): StagingName {
  return `${STREAMED_PREFIX}${upload}-${hash("sha256", source).slice(0, 16)}`;
}

export function isStreamedName(name: StagingName): boolean {
  return name.startsWith(STREAMED_PREFIX);
}

export function uploadOfStreamedName(name: StagingName): number {
  return Number.parseInt(name.slice(STREAMED_PREFIX.length), 10);
}

export function isPartialName(name: StagingName): boolean {
  return name.startsWith(PARTIAL_PREFIX);
}

/** Reports whether the file belongs neither to the current process `run`, nor to an upload or a partial blob. */
export function isAbandoned(name: StagingName, run: Boot, uploads: ReadonlySet<StagingName>): boolean {
  return !name.startsWith(prefixOf(run)) && !uploads.has(name) && !isPartialName(name);
}

function prefixOf({ node, boot }: Boot): string {
  return `boot-${boot}-${node.slice(0, NODE_LENGTH_MAX)}-`;
}
