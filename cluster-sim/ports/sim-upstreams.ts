/** Other registries, in the time of the world. A test publishes content, sets faults and reads the log of requests. */
import type { MeridianApi, UpstreamChange, UpstreamDigests, UpstreamMove } from "../../nodes/ports/meridian-api.ts";
import type { UpstreamSource } from "../../nodes/ports/upstream-source.ts";
import type {
  RateLimit,
  UpstreamBlobRead,
  UpstreamManifest,
  UpstreamRangeRead,
  Upstreams,
} from "../../nodes/ports/upstreams.ts";
import { UpstreamError } from "../../shared/cluster/upstream-error.ts";
import type { JsonObject } from "../../shared/encoding/json.ts";
import { type Digest, digestOf, isDigest } from "../../shared/oci/digest.ts";
import { parseManifest, referrerDescriptorOf } from "../../shared/oci/manifest.ts";
import {
  parseRepositoryName,
  parseTag,
  type Reference,
  type RepositoryName,
  type Tag,
} from "../../shared/oci/reference.ts";
import { fixtureDigest } from "../fixture-digest.ts";
import { HubLink } from "../network/hub-link.ts";
import type { World } from "../world.ts";
import { HubPort } from "./hub-port.ts";
import { SimClock } from "./sim-clock.ts";
import { SimTimers } from "./sim-timers.ts";

const NO_DELTAS: Pick<MeridianApi, "deltaStatus" | "readDelta"> = {
  deltaStatus: async () => ({ state: "unavailable" }),
  readDelta: () => {
    throw new UpstreamError("missing", "it computes no deltas");
  },
};

const CHUNK_BYTES = 64 * 1024;
const KEEP_ALIVE_MS = 15_000;
const SILENCE_MS = 24 * 3_600_000;

export type UpstreamRequest = {
  readonly node: string;
  readonly call: Exclude<keyof Upstreams | keyof MeridianApi, "meridianApi" | "rateLimit" | "loginFor" | "isMeridian">;
  readonly remote: string;
  /** The tag or digest; empty for a list of tags. */
  readonly name: string;
};

/** `silent` never answers. The last three concern only the body of a blob. */
export type UpstreamFault = UpstreamError | "silent" | "wrong-bytes" | "short" | "endless";

/** `turn` resolves when the bodies before it on its connection have ended, or it is aborted. */
type Body = UpstreamBlobRead & { readonly until?: number; readonly turn?: Promise<unknown> };

type Repository = {
  readonly tags: Map<Tag, Digest>;
  readonly manifests: Map<Digest, UpstreamManifest>;
  readonly blobs: Map<Digest, Uint8Array>;
};

export class SimUpstream {
  readonly requests: UpstreamRequest[] = [];
  roundTripMs = 40;
  /** Of each body. */
  bytesPerMs = 50_000;
  /** If set, a list of tags comes in pages of one tag, which take this long each. */
  tagPageMs: number | undefined;
  rateLimit: RateLimit | undefined;
  /** Is asked before each answer, and before each chunk of a blob with its offset. */
  fault: (request: UpstreamRequest, offset: number) => UpstreamFault | undefined = () => undefined;
  hasCatalog = true;
  isMeridian = false;
  /** Names that its lists of repositories and tags leave out. */
  readonly unlisted = new Set<string>();
  /** By `NAME:TAG`, newest first. */
  readonly #histories = new Map<string, Omit<UpstreamMove, "isCurrent">[]>();
  readonly #changes: { readonly atMs: number; readonly change: UpstreamChange }[] = [];
  #changed = new AbortController();
  readonly #world: World;
  readonly #timers: SimTimers;
  readonly #clock: SimClock;
  readonly #repositories = new Map<string, Repository>();
  /** Resolves when the last read on each numbered connection has ended. */
  readonly #connections = new Map<string, Promise<unknown>>();
  readonly #sentBytes = new Map<Digest, number>();

  constructor(world: World) {
    this.#world = world;
    this.#timers = new SimTimers(world);
    this.#clock = new SimClock(world);
  }

  /** How many numbered connections have been used. */
  get connections(): number {
    return this.#connections.size;
  }

  get names(): readonly RepositoryName[] {
    return [...this.#repositories.keys()].filter((name) => !this.unlisted.has(name)).map(parseRepositoryName);
  }

  /** `image` is `NAME` or `NAME:TAG`. */
  publish(image: string, bytes: Uint8Array, blobs: readonly Uint8Array[] = []): Digest {
    const [remote = "", tag] = image.split(":");
    const repository = this.#repositories.getOrInsert(remote, {
      tags: new Map(),
      manifests: new Map(),
      blobs: new Map(),
    });
    const digest = digestOf(bytes);
    repository.manifests.set(digest, { digest, bytes, mediaType: parseManifest(bytes, undefined).mediaType });
    for (const blob of blobs) repository.blobs.set(fixtureDigest(blob), blob);
    if (tag !== undefined) repository.tags.set(parseTag(tag), digest);
    if (tag !== undefined) this.#noteMove(image, digest);
    this.#announce(remote, {});
    return digest;
  }

  /** Makes a published repository answer for the blob with `bytes`, whatever their digest. */
  forge(remote: string, digest: Digest, bytes: Uint8Array): void {
    this.#repositories.get(remote)?.blobs.set(digest, bytes);
  }

  /** Removes a repository (`NAME`), a tag (`NAME:TAG`), or the manifest or blob with these bytes. */
  withdraw(image: string, bytes?: Uint8Array): void {
    const [remote = "", tag] = image.split(":");
    const repository = this.#repositories.get(remote);
    if (bytes !== undefined) {
      repository?.manifests.delete(digestOf(bytes));
      repository?.blobs.delete(digestOf(bytes));
    } else if (tag === undefined) this.#repositories.delete(remote);
    else repository?.tags.delete(parseTag(tag));
    if (tag !== undefined) this.#noteMove(image, undefined);
    this.#announce(remote, bytes === undefined ? {} : { removed: digestOf(bytes) });
  }

  /** Forgets the last move of `NAME:TAG`, as if a node that lacks it answered from now on. */
  forgetMove(image: string): void {
    const [remote = "", tag = ""] = image.split(":");
    this.#histories.get(image)?.shift();
    const before = this.historyOf(image)[0]?.to ?? "";
    if (isDigest(before)) this.#repositories.get(remote)?.tags.set(parseTag(tag), before);
  }

  historyOf(image: string): readonly UpstreamMove[] {
    return (this.#histories.get(image) ?? []).map(({ to, atMs }, index) => ({ to, atMs, isCurrent: index === 0 }));
  }

  #noteMove(image: string, to: Digest | undefined): void {
    this.#histories.getOrInsert(image, []).unshift({ to, atMs: this.#clock.wallMs() });
  }

  async *changes(node: string, agoMs: number, signal: AbortSignal): AsyncGenerator<UpstreamChange | undefined> {
    const request = { node, call: "changes", remote: "", name: "" } as const;
    await this.answer(request, signal);
    let position = this.#changes.filter(({ atMs }) => atMs < this.#world.nowMs - agoMs).length;
    while (!signal.aborted) {
      const woken = AbortSignal.any([signal, this.#changed.signal]);
      await this.#applyFault(request, 0, signal);
      yield undefined;
      for (; position < this.#changes.length; position += 1) yield this.#changes[position]?.change;
      await this.#timers.sleep(KEEP_ALIVE_MS, woken).catch(() => undefined);
    }
  }

  #announce(remote: string, change: Omit<UpstreamChange, "remote">): void {
    if (!this.isMeridian) return;
    this.#changes.push({ atMs: this.#world.nowMs, change: { ...change, remote: parseRepositoryName(remote) } });
    this.#changed.abort();
    this.#changed = new AbortController();
  }

  /** Refuses every request, and breaks the bodies that are being sent. */
  kill(): void {
    this.fault = () => new UpstreamError("unreachable", "connection refused");
  }

  mend(): void {
    this.fault = () => undefined;
  }

  sentBytes(blob: Uint8Array): number {
    return this.#sentBytes.get(fixtureDigest(blob)) ?? 0;
  }

  async answer(request: UpstreamRequest, signal: AbortSignal): Promise<Repository | undefined> {
    this.requests.push(request);
    await this.#timers.sleep(this.roundTripMs, signal);
    await this.#applyFault(request, 0, signal);
    return this.#repositories.get(request.remote);
  }

  async sendPages(count: number, signal: AbortSignal, onProgress?: () => void): Promise<void> {
    for (let page = 0; page < count && this.tagPageMs !== undefined; page += 1) {
      await this.#timers.sleep(this.tagPageMs, signal);
      onProgress?.();
    }
  }

  async *send(
    request: UpstreamRequest,
    { digest, offset, until = Number.POSITIVE_INFINITY, turn }: Body,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const blob = (await this.answer(request, signal))?.blobs.get(digest);
    if (blob === undefined) throw new UpstreamError("missing", "404 blob unknown");
    if (turn !== undefined) await turn;
    for (let at = offset; at < until; at += CHUNK_BYTES) {
      const fault = await this.#applyFault(request, at, signal);
      const end = Math.min(at + CHUNK_BYTES, until, blob.length - (fault === "short" ? 1 : 0));
      const chunk = fault === "endless" ? Buffer.alloc(CHUNK_BYTES) : Buffer.from(blob.subarray(at, end));
      if (chunk.length === 0) return;
      if (fault === "wrong-bytes") chunk.writeUInt8(chunk.readUInt8(0) ^ 1, 0);
      await this.#timers.sleep(chunk.length / this.bytesPerMs, signal);
      this.#sentBytes.set(digest, (this.#sentBytes.get(digest) ?? 0) + chunk.length);
      yield chunk;
    }
  }

  /** As in HTTP/1.1, a connection carries one body at a time. `process` tells the nodes and their restarts apart. */
  async *sendRange(
    request: UpstreamRequest,
    read: UpstreamRangeRead,
    process: number,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const key = `${process} ${read.connection}`;
    const earlier = this.#connections.get(key) ?? Promise.resolve();
    const ended = Promise.withResolvers<undefined>();
    const free = earlier.then(async () => await ended.promise);
    if (read.connection !== undefined) this.#connections.set(key, free);
    const end = (): void => ended.resolve(undefined);
    signal.addEventListener("abort", end);
    try {
      const turn = Promise.race([earlier, ended.promise]);
      yield* this.send(request, { ...read, offset: read.span.start, until: read.span.end, turn }, signal);
    } finally {
      signal.removeEventListener("abort", end);
      end();
    }
  }

  async #applyFault(request: UpstreamRequest, offset: number, signal: AbortSignal): Promise<UpstreamFault | undefined> {
    const fault = this.fault(request, offset);
    if (fault instanceof UpstreamError) throw fault;
    if (fault === "silent") await this.#timers.sleep(SILENCE_MS, signal);
    return fault;
  }
}

export class SimUpstreams {
  readonly #world: World;
  readonly #upstreams = new Map<string, SimUpstream>();
  readonly #hubLinks = new Map<string, HubLink>();
  #processes = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Returns the registry at an origin, which is empty at first. */
  at(url: string): SimUpstream {
    return this.#upstreams.getOrInsertComputed(url, () => new SimUpstream(this.#world));
  }

  /** From its next start on, the node reaches simulated nodes through this link, at any origin. */
  hubLinkOf(edge: string): HubLink {
    return this.#hubLinks.getOrInsertComputed(edge, () => new HubLink(this.#world));
  }

  /** A process that has crashed gets no more answers. */
  portOf(node: string, hasCrashed = (): boolean => false): Upstreams {
    const link = this.#hubLinks.get(node);
    return link === undefined ? this.#scriptedPortOf(node, hasCrashed) : new HubPort(link, hasCrashed);
  }

  #scriptedPortOf(node: string, hasCrashed: () => boolean): Upstreams {
    this.#processes += 1;
    const process = this.#processes;
    const { whileAlive, stream } = crashGuards(hasCrashed);
    const ask = async (
      { url, remote }: UpstreamSource,
      call: UpstreamRequest["call"],
      name: string,
      signal: AbortSignal,
    ) => await whileAlive(this.at(url).answer({ node, call, remote, name }, signal));
    return {
      resolve: async (source, reference, signal) =>
        manifestIn(await ask(source, "resolve", nameOf(reference), signal), reference)?.digest,
      manifest: async (source, reference, signal) =>
        manifestIn(await ask(source, "manifest", nameOf(reference), signal), reference),
      blobSize: async (source, digest, signal) =>
        (await ask(source, "blobSize", digest, signal))?.blobs.get(digest)?.length,
      readBlob: ({ url, remote }, read, signal) =>
        stream(this.at(url).send({ node, call: "readBlob", remote, name: read.digest }, read, signal)),
      readRange: ({ url, remote }, read, signal) =>
        stream(this.at(url).sendRange({ node, call: "readRange", remote, name: read.digest }, read, process, signal)),
      tags: async (source, signal, onProgress) => {
        const upstream = this.at(source.url);
        const all = (await ask(source, "tags", "", signal))?.tags.keys().toArray();
        const tags = all?.filter((tag) => !upstream.unlisted.has(tag)).toSorted();
        if (upstream.tagPageMs !== undefined) {
          await whileAlive(upstream.sendPages(tags?.length ?? 0, signal, onProgress));
        }
        return tags;
      },
      referrers: async (source, subject, signal) =>
        referrersIn(await ask(source, "referrers", subject, signal), subject),
      catalog: async ({ url }, signal) => {
        await whileAlive(this.at(url).answer({ node, call: "catalog", remote: "", name: "" }, signal));
        return this.at(url).hasCatalog ? this.at(url).names : undefined;
      },
      isMeridian: (url) => this.at(url).isMeridian,
      meridianApi: {
        ...NO_DELTAS,
        digests: async (source, signal) => {
          const repository = await ask(source, "digests", "", signal);
          return repository && digestsIn(repository);
        },
        tombstone: async (source, { name }, signal) => {
          await ask(source, "tombstone", name, signal);
        },
        history: async (source, tag, signal) => {
          await ask(source, "history", tag, signal);
          return this.at(source.url).historyOf(`${source.remote}:${tag}`);
        },
        upstreamsOf: async ({ url }, signal) => {
          await whileAlive(this.at(url).answer({ node, call: "upstreamsOf", remote: "", name: "" }, signal));
          return [];
        },
        changes: ({ url }, agoMs, signal) => stream(this.at(url).changes(node, agoMs, signal)),
        blocks: async () => undefined,
        report: async () => undefined,
      },
      rateLimit: (url) => this.at(url).rateLimit,
      loginFor: () => undefined,
    };
  }
}

/** Wraps answers and streams, so that they never arrive once the process has crashed. */
function crashGuards(hasCrashed: () => boolean) {
  const whileAlive = async <Answer>(answer: Promise<Answer>): Promise<Answer> => {
    try {
      return await answer;
    } finally {
      if (hasCrashed()) await Promise.withResolvers<never>().promise;
    }
  };
  const stream = <Item>(items: AsyncGenerator<Item>): AsyncIterable<Item> => ({
    [Symbol.asyncIterator]: () => ({
      next: async () => await whileAlive(items.next()),
      return: async () => await items.return(undefined),
    }),
  });
  return { whileAlive, stream };
}

function nameOf(reference: Reference): string {
  return reference.kind === "tag" ? reference.tag : reference.digest;
}

function manifestIn(repository: Repository | undefined, reference: Reference): UpstreamManifest | undefined {
  const digest = reference.kind === "tag" ? repository?.tags.get(reference.tag) : reference.digest;
  return digest === undefined ? undefined : repository?.manifests.get(digest);
}

function referrersIn(repository: Repository | undefined, subject: Digest): readonly JsonObject[] {
  return [...(repository?.manifests.values() ?? [])].flatMap(({ digest, mediaType, bytes }) => {
    const manifest = parseManifest(bytes, mediaType);
    return manifest.subject?.digest === subject ? [referrerDescriptorOf(manifest, digest, bytes.length)] : [];
  });
}

function digestsIn({ tags, manifests }: Repository): UpstreamDigests {
  const referrers = [...manifests.values()].flatMap(({ digest, mediaType, bytes }) => {
    const subject = parseManifest(bytes, mediaType).subject?.digest ?? "";
    return isDigest(subject) ? [{ subject, digest }] : [];
  });
  return { tags: [...tags].map(([tag, digest]) => ({ tag, digest })), referrers };
}
