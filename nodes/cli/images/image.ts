/**
 * The source and destination interfaces of `transferImage`. They are implemented for registries, OCI layouts,
 * Docker archives and generated images.
 */
import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import type { BlobArrival, BlobToUpload, ManifestContent } from "../../platform/registry-client/content.ts";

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
  readonly putBlob: (offer: BlobToUpload, signal: AbortSignal) => Promise<BlobArrival>;
  /** Writes a child manifest. Everything that it references has already been written. */
  readonly putManifest: (content: ManifestContent, signal: AbortSignal) => Promise<void>;
  /** Writes the root manifest and publishes it under the image's name. Called last. */
  readonly name: (root: ManifestContent, signal: AbortSignal) => Promise<void>;
  /** Called instead of `name` after a failure. Leaves nothing half-written. */
  readonly discard: () => Promise<void>;
};
