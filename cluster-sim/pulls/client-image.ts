/** An image as its clients push and pull it. They never repeat a request for a blob. */
import type { Node } from "../../nodes/node.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName, type RepositoryName } from "../../shared/oci/reference.ts";
import type { ImagePush, PullRepository } from "../model/pull-plan.ts";
import { pushImage } from "../steps/push-image.ts";

const reference = parseReference("stable");

/** Reports whether `chunk` has bytes of a blob of such a repository, however they are framed. */
export function hasBytesOf(kind: PullRepository, chunk: Uint8Array): boolean {
  return Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length).includes(`blob of ${kind}/`);
}

export class ClientImage {
  readonly kind: PullRepository;
  /** Each image has its own, because the name decides which regions `minRegions` chooses. */
  readonly repo: RepositoryName;
  readonly blobs: ReadonlyMap<Digest, Buffer>;

  constructor({ repo, image, layerBytes }: ImagePush) {
    this.kind = repo;
    this.repo = parseRepositoryName(`${repo}/app-${image}`);
    const blobs = [200, 5_000, layerBytes].map((size) => Buffer.alloc(size, `blob of ${this.repo} `));
    this.blobs = new Map(blobs.map((bytes) => [digestOf(bytes), bytes]));
  }

  async push(node: Node): Promise<void> {
    await pushImage(node, { repo: this.repo, reference, blobs: [...this.blobs.values()] });
  }

  async isServed({ operations }: Node): Promise<boolean> {
    try {
      await operations.pullManifest.run(this.repo, reference);
      return true;
    } catch (cause) {
      if (cause instanceof RegistryError) return false;
      throw cause;
    }
  }

  async pull(node: Node, isPartial: boolean, signal: AbortSignal): Promise<boolean> {
    return await readsRight(node, this, isPartial, signal);
  }
}

/** Reads all blobs at once, or a short range of each. Returns whether the bytes were right. */
export async function readsRight(
  { operations }: Node,
  { repo, blobs }: Pick<ClientImage, "repo" | "blobs">,
  isPartial: boolean,
  signal: AbortSignal,
): Promise<boolean> {
  const reads = [...blobs].map(async ([digest, bytes]) => {
    const start = isPartial ? Math.floor(bytes.length / 2) : 0;
    const end = isPartial ? start + Math.floor(bytes.length / 50) : bytes.length;
    const plan = { isPull: true, signal, firstSpan: () => ({ start, end }) };
    const blob = await operations.pullBlob.run(repo, digest, signal, { plan, isPartial });
    try {
      let at = start;
      for await (const chunk of blob.read({ start, end }, signal)) {
        if (!bytes.subarray(at, at + chunk.length).equals(chunk)) return false;
        at += chunk.length;
      }
      return at === end;
    } finally {
      await blob.close();
    }
  });
  return (await Promise.all(reads)).every(Boolean);
}
