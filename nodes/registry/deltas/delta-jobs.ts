/**
 * Runs the delta codec on this node's files, within limits on time and disk space. One job of each size class runs at
 * a time, so that a small one never waits for a large one.
 */
import { DELTA_LAYER_BYTES_MAX, DeltaError, type DeltaIo, type DeltaJob } from "../../../shared/cluster/delta-job.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { withTimeout } from "../../cluster/runtime/deadline.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { DeltaCodec } from "../../ports/delta-codec.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Staging } from "../../ports/staging.ts";
import { wholeSpan } from "../../storage/blobs/blob-reader.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { IncomingBytes } from "../../storage/blobs/incoming-bytes.ts";

/** Tokens usually take 1.3 times the space of their layer, and 12 times for a run of zeros. */
const SCRATCH = { perBaseByte: 3, extraBytes: 16 * 1024 * 1024 };
/** About ten times what a slow core needs. */
const TIMEOUT = { bytesPerMs: 1_000, extraMs: 60_000 };
/** The largest layer of each size class but the last. */
const SIZE_CLASS_LIMITS = [16 * 1024 ** 2, 256 * 1024 ** 2];

type Deps = Pick<Ports, "timers"> & {
  readonly blobs: Pick<Blobs, "open" | "size" | "stage" | "space" | "scratchFiles">;
  readonly codec: DeltaCodec;
};

type Source = Pick<StoredBlob, "size" | "read">;

type Files = {
  readonly base: Digest;
  /** A stored layer, or a downloaded delta. */
  readonly input: Digest | Source;
  readonly layerBytes: number;
  readonly output: IncomingBytes;
  readonly outputBytesMax: number;
};

export function sizeClassOf(layerBytes: number): number {
  return SIZE_CLASS_LIMITS.filter((limit) => layerBytes > limit).length;
}

export class DeltaJobs {
  readonly #deps: Deps;
  readonly #mutexes = new Map<number, Mutex>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Checks, before a delta is downloaded, that its job would fit. @throws {OutOfSpaceError} */
  async expectSpace(baseBytes: number, outputBytes: number): Promise<void> {
    await this.#deps.blobs.space.expectFits(scratchBytesMax(baseBytes) + outputBytes, "background");
  }

  /** @throws {DeltaError} or an error of the disk. */
  async run(job: DeltaJob, files: Files, signal: AbortSignal): Promise<void> {
    const baseBytes = (await this.#deps.blobs.size(files.base)) ?? 0;
    const mutex = this.#mutexes.getOrInsertComputed(
      sizeClassOf(Math.max(baseBytes, files.layerBytes)),
      () => new Mutex(),
    );
    await mutex.run(async () => await this.#run(job, files, signal));
  }

  async #run(job: DeltaJob, files: Files, signal: AbortSignal): Promise<void> {
    const { blobs, timers, codec } = this.#deps;
    const { output, outputBytesMax } = files;
    signal.throwIfAborted();
    await using stack = new AsyncDisposableStack();
    const base = await this.#open(files.base, stack);
    const input = typeof files.input === "string" ? await this.#open(files.input, stack) : files.input;
    if (Math.max(base.size, input.size) > DELTA_LAYER_BYTES_MAX) throw new DeltaError("a layer is too large");
    stack.use(await output.reserve(outputBytesMax));
    const scratch = await blobs.stage(0, "background");
    const preempted = stack.use(blobs.scratchFiles.add(() => scratch.size())).signal;
    stack.defer(async () => await scratch.discard());
    await scratch.reserve(scratchBytesMax(base.size));
    const io: DeltaIo = {
      readBase: readerOf(base, stack),
      readInput: readerOf(input, stack),
      writeOutput: async (chunk) => await appendUpTo(outputBytesMax, output, chunk),
      writeScratch: async (chunk) => await appendUpTo(scratchBytesMax(base.size), scratch, chunk),
      readScratch: async (spans) => await readSpans(scratch, spans),
    };

    const run = async (deadline: AbortSignal): Promise<void> => {
      await codec(job, io, AbortSignal.any([deadline, preempted])).catch((cause: unknown) => {
        preempted.throwIfAborted();
        throw deadline.aborted && !signal.aborted ? new DeltaError("it takes too long") : cause;
      });
    };
    const bytes = base.size + Math.max(input.size, outputBytesMax);
    await withTimeout(timers, TIMEOUT.extraMs + Math.ceil(bytes / TIMEOUT.bytesPerMs), run, signal);
    await output.settle();
  }

  async #open(digest: Digest, stack: AsyncDisposableStack): Promise<Source> {
    const blob = await this.#deps.blobs.open(digest, { firstSpan: () => undefined });
    if (blob === undefined) throw new Error(`${digest} is no longer stored here`);
    return stack.adopt(blob, async () => await blob.close());
  }
}

function scratchBytesMax(baseBytes: number): number {
  return SCRATCH.perBaseByte * baseBytes + SCRATCH.extraBytes;
}

function readerOf(source: Source, stack: AsyncDisposableStack): DeltaIo["readInput"] {
  async function* copies(): AsyncGenerator<Uint8Array<ArrayBuffer>, undefined> {
    for await (const chunk of source.read(wholeSpan(source.size))) yield new Uint8Array(chunk);
  }
  const chunks = stack.use(copies());
  return async () => (await chunks.next()).value;
}

async function appendUpTo(bytesMax: number, file: Staging, chunk: Uint8Array): Promise<void> {
  if (file.size() + chunk.length > bytesMax) throw new DeltaError(`the result exceeds ${bytesMax} bytes`);
  await file.append(chunk);
}

async function readSpans(file: Staging, spans: readonly ByteSpan[]): Promise<Uint8Array<ArrayBuffer>> {
  const bytes = new Uint8Array(spans.reduce((sum, { start, end }) => sum + end - start, 0));
  let offset = 0;
  for (const span of spans) {
    for await (const chunk of file.read(span)) {
      bytes.set(chunk, offset);
      offset += chunk.length;
    }
  }
  return bytes;
}
