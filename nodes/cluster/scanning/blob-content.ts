import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Transfers } from "../transfer/transfers.ts";

/** Reads local or remote blobs for internal use. Bypasses the pull gate, but enforces the policy's region bans. */
export class BlobContent {
  readonly #transfers: Pick<Transfers, "fetchBlob" | "residency">;

  constructor(transfers: Pick<Transfers, "fetchBlob" | "residency">) {
    this.#transfers = transfers;
  }

  /** Each chunk is valid until the next is asked for. @throws {RegistryError} as a pull does, and `SIZE_INVALID`. */
  async *chunks(
    repo: RepositoryName,
    digest: Digest,
    bytesMax: number,
    signal: AbortSignal,
  ): AsyncIterable<Uint8Array> {
    this.#transfers.residency.expectAllowed(repo);
    const blob = await this.#transfers.fetchBlob.open(repo, digest, signal);
    try {
      if (blob.size > bytesMax) throw new RegistryError("SIZE_INVALID", { digest, bytesMax });
      yield* blob.read({ start: 0, end: blob.size }, signal);
    } finally {
      await blob.close();
    }
  }

  async bytes(repo: RepositoryName, digest: Digest, bytesMax: number, signal: AbortSignal): Promise<Uint8Array> {
    return Buffer.concat(
      await Array.fromAsync(this.chunks(repo, digest, bytesMax, signal), (chunk) => Buffer.from(chunk)),
    );
  }
}
