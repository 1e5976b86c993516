/**
 * The image that a probe pushes and pulls, and a record of which parts the registry has stored. Its tag and content are
 * random, so they collide with nothing. Uploads are implemented here, because the registry client skips existing blobs,
 * retries failed uploads, and sends no chunks.
 */
import { randomBytes } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { invariant } from "../../../shared/invariant.ts";
import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { OCTET_STREAM } from "../../../shared/oci/media-types.ts";
import { parseTag, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";
import type { HttpSender } from "../../platform/registry-client/client.ts";
import type { ManifestContent } from "../../platform/registry-client/content.ts";
import { displayUrl, type HttpRequest } from "../../platform/registry-client/http/message.ts";
import { failureOf } from "../../platform/registry-client/http/response-failure.ts";
import { byTag, RegistryClient } from "../../platform/registry-client/registry-client.ts";
import { RemoteError } from "../../platform/registry-client/remote-error.ts";
import type { ImageReader } from "../images/image.ts";
import { sampleImage } from "../images/sample-image.ts";
import { manifestIn } from "../images/transfer.ts";
import { ContentMismatchError, verifyStream } from "../images/verify-stream.ts";
import { expectOwnLocation } from "./diagnose.ts";

const RANGE = { first: 500, last: 599 };
const PASSTHROUGH_HINT = "let the proxy neither cache nor change responses";

export type ProbeTarget = { readonly base: URL; readonly repo: RepositoryName };
type Parts = Readonly<Record<"config" | "smallLayer" | "largeLayer", SupportedDescriptor>>;
type Upload = { readonly session: URL; readonly blob: SupportedDescriptor; readonly isSent?: boolean };

export class ProbeImage {
  readonly target: ProbeTarget;
  readonly tag: Tag;
  readonly manifest: ManifestContent;
  readonly parts: Parts;
  /** Upload sessions that were opened, and neither finished nor cancelled. */
  readonly openUploads = new Set<URL>();
  readonly storedBlobs = new Set<Digest>();
  readonly #sample: ImageReader;
  /** Manifest pushes that were sent and not rejected with a 4xx. */
  #manifestPushes = 0;

  private constructor(target: ProbeTarget, tag: Tag, sample: ImageReader, manifest: ManifestContent) {
    const [config, smallLayer, largeLayer] = manifestIn(manifest).blobs;
    invariant(config !== undefined && smallLayer !== undefined && largeLayer !== undefined, "a sample has three blobs");
    this.target = target;
    this.tag = tag;
    this.manifest = manifest;
    this.parts = { config, smallLayer, largeLayer };
    this.#sample = sample;
  }

  static async create(target: ProbeTarget, layerBytes: number, signal: AbortSignal): Promise<ProbeImage> {
    const tag = parseTag(`meridian-probe-${randomBytes(8).toString("hex")}`);
    const sample = await sampleImage(tag, layerBytes);
    const [platform] = manifestIn(sample.root).children;
    invariant(platform !== undefined, "a sample has platforms");
    return new ProbeImage(target, tag, sample, await sample.manifest(platform, signal));
  }

  /** Whether the registry may hold the manifest: a push that timed out, or missed its write concern, may have stored it. */
  get isManifestSent(): boolean {
    return this.#manifestPushes > 0;
  }

  async uploadMonolithic(http: HttpSender, blob: SupportedDescriptor, signal: AbortSignal): Promise<void> {
    await this.finishUpload(http, { session: await this.startUpload(http, signal), blob }, signal);
  }

  /** Sends two chunks, and finishes the upload without a body. A node's session URL never changes. */
  async uploadInChunks(http: HttpSender, blob: SupportedDescriptor, signal: AbortSignal): Promise<void> {
    const all = await buffer(this.#sample.blob(blob, signal));
    const half = Math.ceil(all.length / 2);
    const session = await this.startUpload(http, signal);
    for (const start of [0, half]) {
      const bytes = all.subarray(start, start + half);
      const headers = { "content-type": OCTET_STREAM, "content-range": `${start}-${start + bytes.length - 1}` };
      const request = { method: "PATCH", url: session, headers, body: { kind: "bytes", bytes } } as const;
      const response = await this.#expect(http, request, [202], signal);
      response.discard();
      expectOwnLocation(request, response);
    }
    await this.finishUpload(http, { session, blob, isSent: true }, signal);
  }

  async startUpload(http: HttpSender, signal: AbortSignal): Promise<URL> {
    const request = { method: "POST", url: this.urlOf("blobs/uploads/") } as const;
    const response = await this.#expect(http, request, [202], signal);
    response.discard();
    // If the proxy has changed `Location`, the upload is cancelled by its identifier.
    const byId = new URL(`./${response.header("docker-upload-uuid")}`, request.url);
    const location = URL.parse(response.header("location") ?? byId, request.url);
    const session = location?.origin === byId.origin ? location : byId;
    this.openUploads.add(session);
    expectOwnLocation(request, response);
    return session;
  }

  async finishUpload(http: HttpSender, { session, blob, isSent = false }: Upload, signal: AbortSignal): Promise<void> {
    const url = new URL(session);
    url.searchParams.append("digest", blob.digest);
    const request = { method: "PUT", url, headers: { "content-type": OCTET_STREAM } } as const;
    const body = { kind: "stream", length: blob.size, open: () => this.#sample.blob(blob, signal) } as const;
    (await this.#expect(http, isSent ? request : { ...request, body }, [201], signal)).discard();
    this.openUploads.delete(session);
    this.storedBlobs.add(blob.digest);
  }

  async cancelUpload(http: HttpSender, session: URL, signal: AbortSignal): Promise<void> {
    (await this.#expect(http, { method: "DELETE", url: session }, [204, 404], signal)).discard();
    this.openUploads.delete(session);
  }

  async pushManifest(http: HttpSender, signal: AbortSignal): Promise<void> {
    const { base, repo } = this.target;
    this.#manifestPushes += 1;
    try {
      await new RegistryClient(base, http).putManifest(repo, byTag(this.tag), this.manifest, signal);
    } catch (cause) {
      const status = cause instanceof RemoteError ? (cause.status ?? 0) : 0;
      if (status >= 400 && status < 500) this.#manifestPushes -= 1;
      throw cause;
    }
  }

  async readRange(http: HttpSender, signal: AbortSignal): Promise<void> {
    const { smallLayer } = this.parts;
    const url = this.urlOf(`blobs/${smallLayer.digest}`);
    const headers = { range: `bytes=${RANGE.first}-${RANGE.last}` };
    const response = await this.#expect(http, { method: "GET", url, headers }, [200, 206], signal);
    if (response.status === 200) {
      response.discard();
      const what = "the proxy drops the Range header: the whole blob came back, so a broken pull cannot resume";
      throw alteredError(url, what, "let the proxy pass Range on");
    }
    const expected = (await buffer(this.#sample.blob(smallLayer, signal))).subarray(RANGE.first, RANGE.last + 1);
    if (!expected.equals(await response.bytes(smallLayer.size))) throw alteredError(url, "the range has other bytes");
  }

  /** Pulls the manifest by its tag, and then `blobs`. Checks every digest. */
  async pull(http: HttpSender, blobs: readonly SupportedDescriptor[], signal: AbortSignal): Promise<void> {
    const { base, repo } = this.target;
    const client = new RegistryClient(base, http, { explainsMisses: false });
    const { digest } = await client.manifest(repo, byTag(this.tag), signal, "pull");
    if (digest !== this.manifest.digest) {
      throw alteredError(
        this.urlOf(`manifests/${this.tag}`),
        `the tag names ${digest}, which the probe has not pushed`,
      );
    }
    for (const blob of blobs) {
      try {
        for await (const _ of verifyStream(blob, client.blob(repo, blob, signal))) signal.throwIfAborted();
      } catch (cause) {
        throw cause instanceof ContentMismatchError
          ? alteredError(this.urlOf(`blobs/${blob.digest}`), cause.message)
          : cause;
      }
    }
  }

  urlOf(rest: string): URL {
    return new URL(`/v2/${this.target.repo}/${rest}`, this.target.base);
  }

  async #expect(http: HttpSender, request: HttpRequest, statuses: readonly number[], signal: AbortSignal) {
    const response = await http.send({ ...request, scopes: [`repository:${this.target.repo}:pull,push`] }, signal);
    if (statuses.includes(response.status)) return response;
    throw await failureOf(request, response);
  }
}

function alteredError(url: URL, what: string, hint = PASSTHROUGH_HINT): RemoteError {
  return new RemoteError({ kind: "failed", what, where: `GET ${displayUrl(url)}`, hint });
}
