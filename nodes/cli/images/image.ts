/**
 * What the command line needs to move an image: a reader (for a registry, an OCI layout, a Docker archive or memory)
 * and a writer. Every command that moves one calls `transferImage` with such a pair.
 */
import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import type { BlobArrival, BlobOffer, ManifestContent } from "../../platform/registry-client/content.ts";

export type ImageReader = {
  readonly root: ManifestContent;
  /** Returns a manifest whose digest has been checked. */
  readonly manifest: (descriptor: SupportedDescriptor, signal: AbortSignal) => Promise<ManifestContent>;
  /** Returns the stored bytes without a check; the caller checks the digest. May be called again after a failure. */
  readonly blob: (
    descriptor: SupportedDescriptor,
    signal: AbortSignal,
    onResume?: () => void,
  ) => AsyncIterable<Uint8Array>;
  /** Reports whether the source holds a part. Left out by sources that hold no optional parts. */
  readonly has?: (descriptor: SupportedDescriptor, signal: AbortSignal) => Promise<boolean>;
  /** Whether a part of an unknown media type is stored as a manifest. Absent if the source has no such parts. */
  readonly holdsAsManifest?: (descriptor: SupportedDescriptor, signal: AbortSignal) => Promise<boolean>;
  readonly close: () => Promise<void>;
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
