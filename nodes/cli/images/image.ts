/**
 * What the command line needs to move an image: a reader (for a registry, an OCI layout, a Docker archive or memory)
 * and a writer. Every command that moves one calls `transferImage` with such a pair.
 */
import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";

export type ManifestContent = { readonly digest: Digest; readonly mediaType: string; readonly bytes: Uint8Array };

export type ImageReader = {
  /** The manifest or index that is the image. */
  readonly root: ManifestContent;
  /** Returns a manifest whose digest has been checked. */
  readonly manifest: (descriptor: SupportedDescriptor, signal: AbortSignal) => Promise<ManifestContent>;
  /** Returns the stored bytes without a check; the caller checks the digest. May be called again after a failure. */
  readonly blob: (descriptor: SupportedDescriptor, signal: AbortSignal) => AsyncIterable<Uint8Array>;
  /** Reports whether the source holds a part. Left out by sources that hold no optional parts. */
  readonly has?: (descriptor: SupportedDescriptor, signal: AbortSignal) => Promise<boolean>;
  /** Tells manifests from blobs where the media type does not. Left out by sources that hold no such parts. */
  readonly holdsAsManifest?: (descriptor: SupportedDescriptor, signal: AbortSignal) => Promise<boolean>;
  readonly close: () => Promise<void>;
};

/** How a blob reached its target, as shown to the user. */
export type BlobArrival = "sent" | "stored" | "mounted" | "already there";

export type BlobOffer = {
  readonly descriptor: SupportedDescriptor;
  /** Returns the bytes from the start. Throws at the end instead of finishing when the digest or the size is wrong. */
  readonly open: () => AsyncIterable<Uint8Array>;
};

export type ImageWriter = {
  readonly putBlob: (offer: BlobOffer, signal: AbortSignal) => Promise<BlobArrival>;
  /** Puts a manifest that the image names. Everything that this manifest names has been put before. */
  readonly putManifest: (content: ManifestContent, signal: AbortSignal) => Promise<void>;
  /** Puts the image's own manifest and publishes it under its name. The last call. */
  readonly name: (root: ManifestContent, signal: AbortSignal) => Promise<void>;
  /** Called instead of `name` after a failure. Leaves nothing half-written. */
  readonly discard: () => Promise<void>;
};
