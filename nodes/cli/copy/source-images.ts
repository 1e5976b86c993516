/**
 * Reads source images with few manifest GETs, which count against Docker Hub's rate limit. A HEAD is free and returns
 * the digest; if the target has that digest, the manifest is read there. Nothing is read twice.
 *
 * A manifest still costs a GET in every run if the source's HEAD fails or has no digest, if the target withholds it,
 * or if it is never copied, like an index under `--platform`.
 */
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { ManifestContent } from "../../platform/registry-client/content.ts";
import { listReferrers, type Repository } from "../../platform/registry-client/referrers.ts";
import { byDigest, byTag } from "../../platform/registry-client/registry-client.ts";
import type { AttachmentFinder, AttachmentRef, ImageReader } from "../images/image.ts";
import { readerOf } from "../remote/registry-image.ts";
import { EXIT, hasExitCode, ignoreErrors } from "../terminal/cli-error.ts";
import type { AttachmentSource } from "./attachment-copy.ts";
import { attachmentsOf } from "./attachments.ts";
import { rebuildReferrersList } from "./rebuild-referrers-list.ts";

/** Errors with which a target may withhold a manifest, as for a security gate. Harbor's maps to `conflict`. */
const UNREADABLE = [EXIT.notFound, EXIT.denied, EXIT.conflict];

export class SourceImages implements AttachmentSource {
  readonly #source: Repository;
  readonly #target: Repository | undefined;
  readonly #purpose: "read" | "inspect";
  readonly #signal: AbortSignal;
  readonly #manifests = new Map<Digest, Promise<ManifestContent>>();
  readonly #attachments = new Map<Digest, Promise<readonly AttachmentRef[]>>();

  /** `target` is absent in a pull. With the purpose `inspect`, a Meridian lists attachments without its upstream. */
  constructor(
    source: Repository,
    target: Repository | undefined,
    signal: AbortSignal,
    purpose: "read" | "inspect" = "read",
  ) {
    this.#purpose = purpose;
    this.#source = source;
    this.#target = target;
    this.#signal = signal;
  }

  get name(): string {
    return `${this.#source.client.host}/${this.#source.repo}`;
  }

  refusal(): string | undefined {
    return this.#source.client.referrersRefusal(this.#source.repo);
  }

  async byTag(tag: Tag): Promise<ImageReader> {
    const { client, repo } = this.#source;
    // Skip the HEAD if the source has no rate limit. If HEAD is denied, fall through: the GET's error has a body.
    const found = this.#isSourceUnmetered
      ? undefined
      : await ignoreErrors([EXIT.denied], client.find(repo, byTag(tag), this.#signal, "read"));
    return this.#readerOf(await this.#manifestByTag(tag, found?.digest));
  }

  async byDigest(digest: Digest): Promise<ImageReader> {
    return this.#readerOf(await this.#manifest(digest));
  }

  async attachmentsOf(image: ImageReader): Promise<readonly AttachmentRef[]> {
    const { client, repo } = this.#source;
    const purpose = this.#purpose;
    const findTag = async (tag: Tag): Promise<ManifestContent | undefined> => {
      const digest = await finder.digestOf(tag, this.#signal);
      return digest === undefined ? undefined : await this.#manifestByTag(tag, digest);
    };
    const finder: AttachmentFinder = {
      referrersOf: async (subject, signal) => await listReferrers({ client, repo, purpose }, subject, findTag, signal),
      digestOf: async (tag, signal) => (await client.find(repo, byTag(tag), signal, purpose))?.digest,
    };
    return await this.#attachments.getOrInsertComputed(
      image.root.digest,
      async () => await attachmentsOf(finder, image, this.#signal),
    );
  }

  get #isSourceUnmetered(): boolean {
    return this.#source.client.isMeridian && !this.#source.client.isMetered;
  }

  #readerOf(root: ManifestContent): ImageReader {
    return readerOf(this.#source, root, async ({ digest }) => await this.#manifest(digest));
  }

  async #manifestByTag(tag: Tag, digest: Digest | undefined): Promise<ManifestContent> {
    const cached =
      digest === undefined
        ? undefined
        : ((await this.#manifests.get(digest)) ??
          (await this.#readAtTarget(digest)) ??
          (await this.#rebuiltList(tag, digest)));
    const content = cached ?? (await this.#source.client.manifest(this.#source.repo, byTag(tag), this.#signal, "read"));
    this.#manifests.set(content.digest, Promise.resolve(content));
    return content;
  }

  async #manifest(digest: Digest): Promise<ManifestContent> {
    const { client, repo } = this.#source;
    return await this.#manifests.getOrInsertComputed(
      digest,
      async () =>
        (await this.#readAtTarget(digest)) ?? (await client.manifest(repo, byDigest(digest), this.#signal, "read")),
    );
  }

  async #readAtTarget(digest: Digest): Promise<ManifestContent | undefined> {
    if (this.#isSourceUnmetered || this.#target === undefined) return undefined;
    const { client, repo } = this.#target;
    const found = await ignoreErrors(UNREADABLE, client.find(repo, byDigest(digest), this.#signal)).catch(
      (cause: unknown) => {
        // The target lists the manifest but cannot fetch its content. Read it from the source, which also repairs it.
        if (client.isMeridian && hasExitCode(cause, EXIT.unreachable)) return undefined;
        throw cause;
      },
    );
    if (found === undefined || client.isMetered) return undefined;
    return await ignoreErrors(UNREADABLE, client.manifest(repo, byDigest(digest), this.#signal));
  }

  async #rebuiltList(tag: Tag, digest: Digest): Promise<ManifestContent | undefined> {
    const subject = tag.replace("-", ":");
    if (!isDigest(subject) || this.#target === undefined) return undefined;
    const entries = await ignoreErrors(
      UNREADABLE,
      this.#target.client.referrers(this.#target.repo, subject, this.#signal),
    );
    return rebuildReferrersList(entries ?? [], digest);
  }
}
