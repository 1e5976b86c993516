import { isSupported, type Platform } from "../../../shared/oci/descriptor.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import type { Manifest } from "../../../shared/oci/manifest.ts";
import { OCI_EMPTY, OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { isTag, type RepositoryName } from "../../../shared/oci/reference.ts";
import { type ContentKind, contentKindOf } from "../../../shared/security/content-kind.ts";
import { VERDICTS, type Verdict, verdictOf } from "../../../shared/security/verdict.ts";
import { formatManifestName } from "../../storage/images/images.ts";
import type { MetadataReader } from "../../storage/metadata/metadata-reader.ts";
import * as keys from "../../storage/schema/keys.ts";

export type Leaf = { readonly digest: Digest; readonly kind: ContentKind; readonly platform: Platform | undefined };

/** What scans and gates ask of the metadata of one repository. */
export class ImageReader {
  readonly repo: RepositoryName;
  readonly #reader: MetadataReader;

  constructor(reader: MetadataReader, repo: RepositoryName) {
    this.#reader = reader;
    this.repo = repo;
  }

  async manifest(digest: Digest): Promise<Manifest | undefined> {
    const record = await this.#reader.manifest(this.repo, digest);
    return record === undefined ? undefined : await this.#reader.presentParts(this.repo, record);
  }

  async verdict(digest: Digest): Promise<Verdict | undefined> {
    return verdictOf(await this.#reader.document(VERDICTS, formatManifestName({ repo: this.repo, digest })));
  }

  /** Returns the manifest itself, or for an index all that is below it and is no index. */
  async leavesOf(root: Digest): Promise<readonly Leaf[]> {
    const leaves: Leaf[] = [];
    const visited = new Map<Digest, Platform | undefined>([[root, undefined]]);
    for (const [digest, platform] of visited) {
      const manifest = await this.manifest(digest);
      if (manifest?.kind !== "index") leaves.push({ digest, platform, kind: contentKindOf(manifest) });
      else for (const entry of [...manifest.children, ...manifest.others]) visited.set(entry.digest, entry.platform);
    }
    return leaves;
  }

  /** Yields the manifests that name a blob or a manifest as one of their parts. */
  async *parentsOf(part: Digest): AsyncIterable<{ readonly digest: Digest; readonly kind: ContentKind }> {
    for (const digest of await this.#digestsIn(keys.namedBy(part, this.repo))) {
      const manifest = await this.manifest(digest);
      if (manifest !== undefined) yield { digest, kind: contentKindOf(manifest) };
    }
  }

  /**
   * Returns the subject of files that are merely attached to it, as by `oras attach`. A pusher can give anything a
   * subject, so what has a config or a tag, by which a deployment would find it, does not count.
   */
  async attachedTo(digest: Digest): Promise<Digest | undefined> {
    const manifest = await this.manifest(digest);
    if (manifest?.kind !== "image" || contentKindOf(manifest) === "image") return undefined;
    const { config, subject } = manifest;
    if (config.mediaType !== OCI_EMPTY || subject === undefined || !isSupported(subject)) return undefined;
    // The type is only a label, and in Docker's format runtimes do not look at it.
    if (config.digest !== digestOf(Buffer.from("{}")) || manifest.mediaType !== OCI_IMAGE_MANIFEST) return undefined;
    return (await this.#reader.tagsAt(this.repo, digest)).length === 0 ? subject.digest : undefined;
  }

  /** Returns where cosign puts signatures: the referrers, and the tag `sha256-HEX.sig`. */
  async signatureCandidatesOf(digest: Digest): Promise<readonly Digest[]> {
    const referrers = await this.#digestsIn(keys.referrersOf(this.repo, digest, undefined));
    const tag = `${digest.replace(":", "-")}.sig`;
    const tagged = isTag(tag) ? await this.#reader.tag(this.repo, tag) : undefined;
    return tagged === undefined ? referrers : [tagged.digest, ...referrers];
  }

  async #digestsIn(span: keys.KeySpan): Promise<readonly Digest[]> {
    return await Array.fromAsync(this.#reader.view.rows(span), ({ key }) => keys.digestPart(key, 2));
  }
}
