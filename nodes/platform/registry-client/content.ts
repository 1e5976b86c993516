/** Manifest and blob types of the registry client. */
import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../shared/oci/digest.ts";

export type ManifestContent = { readonly digest: Digest; readonly mediaType: string; readonly bytes: Uint8Array };

/** How a blob reached its target, as shown to the user. */
export type BlobArrival = "sent" | "stored" | "mounted" | "already there";

export type BlobToUpload = {
  readonly descriptor: Pick<SupportedDescriptor, "digest" | "size">;
  /** Returns the bytes from the start. Throws at the end instead of finishing when the digest or the size is wrong. */
  readonly open: () => AsyncIterable<Uint8Array>;
};
