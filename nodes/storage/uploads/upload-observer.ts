import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Staging } from "../../ports/staging.ts";

/** Identifies an upload. `digest` is the one that the client has declared, if any. */
export type UploadName = {
  readonly repo: RepositoryName;
  readonly id: string;
  readonly digest?: Digest;
  readonly meter?: UploadSizeLimiter | undefined;
};

/** Limits the size of an upload during one request. Its methods throw to refuse the request. */
export type UploadSizeLimiter = {
  /** Called first, with the size that the client declares. */
  readonly checkDeclaredSize: (size: number) => Promise<void>;
  /** Called before each chunk is written, with the size that the upload will have and its first bytes. */
  readonly checkPartialSize: (size: number, beginning: string) => Promise<void>;
  /** Called before the blob is stored. */
  readonly checkFinalSize: (size: number) => Promise<void>;
  /** Reports whether the upload will be rejected unless its digest turns out to be that of a known blob. */
  readonly isInDoubt: () => boolean;
};

/** The staged bytes of an upload. The upload may end at any time, after which reads fail. */
export type UploadedBytes = Pick<Staging, "size" | "read">;

/** `bytes` is present for a blob that is stored inline. */
export type CommittedBlob = { readonly digest: Digest; readonly size: number; readonly bytes: Uint8Array | undefined };

/** Observes the progress of uploads. Its methods run in the client's request, so they must be quick and never throw. */
export type UploadObserver = {
  readonly onGrown: (upload: UploadName, staged: UploadedBytes) => void;
  /** Called before bytes that `onGrown` has reported are truncated. */
  readonly onRolledBack: (id: string) => void;
  readonly onCommitted: (upload: UploadName, blob: CommittedBlob) => void;
  /** Called last for every session, however it has ended. */
  readonly onEnded: (id: string) => void;
};
