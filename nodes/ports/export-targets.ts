import type { Digest } from "../../shared/oci/digest.ts";
import type { Reference } from "../../shared/oci/reference.ts";
import type { UpstreamManifest, UpstreamSource } from "./upstreams.ts";

/** A repository at another registry. */
export type ExportTarget = UpstreamSource;

/** `open` starts at the first byte each time, and its chunks stay valid. */
export type ExportedBlob = {
  readonly digest: Digest;
  readonly size: number;
  readonly open: () => AsyncIterable<Uint8Array>;
};

/**
 * Writes to other registries, and has no way to delete. Their failures are `UpstreamError`s; those of `open` pass
 * through. No call waits for a rate limit to end.
 */
export type ExportTargets = {
  /**
   * By HEAD. `beforePush` is what the caller would put there; without it, the question has no effect. A tag is `withheld` if
   * the target blocks its image, and so does not tell the digest.
   */
  readonly resolve: (
    target: ExportTarget,
    asked: { readonly reference: Reference; readonly beforePush?: Digest },
    signal: AbortSignal,
  ) => Promise<Digest | "withheld" | undefined>;
  readonly manifest: (target: ExportTarget, digest: Digest, signal: AbortSignal) => Promise<UpstreamManifest>;
  /** Opens the blob only if the target lacks it. */
  readonly putBlob: (target: ExportTarget, blob: ExportedBlob, signal: AbortSignal) => Promise<void>;
  readonly putManifest: (
    target: ExportTarget,
    reference: Reference,
    manifest: UpstreamManifest,
    signal: AbortSignal,
  ) => Promise<void>;
  /** Makes sure that a stored manifest is found from its subject: by the referrers API, or else under the fallback tag. */
  readonly listAsReferrer: (target: ExportTarget, manifest: UpstreamManifest, signal: AbortSignal) => Promise<void>;
};
