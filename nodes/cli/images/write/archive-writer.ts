/**
 * Writes an image as a tar archive of an OCI layout, which keeps its digest. A Docker archive is the same with a
 * `manifest.json` for `docker load`, as Docker itself writes it since version 25.
 */
import { existsSync } from "node:fs";
import { type FileHandle, open, rename, rm } from "node:fs/promises";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { pack } from "tar-stream";
import { Mutex } from "../../../../shared/collections/mutex.ts";
import type { JsonObject } from "../../../../shared/encoding/json.ts";
import { type Descriptor, isSupported } from "../../../../shared/oci/descriptor.ts";
import type { BlobToUpload, ManifestContent } from "../../../platform/registry-client/content.ts";
import { tempPathOf } from "../../shared-file.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { withFileFailure } from "../../terminal/file-failure.ts";
import type { AttachmentStore, LayoutWriter } from "../image.ts";
import { blobName } from "../read/image-files.ts";
import { FULL_NAME, REF_NAME } from "../read/oci-layout.ts";
import type { FileLocation } from "../source-name.ts";
import { manifestIn } from "../transfer.ts";
import { attachmentAnnotations, INDEX_HEADER, indexEntry, LAYOUT_MARKER } from "./layout-writer.ts";

/** `location.reference` becomes the name of the image. @throws {CliError} */
export async function createArchive(location: FileLocation): Promise<LayoutWriter> {
  const { path } = location;
  refuseExisting(path);
  const tempPath = tempPathOf(path);
  return new ArchiveWriter(location, tempPath, await withFileFailure(path, open(tempPath, "wx", 0o644)));
}

class ArchiveWriter implements LayoutWriter {
  readonly #location: FileLocation;
  readonly #tempPath: string;
  readonly #file: FileHandle;
  readonly #tar = pack();
  readonly #saved: Promise<void>;
  readonly #written = new Set<string>();
  readonly #attachmentEntries: JsonObject[] = [];
  /** Serializes concurrent `putBlob` calls, because an archive is a single stream. */
  readonly #mutex = new Mutex();

  constructor(location: FileLocation, tempPath: string, file: FileHandle) {
    this.#location = location;
    this.#tempPath = tempPath;
    this.#file = file;
    this.#saved = withFileFailure(location.path, file.writeFile(Readable.from(this.#tar)));
    // Avoid an unhandled rejection: the next method call awaits this promise and throws its error.
    this.#saved.catch(() => undefined);
  }

  get attachments(): AttachmentStore {
    return {
      name: `${this.#location.kind}:${this.#location.path}`,
      // An archive is always a new file.
      find: async () => await Promise.resolve(undefined),
      writerFor: (ref) => ({
        putBlob: async (offer) => await this.putBlob(offer),
        putManifest: async (content) => await this.putManifest(content),
        name: async (root) => {
          await this.putManifest(root);
          this.#attachmentEntries.push(indexEntry(root, attachmentAnnotations(ref)));
        },
        discard: async () => await this.discard(),
      }),
    };
  }

  async putBlob(offer: BlobToUpload): Promise<"stored"> {
    const { digest, size } = offer.descriptor;
    await this.#mutex.run(async () => await this.#append(blobName(digest), size, offer.open()));
    return "stored";
  }

  async putManifest({ digest, bytes }: ManifestContent): Promise<void> {
    await this.#append(blobName(digest), bytes.length, [bytes]);
  }

  async name(root: ManifestContent): Promise<void> {
    const { kind, path } = this.#location;
    if (kind === "docker-archive") await this.#appendJson("manifest.json", [this.#dockerEntry(root)]);
    await this.putManifest(root);
    await this.#appendJson("oci-layout", LAYOUT_MARKER);
    await this.#appendJson("index.json", {
      ...INDEX_HEADER,
      manifests: [indexEntry(root, annotationsFor(this.#location)), ...this.#attachmentEntries],
    });
    this.#tar.finalize();
    await this.#saved;
    await this.#file.close();
    refuseExisting(path);
    await withFileFailure(path, rename(this.#tempPath, path));
  }

  async discard(): Promise<void> {
    this.#tar.destroy();
    await this.#file.close().catch(() => undefined);
    await rm(this.#tempPath, { force: true });
  }

  #dockerEntry(root: ManifestContent): JsonObject {
    const { path, reference } = this.#location;
    const manifest = manifestIn(root);
    if (manifest.kind !== "image") {
      throw unsupportedError(path, "a Docker archive can only hold images, and this is not one");
    }
    const nameOf = (part: Descriptor): string => {
      if (isSupported(part) && this.#written.has(blobName(part.digest))) return blobName(part.digest);
      throw unsupportedError(path, `a Docker archive needs every layer, and ${part.digest} is not in the registry`);
    };
    return {
      Config: nameOf(manifest.config),
      RepoTags: reference === undefined ? [] : [withTag(reference)],
      Layers: manifest.layers.map(nameOf),
    };
  }

  async #appendJson(name: string, document: unknown): Promise<void> {
    const bytes = Buffer.from(JSON.stringify(document));
    await this.#append(name, bytes.length, [bytes]);
  }

  async #append(name: string, size: number, chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    if (this.#written.has(name)) return;
    this.#written.add(name);
    try {
      // A fixed mtime makes the archive reproducible.
      await pipeline(chunks, this.#tar.entry({ name, size, mtime: new Date(0) }));
    } catch (cause) {
      // If the disk failed, throw that error: the tar entry only reports a closed stream.
      await this.#saved;
      throw cause;
    }
  }
}

function annotationsFor({ kind, reference }: FileLocation): JsonObject | undefined {
  if (reference === undefined) return undefined;
  if (kind !== "docker-archive") return { [REF_NAME]: reference };
  const name = withTag(reference);
  // containerd does not normalize this name, so it must be fully qualified.
  const hasHost = /^(?:localhost|[^/]*[.:][^/]*)\//.test(name);
  const dockerHubName = name.includes("/") ? `docker.io/${name}` : `docker.io/library/${name}`;
  return { [FULL_NAME]: hasHost ? name : dockerHubName, [REF_NAME]: name.slice(name.lastIndexOf(":") + 1) };
}

/** Adds `:latest` if needed, because `docker load` rejects a name without a tag. */
function withTag(name: string): string {
  return /:[^/]+$/.test(name) ? name : `${name}:latest`;
}

function refuseExisting(path: string): void {
  if (!existsSync(path)) return;
  const hint = "choose another file name, or remove this file first";
  throw new CliError({ exitCode: EXIT.conflict, what: "the file is already there", where: path, hint });
}

function unsupportedError(path: string, what: string): CliError {
  return new CliError({
    exitCode: EXIT.failed,
    what,
    where: path,
    hint: "pull it to oci:DIR or oci-archive:FILE instead",
  });
}
