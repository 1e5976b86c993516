/**
 * Keeps a node that is short of disk serving. A client whose shared transfer fails for lack of room gets a transfer of
 * its own, into a `StreamedCopy`.
 *
 * If the disk fills midway, the client already has unverified bytes. The new transfer therefore starts at the first byte,
 * checks that the blob begins with what the failed one had staged, and sends only the rest.
 */
import type { ByteSpan } from "../../../../shared/oci/byte-range.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import { OutOfSpaceError } from "../../../storage/writer/disk-full.ts";
import type { FetchedBlob } from "../fetched-blob.ts";
import type { Sendfile } from "../sendfile.ts";
import { TransferScheduler } from "../transfer-scheduler.ts";
import { BlobTransfer, type BlobTransferDeps } from "./blob-transfer.ts";
import { joinTransfer, type StoringTransfer } from "./join-transfer.ts";
import { StreamedCopy, type StreamedRead } from "./streamed-copy.ts";

export class StreamThrough {
  readonly #deps: BlobTransferDeps;
  readonly #unfinished: Set<BlobTransfer>;
  readonly #stopping: AbortSignal;

  /** Transfers are in `unfinished` while they run, so that a purge or the node's stop can end them. */
  constructor(deps: BlobTransferDeps, unfinished: Set<BlobTransfer>, stopping: AbortSignal) {
    // These transfers go at their clients' pace, so they have places of their own.
    this.#deps = { ...deps, scheduler: new TransferScheduler() };
    this.#unfinished = unfinished;
    this.#stopping = stopping;
  }

  /** Like `joinTransfer`, for a client of `repo`, which gets the blob whether or not there is room for it. */
  async join(shared: StoringTransfer, repo: RepositoryName | undefined, signal: AbortSignal): Promise<FetchedBlob> {
    const { digest } = shared.wanted;
    try {
      const blob = await joinTransfer(shared, "client", signal);
      return { ...blob, read: (...read) => this.#readShared({ shared, blob, repo }, ...read) };
    } catch (cause) {
      const { size, source, isUnverified } = shared;
      if (!(cause instanceof OutOfSpaceError) || size === undefined) throw cause;
      return {
        size,
        source,
        isUnverified,
        read: (span, reading) => this.#stream(repo, { digest, size, span, beginning: undefined }, reading),
        close: async () => {},
      };
    }
  }

  async *#readShared(
    { shared, blob, repo }: Joined,
    span: ByteSpan,
    signal: AbortSignal,
    sendfile?: Sendfile,
  ): AsyncGenerator<Uint8Array> {
    let at = span.start;
    const counted: Sendfile = async (file, part) => {
      const isSent = (await sendfile?.(file, part)) === true;
      if (isSent) at = part.end;
      return isSent;
    };
    try {
      for await (const chunk of blob.read(span, signal, sendfile && counted)) {
        at += chunk.length;
        yield chunk;
      }
    } catch (cause) {
      const hasBegun = at > span.start;
      const beginning = hasBegun ? shared.target.beginning : undefined;
      // Bytes that were sent and then lost by a failed write can't be compared.
      if (!(cause instanceof OutOfSpaceError) || (hasBegun && at > (beginning?.size ?? 0))) throw cause;
      const rest = { digest: shared.wanted.digest, size: blob.size, span: { start: at, end: span.end }, beginning };
      yield* this.#stream(repo, rest, signal);
    }
  }

  async *#stream(
    repo: RepositoryName | undefined,
    read: StreamedRead,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    this.#stopping.throwIfAborted();
    const target = new StreamedCopy(read);
    const listener = { onOver: () => undefined, onCleared: () => this.#unfinished.delete(transfer) };
    const transfer: BlobTransfer = new BlobTransfer(this.#deps, { repo, digest: read.digest }, target, listener);
    this.#unfinished.add(transfer);
    transfer.begin();
    transfer.want(repo, "pull");
    transfer.addReader("client");
    try {
      yield* target.chunks(signal);
    } finally {
      await transfer.stop("the client has gone");
    }
  }
}

type Joined = {
  readonly shared: StoringTransfer;
  readonly blob: FetchedBlob;
  readonly repo: RepositoryName | undefined;
};
