/**
 * An S3 bucket in memory, which several nodes share. Each process gets a remote blob store on its own prefix, and
 * access to the prefixes of the others. Unlike a file, an object that is removed cannot be read to its end.
 */
import type { BlobStore, StoredBlob } from "../../nodes/ports/blob-store.ts";
import type { PrefixObject, SharedBucket } from "../../nodes/ports/shared-bucket.ts";
import { BlobStoreUnavailableError } from "../../shared/disk-errors.ts";
import { algorithmOf, type Digest, digestOf, hexOf, isDigest } from "../../shared/oci/digest.ts";
import { SimFile } from "./sim-file.ts";

type BucketOperation = "head" | "get" | "put" | "copy" | "delete" | "list" | "abort";

/** `client` is the prefix of the node that sent the request. */
export type BucketRequest = { readonly client: string; readonly operation: BucketOperation; readonly key: string };

export type BucketFaults = {
  /** Time from a request to its answer. The request takes effect halfway. */
  latencyMs: number;
  /** `down`: every request fails. `starting`: the server answers, but finds nothing and stores nothing. */
  outage: "down" | "starting" | undefined;
  /** The server has no server-side copy. */
  refusesCopies: boolean;
  refusesDeletes: boolean;
  /** Each node's credentials are limited to its own prefix. */
  isOwnPrefixOnly: boolean;
  /** Decides for each request whether it fails without effect, or takes effect and loses its answer. */
  strike: (request: BucketRequest) => "refused" | "unanswered" | undefined;
};

/** What a process brings along. */
export type BucketClient = {
  /** Ends in a slash. */
  readonly prefix: string;
  /** Whether the data directory records that the marker was written. The blob store sets it. */
  readonly directory: { isMarked: boolean };
  readonly isDead?: () => boolean;
};

const MARKER_PATH = "meridian-store";
const NONCE_PATH = "meridian-nonce-";

/** Returns the prefix of a node of the default cluster. */
export function prefixOf(node: string): string {
  return `meridian/${node}/`;
}

export function blobPathOf(digest: Digest): string {
  return `blobs/${algorithmOf(digest)}/${hexOf(digest).slice(0, 2)}/${hexOf(digest)}`;
}

function quarantinePathOf(digest: Digest): string {
  return `quarantine/${algorithmOf(digest)}-${hexOf(digest)}`;
}

export function describePath(path: string): Pick<PrefixObject, "kind" | "digest"> {
  if (path === MARKER_PATH || path.startsWith(NONCE_PATH)) return { kind: "marker", digest: undefined };
  const words = path.split(/[/-]/);
  const digest = `${words[1]}:${words.at(-1)}`;
  if (isDigest(digest) && path === blobPathOf(digest)) return { kind: "blob", digest };
  if (isDigest(digest) && path === quarantinePathOf(digest)) return { kind: "quarantined", digest };
  return { kind: "other", digest: undefined };
}

export class SimBucket {
  readonly name: string;
  readonly faults: BucketFaults = {
    latencyMs: 2,
    outage: undefined,
    refusesCopies: false,
    refusesDeletes: false,
    isOwnPrefixOnly: false,
    strike: () => undefined,
  };
  /** Every request so far, failed ones too. A test may empty it. */
  readonly requests: BucketRequest[] = [];
  /** Called just before a request stores or deletes an object. */
  onWrite: (request: BucketRequest) => void = () => undefined;
  readonly #delay: (delayMs: number) => Promise<void>;
  readonly #objects = new Map<string, { readonly file: SimFile; readonly stamp: string }>();
  #stamps = 0;

  /** Without a world, requests take no time. */
  constructor(world?: { readonly delay: (delayMs: number) => Promise<void> }, name = "bucket") {
    this.name = name;
    this.#delay = world?.delay ?? (async () => await Promise.resolve());
  }

  /** Returns the ports of one process. */
  connect(client: BucketClient): { readonly blobStore: BlobStore; readonly sharedBucket: SharedBucket } {
    let isConnected = false;
    const connect = async (): Promise<void> => {
      if (isConnected) return;
      if (client.directory.isMarked) await this.#expectMarker(client);
      else await this.#put(client, MARKER_PATH, new SimFile());
      client.directory.isMarked = true;
      isConnected = true;
    };
    return { blobStore: this.#blobStore(client, connect), sharedBucket: this.#sharedBucket(client, connect) };
  }

  /** The objects below `prefix`, in the order of their paths. */
  objects(prefix: string): readonly PrefixObject[] {
    const keys = [...this.#objects.keys()].filter((key) => key.startsWith(prefix)).toSorted();
    return keys.map((key) => {
      const path = key.slice(prefix.length);
      return { path, size: this.#objects.get(key)?.file.size ?? 0, ...describePath(path) };
    });
  }

  /** The sorted prefixes that have an object for the blob, intact or not. */
  prefixesWith(digest: Digest): readonly string[] {
    const path = blobPathOf(digest);
    return [...this.#objects.keys()]
      .flatMap((key) => (key.endsWith(path) ? [key.slice(0, -path.length)] : []))
      .toSorted();
  }

  /** The digest of the bytes that lie under the name `digest`; `undefined` when none do. */
  digestKept(prefix: string, digest: Digest): Digest | undefined {
    return this.#objects.get(prefix + blobPathOf(digest))?.file.digest(algorithmOf(digest));
  }

  /** Stores an object behind the nodes' back. */
  store(key: string, bytes: Uint8Array): void {
    this.#store(key, new SimFile(bytes));
  }

  /** Flips a bit of a blob. Returns whether there was one. */
  corrupt(prefix: string, digest: Digest): boolean {
    const key = prefix + blobPathOf(digest);
    const object = this.#objects.get(key);
    if (object !== undefined) this.#store(key, object.file.twisted());
    return object !== undefined;
  }

  /** Removes a blob behind the nodes' back. Returns whether there was one. */
  lose(prefix: string, digest: Digest): boolean {
    return this.#objects.delete(prefix + blobPathOf(digest));
  }

  #blobStore(client: BucketClient, connect: () => Promise<void>): BlobStore {
    const { prefix } = client;
    /** A blob counts as missing only while the marker is there, because a starting server finds nothing. */
    const find = async (digest: Digest): Promise<StoredBlob | undefined> => {
      const found = await this.#open(client, prefix + blobPathOf(digest));
      if (found !== undefined) return found;
      await connect();
      await this.#expectMarker(client);
      return await this.#open(client, prefix + blobPathOf(digest));
    };
    const remove = async (digest: Digest): Promise<void> => {
      const key = prefix + blobPathOf(digest);
      if (await this.#delete(client, key)) return;
      await connect();
      await this.#expectMarker(client);
      await this.#delete(client, key);
    };
    const list = async (): Promise<readonly PrefixObject[]> => await this.#list(client, prefix);
    return {
      isRemote: true,
      put: async (digest, staging) => {
        await staging.settle();
        const file = new SimFile();
        for await (const chunk of staging.read({ start: 0, end: staging.size() })) file.append(chunk);
        await connect();
        await this.#put(client, blobPathOf(digest), file);
      },
      open: find,
      stat: async (digest) => (await find(digest))?.size,
      stamp: async (digest) => (await find(digest))?.stamp,
      async *blobs() {
        for (const { kind, digest } of await list()) if (kind === "blob" && digest !== undefined) yield digest;
      },
      quarantine: async (digest) => {
        if ((await find(digest)) === undefined) return;
        await this.#copy(client, prefix + blobPathOf(digest), quarantinePathOf(digest));
        await remove(digest);
      },
      release: async (digest) => void (await this.#delete(client, prefix + quarantinePathOf(digest))),
      remove,
    };
  }

  #sharedBucket(client: BucketClient, connect: () => Promise<void>): SharedBucket {
    const list = async (prefix: string): Promise<readonly PrefixObject[]> => await this.#list(client, prefix);
    return {
      prefix: client.prefix,
      locationId: hexOf(digestOf(Buffer.from(`${this.name}/${client.prefix}`))),
      putNonce: async (nonce) => {
        await connect();
        await this.#put(client, NONCE_PATH + nonce, new SimFile());
      },
      hasNonce: async (prefix, nonce) => (await this.#open(client, prefix + NONCE_PATH + nonce)) !== undefined,
      stat: async (prefix, digest) => (await this.#open(client, prefix + blobPathOf(digest)))?.size,
      open: async (prefix, digest) => await this.#open(client, prefix + blobPathOf(digest)),
      copyFrom: async (prefix, digest) => {
        await connect();
        if (this.faults.refusesCopies) throw new BlobStoreUnavailableError("S3 copy failed (501 NotImplemented)");
        await this.#copy(client, prefix + blobPathOf(digest), blobPathOf(digest));
      },
      async *list(prefix) {
        yield* await list(prefix);
      },
      find: async (prefix, digest) => {
        const found: PrefixObject[] = [];
        for (const path of [blobPathOf(digest), quarantinePathOf(digest)]) {
          const blob = await this.#open(client, prefix + path);
          if (blob !== undefined) found.push({ path, size: blob.size, ...describePath(path) });
        }
        return found;
      },
      remove: async (prefix, path) => void (await this.#delete(client, prefix + path)),
      abortUploads: async (prefix) =>
        await this.#request(client, "abort", prefix, () => this.#expectAllowed(client, prefix)),
    };
  }

  async #expectMarker(client: BucketClient): Promise<void> {
    if ((await this.#open(client, client.prefix + MARKER_PATH)) !== undefined) return;
    throw new BlobStoreUnavailableError("the bucket lacks this node's marker");
  }

  async #open(client: BucketClient, key: string): Promise<StoredBlob | undefined> {
    const object = await this.#request(client, "head", key, () => this.#visible(client, key));
    if (object === undefined) return undefined;
    const get = async (): Promise<void> => {
      const isThere = await this.#request(client, "get", key, () => this.#visible(client, key) !== undefined);
      if (!isThere) throw new BlobStoreUnavailableError("S3 did not send the bytes that were asked for");
    };
    return {
      size: object.file.size,
      stamp: object.stamp,
      read: (span) => object.file.read(span, get),
      close: async () => await Promise.resolve(),
    };
  }

  async #list(client: BucketClient, prefix: string): Promise<readonly PrefixObject[]> {
    return await this.#request(client, "list", prefix, () => {
      this.#expectAllowed(client, prefix);
      return this.faults.outage === "starting" ? [] : this.objects(prefix);
    });
  }

  async #put(client: BucketClient, path: string, file: SimFile): Promise<void> {
    const key = client.prefix + path;
    await this.#request(client, "put", key, (request) => {
      if (this.faults.outage === "starting") throw new BlobStoreUnavailableError("S3 put failed (404 NoSuchBucket)");
      this.onWrite(request);
      this.#store(key, file);
    });
  }

  async #copy(client: BucketClient, sourceKey: string, path: string): Promise<void> {
    await this.#request(client, "copy", client.prefix + path, (request) => {
      const source = this.#visible(client, sourceKey);
      if (source === undefined) throw new BlobStoreUnavailableError("S3 copy failed (404 NoSuchKey)");
      this.onWrite(request);
      this.#store(request.key, source.file);
    });
  }

  /** Returns whether the server found the object. */
  async #delete(client: BucketClient, key: string): Promise<boolean> {
    return await this.#request(client, "delete", key, (request) => {
      this.#expectAllowed(client, key);
      if (this.faults.refusesDeletes) throw new BlobStoreUnavailableError("S3 delete failed (403 AccessDenied)");
      if (this.#visible(client, key) === undefined) return false;
      this.onWrite(request);
      return this.#objects.delete(key);
    });
  }

  async #request<Result>(
    client: BucketClient,
    operation: BucketOperation,
    key: string,
    serve: (request: BucketRequest) => Result,
  ): Promise<Result> {
    const travel = async (): Promise<void> => {
      await this.#delay(this.faults.latencyMs / 2);
      if (client.isDead?.() === true) throw new Error("the process that made this call has died");
    };
    const request = { client: client.prefix, operation, key };
    await travel();
    this.requests.push(request);
    const fault = this.faults.outage === "down" ? "refused" : this.faults.strike(request);
    if (fault === "refused") throw new BlobStoreUnavailableError(`S3 ${operation} failed (503 ServiceUnavailable)`);
    const result = serve(request);
    await travel();
    if (fault === "unanswered") throw new BlobStoreUnavailableError(`S3 ${operation} failed (ECONNRESET)`);
    return result;
  }

  #visible(client: BucketClient, key: string) {
    return this.faults.outage === "starting" || !this.#isAllowed(client, key) ? undefined : this.#objects.get(key);
  }

  #isAllowed({ prefix }: BucketClient, key: string): boolean {
    return !this.faults.isOwnPrefixOnly || key.startsWith(prefix);
  }

  #expectAllowed(client: BucketClient, key: string): void {
    if (!this.#isAllowed(client, key)) throw new BlobStoreUnavailableError("S3 failed (403 AccessDenied)");
  }

  #store(key: string, file: SimFile): void {
    this.#stamps += 1;
    this.#objects.set(key, { file, stamp: String(this.#stamps) });
  }
}
