/**
 * A node that lacks blobs, in a simulated world, and the holders from which it can pull them. The node consists of
 * production classes on simulated ports. A holder is the far end of the peers port, and does what the test tells it to.
 */

import { fixtureDigest } from "../../../cluster-sim/fixture-digest.ts";
import { SimClock } from "../../../cluster-sim/ports/sim-clock.ts";
import { SimDisk, type SimDiskOptions } from "../../../cluster-sim/ports/sim-disk.ts";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { Prng } from "../../../cluster-sim/prng.ts";
import { World } from "../../../cluster-sim/world.ts";
import { PROBE_BYTES } from "../../../nodes/cluster/membership/download-monitor.ts";
import { PeerDirectory } from "../../../nodes/cluster/membership/peer-directory.ts";
import { Paths } from "../../../nodes/cluster/paths/paths.ts";
import { Workers } from "../../../nodes/cluster/runtime/worker.ts";
import type { Arrivals } from "../../../nodes/cluster/transfer/arrivals.ts";
import type { FetchBlob } from "../../../nodes/cluster/transfer/fetch-blob.ts";
import type { FetchRange } from "../../../nodes/cluster/transfer/fetch-range.ts";
import type { FetchedBlob } from "../../../nodes/cluster/transfer/fetched-blob.ts";
import { createTransfers } from "../../../nodes/cluster/transfer/transfers.ts";
import { UpstreamAccess } from "../../../nodes/cluster/upstreams/upstream-access.ts";
import type { StoredBlob } from "../../../nodes/ports/blob-store.ts";
import type { Disk } from "../../../nodes/ports/disk.ts";
import type { BlobFound, NodeInfo, PeerLink } from "../../../nodes/ports/peers.ts";
import type { Labels, Telemetry } from "../../../nodes/ports/telemetry.ts";
import type { Timers } from "../../../nodes/ports/timers.ts";
import { Blobs } from "../../../nodes/storage/blobs/blobs.ts";
import type { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import { WriteGate } from "../../../nodes/storage/writer/write-gate.ts";
import {
  type NodeIdentity,
  parseClusterId,
  parseNodeId,
  parseOrigin,
  parseRegion,
} from "../../../shared/cluster/identity.ts";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { RPC_BLOB_CHUNK_BYTES } from "../../../shared/limits.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { DEFAULT_POLICY } from "../../../shared/policy/policy.ts";
import { imageNamed, openMetadata, push, REPO, sync } from "../fixtures/metadata-fixture.ts";
import { refusingLink } from "../fixtures/refusing-link.ts";

/** Longer than it takes a directory to handshake with every peer once. */
const GREETED_BY_MS = 3_000;

/** Returns random-looking bytes, always the same for the same seed. */
export function bytesOf(size: number, seed = "blob"): Buffer {
  const prng = new Prng(seed);
  const words = new Uint32Array(Math.ceil(size / 4));
  for (let at = 0; at < words.length; at += 1) words[at] = prng.uint32();
  return Buffer.from(words.buffer, 0, size);
}

/** One read that a holder was asked for. */
export type HolderRead = { readonly offset: number; readonly sent: number };

/** `name` stands in for the region in the node's name and address, so that a region can have two holders. */
type HolderOptions = { readonly region: string; readonly name?: string; readonly distanceMs: number };

/** A node that has blobs. Its public fields determine how it behaves, and may be changed at any time. */
export class Holder {
  readonly nodeInfo: NodeInfo;
  readonly #timers: Timers;
  readonly #distanceMs: number;
  readonly #blobs = new Map<Digest, Buffer>();
  readonly #reads: { offset: number; sent: number }[] = [];

  /** Size that `have` answers instead of the true one. */
  announces: number | undefined;
  /** Whether `have` says that the repository links the blobs here. */
  isLinking = true;
  /** When false, every call fails, and reads in progress break at their next chunk. */
  isReachable = true;
  /** Offsets at which a read breaks. Each breaks only one read. */
  breaksAt: number[] = [];
  /** Offset from which on a read hangs: no byte is sent, and nothing breaks. */
  silentFrom = Number.POSITIVE_INFINITY;
  /** Whether a hanging read sends empty chunks. */
  isPretending = false;
  chunkBytes = RPC_BLOB_CHUNK_BYTES;
  msPerChunk = 1;
  /** Number of `have` calls. */
  questions = 0;
  openReads = 0;
  openReadsMost = 0;
  /** Digests in the order in which they were read. */
  readonly order: Digest[] = [];

  constructor(timers: Timers, { region, name = region, distanceMs }: HolderOptions, index: number) {
    this.#timers = timers;
    this.#distanceMs = distanceMs;
    this.nodeInfo = {
      cluster: parseClusterId("test"),
      node: parseNodeId(`${name}-1`),
      region: parseRegion(region),
      origin: parseOrigin(index.toString(16).padStart(16, "0")),
      boot: 1,
      nonce: "00000000000000f0",
      protocol: { min: 1, max: 1 },
      advertise: { registry: `http://${name}:5000`, peer: `${name}:7000` },
      version: "1",
    };
  }

  get reads(): readonly HolderRead[] {
    return this.#reads;
  }

  /** `sends` is what a reader gets instead of the blob. */
  put(blob: Buffer, sends = blob): void {
    this.#blobs.set(fixtureDigest(blob), sends);
  }

  drop(digest: Digest): void {
    this.#blobs.delete(digest);
  }

  link(): PeerLink {
    return refusingLink({
      handshake: async (_, signal) => {
        await this.#travel(signal);
        return this.nodeInfo;
      },
      have: async ({ digests }, signal) => await this.#have(digests, signal),
      readBlob: (digest, offset, signal, options) =>
        options?.isPiece === true && options.length === PROBE_BYTES
          ? this.#answerProbe(signal)
          : this.#read(digest, offset, signal),
    });
  }

  /** The probe of a link belongs to no transfer, so it is not among the `reads`. */
  async *#answerProbe(signal: AbortSignal): AsyncGenerator<Uint8Array> {
    await this.#travel(signal);
    if (this.silentFrom < PROBE_BYTES) await this.#timers.sleep(1e9, signal);
    yield Buffer.alloc(PROBE_BYTES);
  }

  async #have(digests: readonly Digest[], signal: AbortSignal): Promise<readonly BlobFound[]> {
    this.questions += 1;
    await this.#travel(signal);
    const unasked = { digest: digestOf(Buffer.from("unasked")), size: 1, isLinked: true };
    const held = digests.flatMap((digest) => {
      const bytes = this.#blobs.get(digest);
      if (bytes === undefined) return [];
      return [{ digest, size: this.announces ?? bytes.length, isLinked: this.isLinking }];
    });
    return [unasked, ...held];
  }

  async *#read(digest: Digest, offset: number, signal: AbortSignal): AsyncGenerator<Uint8Array, void, undefined> {
    const read = { offset, sent: 0 };
    this.#reads.push(read);
    this.order.push(digest);
    this.openReads += 1;
    this.openReadsMost = Math.max(this.openReadsMost, this.openReads);
    try {
      await this.#travel(signal);
      const bytes = this.#blobs.get(digest);
      if (bytes === undefined) throw new Error("not held here");
      for (let at = offset; at < bytes.length;) {
        const end = Math.min(at + this.chunkBytes, bytes.length, this.silentFrom, ...this.#breaksFrom(at));
        while (this.isPretending && at >= this.silentFrom) {
          await this.#timers.sleep(100, signal);
          yield Buffer.alloc(0);
        }
        await this.#nextChunk(at, signal);
        // Overwritten below, because production reuses its buffers, and the receiver must not keep a view of one.
        const chunk = Buffer.from(bytes.subarray(at, end));
        read.sent += chunk.length;
        at = end;
        yield chunk;
        chunk.fill(0xdd);
      }
      await this.#nextChunk(bytes.length, signal);
    } finally {
      this.openReads -= 1;
    }
  }

  #breaksFrom(at: number): readonly number[] {
    return this.breaksAt.filter((offset) => offset > at);
  }

  /** Waits as long as a chunk takes. Throws when the read breaks at `at`, and hangs when it is silent there. */
  async #nextChunk(at: number, signal: AbortSignal): Promise<void> {
    if (at >= this.silentFrom) await this.#timers.sleep(1e9, signal);
    await this.#timers.sleep(this.msPerChunk, signal);
    if (this.breaksAt.includes(at)) {
      this.breaksAt = this.breaksAt.filter((offset) => offset !== at);
      throw new Error("the stream was reset");
    }
    if (!this.isReachable) throw new Error("the link is gone");
  }

  /** Waits for a round trip. */
  async #travel(signal: AbortSignal): Promise<void> {
    await this.#timers.sleep(this.#distanceMs, signal);
    if (!this.isReachable) throw new PeerError("unreachable", "nobody answers");
  }
}

/** Records log entries, counters, and the latest value of each gauge, by name and labels. */
export class Recorded implements Telemetry {
  readonly #values = new Map<string, number>();

  readonly #logged: { readonly event: string; readonly fields: unknown }[] = [];

  readonly log: Telemetry["log"] = (_, event, fields) => {
    this.#logged.push({ event, fields: typeof fields === "function" ? fields() : fields });
  };
  readonly observe = (): void => undefined;
  readonly count = (metric: string, labels: Labels, amount = 1): void => {
    const name = nameOf(metric, labels);
    this.#values.set(name, (this.#values.get(name) ?? 0) + amount);
  };
  readonly set = (metric: string, labels: Labels, value: number | undefined): void => {
    if (value === undefined) this.#values.delete(nameOf(metric, labels));
    else this.#values.set(nameOf(metric, labels), value);
  };

  /** Returns the fields of every log entry with `event`. */
  fieldsOf(event: string): readonly unknown[] {
    return this.#logged.filter((logged) => logged.event === event).map(({ fields }) => fields);
  }

  valueOf(metric: string, labels: Labels = {}): number {
    return this.#values.get(nameOf(metric, labels)) ?? 0;
  }
}

function nameOf(metric: string, labels: Labels): string {
  const sorted = Object.entries(labels).toSorted(([left], [right]) => (left < right ? -1 : 1));
  return JSON.stringify([metric, sorted]);
}

export type PullingNodeOptions = {
  readonly seed?: string | number;
  /** From near to far; by default `eu` and `us`. */
  readonly holders?: readonly HolderOptions[];
  readonly kv?: SimKv;
  readonly disk?: Omit<SimDiskOptions, "pause">;
  /** Milliseconds of the pauses around each operation of the disk. */
  readonly diskMs?: number;
  /** Whether the node has only begun to handshake with its peers. */
  readonly isNew?: boolean;
};

const EU_AND_US = [
  { region: "eu", distanceMs: 50 },
  { region: "us", distanceMs: 90 },
] as const;

/** The node `ap-1` and its holders. */
export class PullingNode {
  readonly world: World;
  readonly holders: readonly Holder[];
  readonly disk: SimDisk;
  readonly metadata: Metadata;
  readonly blobs: Blobs;
  readonly fetch: FetchBlob;
  readonly fetchRange: FetchRange;
  readonly arrivals: Arrivals;
  readonly directory: PeerDirectory;
  readonly paths: Paths;
  readonly telemetry: Recorded;
  readonly timers: Timers;
  readonly openBlobs: () => number;
  readonly #authors = new Map<string, Metadata>();

  private constructor(
    parts: Pick<
      PullingNode,
      | "world"
      | "holders"
      | "disk"
      | "metadata"
      | "blobs"
      | "fetch"
      | "fetchRange"
      | "arrivals"
      | "directory"
      | "paths"
      | "telemetry"
      | "timers"
      | "openBlobs"
    >,
  ) {
    this.world = parts.world;
    this.holders = parts.holders;
    this.disk = parts.disk;
    this.metadata = parts.metadata;
    this.blobs = parts.blobs;
    this.fetch = parts.fetch;
    this.fetchRange = parts.fetchRange;
    this.arrivals = parts.arrivals;
    this.directory = parts.directory;
    this.paths = parts.paths;
    this.telemetry = parts.telemetry;
    this.timers = parts.timers;
    this.openBlobs = parts.openBlobs;
  }

  /** Starts a node, and waits until it has greeted its peers. */
  static async start(options: PullingNodeOptions = {}): Promise<PullingNode> {
    const { diskMs = 0 } = options;
    const world = new World(options.seed ?? 1);
    const clock = new SimClock(world);
    const timers = new SimTimers(world);
    const random = world.prngFor("ap");
    const telemetry = new Recorded();
    const holders = (options.holders ?? EU_AND_US).map((holder, index) => new Holder(timers, holder, index + 1));
    const disk = new SimDisk({ ...options.disk, pause: async () => await timers.sleep(diskMs) });

    const metadata = await world.run(openMetadata(options.kv ?? new SimKv(), "ap", { clock }));
    const counted = countingOpenBlobs(disk);
    const blobs = new Blobs({ disk: counted.disk, metadata, clock, random, telemetry, blobInlineBytesMax: 0 });
    const directory = directoryOf(metadata.self, holders, { clock, timers, random, telemetry });
    const alone = {
      membership: { members: () => [], onChanged: () => () => undefined },
      policy: { current: () => DEFAULT_POLICY },
    };
    const runtime = { clock, timers, telemetry };
    const paths = new Paths({ ...alone, ...runtime, directory, workers: new Workers(runtime) });
    const {
      fetchBlob: fetch,
      fetchRange,
      arrivals,
    } = createTransfers({
      ...alone,
      random,
      // With one connection, a blob comes in one stream, whose faults a `Holder` can place at any byte.
      maxConnections: 1,
      bucketNeighbours: { bucket: undefined, checked: async () => [] },
      paths,
      upstreamAccess: new UpstreamAccess({
        ...alone,
        directory,
        metadata,
        clock,
        timers,
        telemetry,
        isRescue: false,
        secrets: { read: () => undefined },
      }),
      disk,
      metadata,
      blobs,
      directory,
      clock,
      timers,
      telemetry,
    });
    directory.start();
    if (options.isNew !== true) await world.runFor(GREETED_BY_MS);
    const { openBlobs } = counted;
    const parts = { world, holders, disk, metadata, blobs, fetch, fetchRange, directory, telemetry, timers, openBlobs };
    return new PullingNode({ ...parts, paths, arrivals });
  }

  holder(name: string): Holder {
    const holder = this.holders.find(({ nodeInfo }) => nodeInfo.node === `${name}-1`);
    if (holder === undefined) throw new Error(`no holder called ${name}`);
    return holder;
  }

  /** Tells the node of `blob`, by an image of `REPO` that was pushed in `region`. The bytes are in `heldIn`. */
  async know(blob: Buffer, heldIn: readonly string[], region = "eu"): Promise<Digest> {
    const digest = fixtureDigest(blob);
    const layers = [{ mediaType: "application/octet-stream", digest, size: blob.length }];
    const author = await this.#authorIn(region);
    await this.world.run(push(author, imageNamed(digest, { layers })));
    await this.world.run(sync(author, this.metadata));
    for (const held of heldIn) this.holder(held).put(blob);
    return digest;
  }

  /** One store per region, because a second one of the same origin would give the same numbers to other ops. */
  async #authorIn(region: string): Promise<Metadata> {
    const author =
      this.#authors.get(region) ??
      (await this.world.run(openMetadata(new SimKv(), region, { clock: new SimClock(this.world) })));
    this.#authors.set(region, author);
    return author;
  }

  async open(digest: Digest): Promise<FetchedBlob> {
    return await this.world.run(this.fetch.open(REPO, digest, new AbortController().signal));
  }

  /** Opens a blob and reads it to the end. */
  async pull(digest: Digest): Promise<Buffer> {
    const blob = await this.open(digest);
    return await this.world.run(wholeOf(blob));
  }
}

/** Wraps a disk to count its open blobs. */
function countingOpenBlobs(disk: Disk): { readonly disk: Disk; readonly openBlobs: () => number } {
  let open = 0;
  const counted = {
    ...disk,
    open: async (digest: Digest): Promise<StoredBlob | undefined> => {
      const blob = await disk.open(digest);
      if (blob === undefined) return undefined;
      open += 1;
      return {
        ...blob,
        close: async () => {
          open -= 1;
          await blob.close();
        },
      };
    },
  };
  return { disk: counted, openBlobs: () => open };
}

function directoryOf(
  self: NodeIdentity,
  holders: readonly Holder[],
  ports: Pick<ConstructorParameters<typeof PeerDirectory>[0], "clock" | "timers" | "random" | "telemetry">,
): PeerDirectory {
  const links = new Map(holders.map((holder) => [holder.nodeInfo.advertise.peer, holder]));
  return new PeerDirectory({
    ...ports,
    handshake: {
      ...self,
      protocol: { min: 1, max: 1 },
      advertise: { registry: "http://ap:5000", peer: "ap:7000" },
      version: "1",
    },
    join: [...links.keys()],
    peers: { dial: (address) => links.get(address)?.link() ?? refusingLink({}) },
    fence: (cause) => {
      throw cause;
    },
    writeGate: new WriteGate(ports.telemetry),
  });
}

/** Reads `span` into one buffer, and calls `onChunk` after each chunk. */
export async function bytesIn(
  blob: FetchedBlob,
  span: ByteSpan,
  onChunk: (bytesSoFar: number) => Promise<void> = async () => {},
  signal = new AbortController().signal,
): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of blob.read(span, signal)) {
    chunks.push(Buffer.from(chunk));
    bytes += chunk.length;
    await onChunk(bytes);
  }
  return Buffer.concat(chunks);
}

export async function wholeOf(blob: FetchedBlob): Promise<Buffer> {
  return await bytesIn(blob, { start: 0, end: blob.size });
}
