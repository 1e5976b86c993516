import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Staging } from "../../ports/staging.ts";

/** Identifies an upload. `digest` and `declaredBytes` are what the client has declared in this request, if anything. */
export type UploadName = {
  readonly repo: RepositoryName;
  readonly id: string;
  readonly digest?: Digest;
  readonly declaredBytes?: number | undefined;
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

/** A chunk of a request's body. `bodyBytes` is the body's length, and `unreadBytes` its rest; infinite if not declared. */
export type ReceivedChunk = { readonly bytes: number; readonly bodyBytes: number; readonly unreadBytes: number };

/** Observes the progress of uploads. Its methods run in the client's request, and never throw. Only two may wait. */
export type UploadObserver = {
  readonly onGrown: (upload: UploadName, staged: UploadedBytes) => void;
  /** Called after `onGrown`. The next chunk is read when the result, if there is one, has resolved. */
  readonly pace: (id: string, chunk: ReceivedChunk, signal: AbortSignal) => Promise<void> | undefined;
  /** Called before bytes that `onGrown` has reported are truncated. */
  readonly onRolledBack: (id: string) => void;
  /** Called when the digest is verified. The result is disposed of when the request ends. */
  readonly onCommitting: (id: string, blob: Omit<CommittedBlob, "bytes">) => Disposable | undefined;
  readonly onCommitted: (upload: UploadName, blob: CommittedBlob) => void;
  /** Called after `onCommitted`. The client is answered when the result, if there is one, has resolved. */
  readonly awaitCopies: (id: string, hasBody: boolean, signal: AbortSignal) => Promise<void> | undefined;
  /** Called last for every session, however it has ended. */
  readonly onEnded: (id: string) => void;
};
