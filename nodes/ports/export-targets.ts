import type { Digest } from "../../shared/oci/digest.ts";
import type { Reference, Tag } from "../../shared/oci/reference.ts";
import type { UpstreamSource } from "./upstream-source.ts";
import type { UpstreamManifest } from "./upstreams.ts";

/** A repository at another registry. */
export type ExportTarget = UpstreamSource;

/** Each call of `open` reads the blob from its first byte. The chunks' buffers are never reused. */
export type ExportedBlob = {
  readonly digest: Digest;
  readonly size: number;
  readonly open: () => AsyncIterable<Uint8Array>;
};

export type ExportedManifest = UpstreamManifest & {
  /** The tag that the manifest, or the image to which it is attached, is about to get. */
  readonly beforeTag?: Tag | undefined;
  /** The condition of a write by tag: what the caller has read there. Most registries cannot check it. */
  readonly replaces?: Digest | "nothing" | undefined;
};

/**
 * Pushes to other registries; it cannot delete. Registry failures throw `UpstreamError`, while errors from a blob's
 * `open` propagate unchanged. Rate-limited calls fail instead of waiting.
 */
export type ExportTargets = {
  /**
   * Resolves a reference by HEAD. `beforePush` is the digest that the caller would push; without it, the request has no
   * side effect. It is `withheld` if the target has the image but blocks it, and so does not reveal the digest.
   */
  readonly resolve: (
    target: ExportTarget,
    query: { readonly reference: Reference; readonly beforePush?: Digest },
    signal: AbortSignal,
  ) => Promise<Digest | "withheld" | undefined>;
  readonly manifest: (target: ExportTarget, digest: Digest, signal: AbortSignal) => Promise<UpstreamManifest>;
  /** Uploads the blob unless the target already has it, in which case `open` is not called. */
  readonly putBlob: (target: ExportTarget, blob: ExportedBlob, signal: AbortSignal) => Promise<void>;
  /** `overtaken`: nothing was written, because the tag names neither what the manifest `replaces` nor the manifest. */
  readonly putManifest: (
    target: ExportTarget,
    reference: Reference,
    manifest: ExportedManifest,
    signal: AbortSignal,
  ) => Promise<"stored" | "overtaken">;
  /** Makes sure that a stored manifest is found from its subject: by the referrers API, or else under the fallback tag. */
  readonly listAsReferrer: (target: ExportTarget, manifest: UpstreamManifest, signal: AbortSignal) => Promise<void>;
};
