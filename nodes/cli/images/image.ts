/**
 * The source and destination interfaces of `transferImage`. They are implemented for registries, OCI layouts,
 * Docker archives and generated images.
 */

import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { BlobArrival, BlobToUpload, ManifestContent } from "../../platform/registry-client/content.ts";
import type { ListedReferrer } from "../../platform/registry-client/referrers.ts";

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
  /** Whether `blob` allocates each chunk anew, and never uses it again. */
  readonly hasFreshChunks?: true;
  /** Reports whether the source holds a part. Left out by sources that hold no optional parts. */
  readonly has?: (descriptor: SupportedDescriptor, signal: AbortSignal) => Promise<boolean>;
  /** Whether a part of an unknown media type is stored as a manifest. Absent if the source has no such parts. */
  readonly holdsAsManifest?: (descriptor: SupportedDescriptor, signal: AbortSignal) => Promise<boolean>;
  /** Set if the image is one platform of the index that the user has named: the digests that its index lists. */
  readonly listedWith?: ReadonlySet<string>;
  /** Set by an OCI layout, which may hold attachments beside the image. */
  readonly attachments?: AttachmentFinder & { readonly byDigest: (digest: Digest) => Promise<ImageReader> };
  readonly close: () => Promise<void>;
};

export type BlobToWrite = BlobToUpload & {
  /** Frees a chunk. Only a writer that knows when it is done with one calls this, which undici does not report. */
  readonly release?: ((chunk: Uint8Array) => void) | undefined;
};

export type ImageWriter = {
  readonly putBlob: (offer: BlobToWrite, signal: AbortSignal) => Promise<BlobArrival>;
  /** Writes a child manifest. Everything that it references has already been written. */
  readonly putManifest: (content: ManifestContent, signal: AbortSignal) => Promise<void>;
  /** The tag that the image's attachments announce, so that they take its write concern. */
  readonly intendedTag?: Tag | undefined;
  /** Writes the root manifest and publishes it under the image's name. Called last. */
  readonly name: (root: ManifestContent, signal: AbortSignal) => Promise<void>;
  /** Called instead of `name` after a failure. Leaves nothing half-written. */
  readonly discard: () => Promise<void>;
};

/** A signature, an SBOM or an attestation: a referrer of `subject`, or what one of cosign's tags names. */
export type AttachmentRef = { readonly digest: Digest; readonly tag?: Tag; readonly subject?: Digest };

export type AttachmentFinder = {
  readonly referrersOf: (subject: Digest, signal: AbortSignal) => Promise<readonly ListedReferrer[]>;
  readonly digestOf: (tag: Tag, signal: AbortSignal) => Promise<Digest | undefined>;
};

export type AttachmentStore = {
  /** The repository or the layout, for messages. */
  readonly name: string;
  /** Returns what is stored under the attachment's tag, or under its digest if it has no tag. */
  readonly find: (ref: AttachmentRef) => Promise<ManifestContent | undefined>;
  readonly writerFor: (ref: AttachmentRef, beforeTag?: Tag) => ImageWriter;
};

/** Writes to a directory or an archive. Attachments must be written before the image's `name`, which ends an archive. */
export type LayoutWriter = ImageWriter & { readonly attachments: AttachmentStore };
