/** Finds what collection has left of one repository's deleted images, on this node or on others. Serves one request. */
import type { Digest } from "../../../shared/oci/digest.ts";
import { type Manifest, mediaTypeByShape, readManifest } from "../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { FetchContent } from "../../cluster/replication/fetch-content.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { type LastLink, lastLink, type TagRemoval, tagRemovalsIn } from "../../storage/images/deletions.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { MetadataReader } from "../../storage/metadata/metadata-reader.ts";
import type { AskPeers, HeldElsewhere } from "../consistency/ask-peers.ts";

export type RemainsDeps = {
  readonly metadata: Metadata;
  readonly blobs: Pick<Blobs, "readableSize">;
  readonly askPeers: Pick<AskPeers, "everybody" | "withoutPins">;
  readonly fetchContent: Pick<FetchContent, "readAnywhere">;
};

export type FoundManifest = {
  readonly digest: Digest;
  readonly bytes: Uint8Array;
  readonly manifest: Manifest;
  /** `undefined` if no node remembers it. */
  readonly link: LastLink | undefined;
};

/** Names in one question to a peer, which has little time to answer. */
export const NAMES_ASKED_MAX = 128;

export class Remains {
  readonly repo: RepositoryName;
  readonly reader: MetadataReader;
  readonly signal: AbortSignal;
  readonly #deps: RemainsDeps;

  constructor(deps: RemainsDeps, repo: RepositoryName, signal: AbortSignal) {
    this.#deps = deps;
    this.repo = repo;
    this.reader = deps.metadata.reader;
    this.signal = signal;
  }

  async tagRemovals(): Promise<readonly TagRemoval[]> {
    return await Array.fromAsync(tagRemovalsIn(this.reader, this.repo));
  }

  /** Returns the manifests whose bytes some node has. Most tombstones are older than that. */
  async uncollected(digests: readonly Digest[]): Promise<readonly Digest[]> {
    const missing = new Set<Digest>();
    for (const digest of digests) if ((await this.reader.content(digest)) === undefined) missing.add(digest);
    const elsewhere = await this.heldByPeers([...missing], "look");
    return digests.filter((digest) => !missing.has(digest) || elsewhere.has(digest));
  }

  /** Only for a digest that the repository has a register of: the bytes of manifests are shared by all repositories. */
  async manifest(digest: Digest): Promise<FoundManifest | undefined> {
    const { reader, repo, signal } = this;
    signal.throwIfAborted();
    const row = await reader.contentRow(digest);
    const bytes = row?.bytes ?? (await this.#deps.fetchContent.readAnywhere(digest, signal));
    if (bytes === undefined) return undefined;
    const link = await lastLink(reader, { repo, digest });
    const manifest = readManifest(bytes, link?.mediaType ?? row?.mediaType ?? mediaTypeByShape(bytes) ?? "");
    return manifest && { digest, bytes, manifest, link };
  }

  async isHere(blob: Digest): Promise<boolean> {
    return (await this.#deps.blobs.readableSize(blob)) !== undefined;
  }

  /** A list only looks: its pins would keep collection from ever finishing. */
  async heldByPeers(digests: readonly Digest[], mode: "look" | "pin"): Promise<ReadonlyMap<Digest, HeldElsewhere>> {
    const { askPeers } = this.#deps;
    const held = new Map<Digest, HeldElsewhere>();
    for (let at = 0; at < digests.length; at += NAMES_ASKED_MAX) {
      const some = digests.slice(at, at + NAMES_ASKED_MAX);
      const found = await askPeers[mode === "pin" ? "everybody" : "withoutPins"](this.repo, some, this.signal);
      for (const [digest, there] of found) held.set(digest, there);
    }
    return held;
  }
}
