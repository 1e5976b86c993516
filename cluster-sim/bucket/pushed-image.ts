/** One push of the scenario `bucket`, to a repository of its own. Images of different pushes share layers. */
import type { Node } from "../../nodes/node.ts";
import { BLOB_INLINE_BYTES_MAX, SMALL_BLOB_BYTES_MAX } from "../../shared/limits.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName, type RepositoryName } from "../../shared/oci/reference.ts";
import { EVERYTHING } from "../checkers/shown-images.ts";
import { BUCKET_REGION } from "../model/bucket-plan.ts";
import { readsRight } from "../pulls/client-image.ts";
import { pushImage } from "../steps/push-image.ts";

const { signal } = new AbortController();
const reference = parseReference("stable");
const BASES = 2;
const WAIT_MS = 3_000;

export class PushedImage {
  readonly repo: RepositoryName;
  /** A config that lives with the metadata, a base layer that fits the disk cache, and a layer of its own. */
  readonly blobs: ReadonlyMap<Digest, Buffer>;
  readonly ownLayer: Digest;

  constructor(number: number, content: number) {
    this.repo = parseRepositoryName(`app-${number}`);
    const ownLayer = Buffer.alloc(BLOB_INLINE_BYTES_MAX + 1, `layer ${content} `);
    const base = Buffer.alloc(SMALL_BLOB_BYTES_MAX + 1, `base ${content % BASES} `);
    const blobs = [Buffer.from(`config ${content} `.repeat(20)), base, ownLayer];
    this.blobs = new Map(blobs.map((bytes) => [digestOf(bytes), bytes]));
    this.ownLayer = digestOf(ownLayer);
  }

  /** The blobs that are stored as objects or files. */
  get layers(): readonly Digest[] {
    return [...this.blobs.keys()].slice(1);
  }

  async push(node: Node): Promise<void> {
    await pushImage(node, { repo: this.repo, reference, blobs: [...this.blobs.values()] });
  }

  /** Asks no other node. */
  async isListed({ operations }: Node): Promise<boolean> {
    try {
      return (await operations.listTags(this.repo, EVERYTHING)).entries.length > 0;
    } catch (cause) {
      if (cause instanceof RegistryError && cause.code === "NAME_UNKNOWN") return false;
      throw cause;
    }
  }

  async awaitResident({ operations }: Node): Promise<boolean> {
    const regions = operations.placement.map.ring.regions.filter((region) => region === BUCKET_REGION);
    const request = { repo: this.repo, reference, regions, level: "resident", timeoutMs: WAIT_MS } as const;
    return regions.length > 0 && (await operations.clusterView.wait(request, signal)).isReached;
  }

  /** Returns whether the bytes were right. */
  async pull(node: Node, isPartial: boolean, client: AbortSignal): Promise<boolean> {
    await node.operations.pullManifest.run(this.repo, reference);
    return await readsRight(node, this, isPartial, client);
  }

  async delete({ operations }: Node): Promise<void> {
    const { digest } = await operations.pullManifest.run(this.repo, reference);
    await operations.deleteManifest({ repo: this.repo, reference: parseReference(digest), actor: "client" });
  }
}
