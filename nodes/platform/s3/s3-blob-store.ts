/**
 * The blob store on an S3 bucket. Each node has a prefix of its own, laid out like a data directory:
 *
 *   blobs/sha256/ab/ab12…     committed blobs, named by digest
 *   quarantine/sha256-ab12…   blobs that failed digest verification
 *   meridian-store            a marker, written before the first blob
 *
 * A server that is still starting, or is not the one that has the blobs, answers 404 for everything. So a 404 counts
 * as a missing blob only while the marker is there, and as an outage otherwise.
 */
import { GetObjectCommand } from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import type { S3Config } from "../../../shared/config/sections/s3.ts";
import { algorithmOf, type Digest, digestOf, hexOf, isDigest } from "../../../shared/oci/digest.ts";
import type { BlobStore, FirstRead, StoredBlob, StreamingPut } from "../../ports/blob-store.ts";
import type { Staging } from "../../ports/staging.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { inMemory } from "../../storage/blobs/blob-cache.ts";
import { relativeBlobPath } from "../blobs/blob-directories.ts";
import { systemClock } from "../system/system-clock.ts";
import { Bucket, ignoreNotFound, type ObjectName } from "./bucket.ts";
import { Download, headOf, type ObjectHead } from "./download.ts";
import { type MultipartUpload, ObjectWriter } from "./object-writer.ts";
import type { ObjectSource } from "./part-checksums.ts";
import { readObject } from "./read-object.ts";
import { StreamingUpload } from "./streaming-upload.ts";

const MARKER = "meridian-store";
const PRESIGN_MINUTES_MAX = 20;

export type S3BlobStoreOptions = {
  readonly config: S3Config;
  /** This node's prefix, which ends in a slash. */
  readonly prefix: string;
  readonly telemetry: Telemetry;
  /** Whether an earlier process has written the marker. */
  readonly isMarked: boolean;
  /** Records durably that the marker is written. */
  readonly onMarked: () => Promise<void>;
  /** Keys per page of a list; the server's maximum by default. */
  readonly pageSize?: number;
};

export class S3BlobStore implements BlobStore {
  readonly isRemote = true;
  readonly #options: S3BlobStoreOptions;
  readonly #bucket: Bucket;
  readonly #writer: ObjectWriter;
  #connecting: Promise<void> | undefined;

  /** Makes no request, so that a node can start during an S3 outage. */
  constructor(options: S3BlobStoreOptions) {
    this.#options = options;
    this.#bucket = new Bucket(options.config, options.telemetry);
    this.#writer = new ObjectWriter(this.#bucket);
  }

  /** Checks or writes the marker object. Success is cached; a failure is retried by the next call. */
  async connect(): Promise<void> {
    this.#connecting ??= (this.#options.isMarked ? this.#expectMarker() : this.#mark()).catch((cause: unknown) => {
      this.#connecting = undefined;
      throw cause;
    });
    await this.#connecting;
  }

  readonly put = async (digest: Digest, staging: Staging): Promise<void> => {
    await staging.settle();
    await this.upload(digest, { size: staging.size(), read: (span) => staging.read(span) });
  };

  readonly beginPut = (digest: Digest, staging: Staging, declaredBytes: number | undefined): StreamingPut => {
    const begin = async (): Promise<MultipartUpload> => {
      await this.connect();
      return await this.#writer.begin(this.#blob(digest));
    };
    const upload = new StreamingUpload({ digest, staging, declaredBytes, begin, clock: systemClock });
    return {
      advance: async () => await upload.advance(),
      commit: async () => {
        // A delete since the upload began, as by garbage collection, may take precedence although the completion
        // succeeds: "Concurrent multipart upload operations" in the S3 user guide.
        const isStored = (await upload.complete()) && (await this.stat(digest)) === staging.size();
        if (!isStored) await this.put(digest, staging);
      },
      [Symbol.dispose]: () => void upload.close(),
    };
  };

  /** Like `put`, from any source. */
  async upload(digest: Digest, source: ObjectSource): Promise<void> {
    await this.connect();
    await this.#writer.put(this.#blob(digest), source, digest);
  }

  readonly open = async (digest: Digest, first?: FirstRead): Promise<StoredBlob | undefined> => {
    const { redirect } = this.#options.config;
    const object = this.#blob(digest);
    const prefetches =
      first !== undefined && first.span.start < first.span.end && !(redirect && first.mayRedirect === true);
    const download = prefetches ? await Download.start(this.#bucket, object, first.span) : undefined;
    if (download?.head === undefined) download?.close();
    const head = download?.head ?? (await this.#find(digest));
    if (head === undefined) return undefined;
    return {
      ...head,
      ...readObject(this.#bucket, object, download),
      ...(redirect ? { url: async () => await this.#presign(object) } : {}),
    };
  };

  readonly stat = async (digest: Digest): Promise<number | undefined> => (await this.#find(digest))?.size;

  readonly stamp = async (digest: Digest): Promise<string | undefined> => (await this.#find(digest))?.stamp;

  readonly blobs = (): AsyncIterable<Digest> => this.#list();

  readonly quarantine = async (digest: Digest): Promise<void> => {
    const head = await this.#find(digest);
    if (head === undefined) return;
    await this.#writer.copy(this.#blob(digest), this.#quarantineObject(digest), head.size);
    await this.remove(digest);
  };

  readonly release = async (digest: Digest): Promise<void> => await this.#delete(this.#quarantineObject(digest));

  readonly remove = async (digest: Digest): Promise<void> => await this.#delete(this.#blob(digest));

  /** Frees the parts of this node's unfinished multipart uploads, and returns the number of uploads. */
  async abortAbandoned(): Promise<number> {
    return await this.#writer.abortAbandoned(this.#options.prefix);
  }

  close(): void {
    this.#bucket.close();
  }

  async *#list(): AsyncGenerator<Digest, void> {
    const { prefix, pageSize } = this.#options;
    let token: string | undefined;
    do {
      const input = {
        Bucket: this.#bucket.name,
        Prefix: `${prefix}blobs/`,
        MaxKeys: pageSize,
        ContinuationToken: token,
      };
      const page = await this.#bucket.request("list", async (client) => await client.listObjectsV2(input));
      for (const { Key = "" } of page.Contents ?? []) {
        const [algorithm, , hex] = Key.split("/").slice(-3);
        const digest = `${algorithm}:${hex}`;
        if (isDigest(digest) && this.#blob(digest).Key === Key) yield digest;
      }
      token = page.IsTruncated === true ? page.NextContinuationToken : undefined;
    } while (token !== undefined);
  }

  async #find(digest: Digest): Promise<ObjectHead | undefined> {
    const found = await this.#head(this.#blob(digest));
    if (found !== undefined) return found;
    await this.connect();
    await this.#expectMarker();
    // The server may have finished starting between the two requests.
    return await this.#head(this.#blob(digest));
  }

  async #head(object: ObjectName): Promise<ObjectHead | undefined> {
    const head = await this.#bucket.request(
      "head",
      async (client) => await client.headObject(object).catch(ignoreNotFound),
    );
    return head === undefined ? undefined : headOf(head);
  }

  async #mark(): Promise<void> {
    const text = Buffer.from("A Meridian node keeps its blobs here, and needs this object.\n");
    await this.#writer.put(this.#object(MARKER), inMemory(text), digestOf(text));
    await this.#options.onMarked();
  }

  async #expectMarker(): Promise<void> {
    const marker = this.#object(MARKER);
    if ((await this.#head(marker)) !== undefined) return;
    throw this.#bucket.unavailable("the bucket lacks this node's marker", `no object ${marker.Key}`);
  }

  async #delete(object: ObjectName): Promise<void> {
    await this.#bucket.request("delete", async (client) => await client.deleteObject(object).catch(ignoreNotFound));
  }

  async #presign(object: ObjectName): Promise<string> {
    return await this.#bucket.request("presign", async (client) => {
      // A presigned URL expires with the credentials that signed it, regardless of `expiresIn`.
      const endMs = (await client.config.credentials()).expiration?.getTime() ?? Number.POSITIVE_INFINITY;
      const minutes = Math.max(1, Math.min(PRESIGN_MINUTES_MAX, Math.floor((endMs - Date.now()) / 60_000)));
      return await getSignedUrl(client, new GetObjectCommand(object), { expiresIn: minutes * 60 });
    });
  }

  #blob(digest: Digest): ObjectName {
    return this.#object(relativeBlobPath(digest));
  }

  #quarantineObject(digest: Digest): ObjectName {
    return this.#object(`quarantine/${algorithmOf(digest)}-${hexOf(digest)}`);
  }

  #object(path: string): ObjectName {
    return { Bucket: this.#bucket.name, Key: this.#options.prefix + path };
  }
}
