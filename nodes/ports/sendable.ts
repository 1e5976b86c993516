import type { ByteSpan } from "../../shared/oci/byte-range.ts";

/** A socket to which the kernel can send a file directly (sendfile). */
export type SendTarget = {
  /** File descriptor of the connection; it need only be open during the call. */
  readonly socket: number;
  /** Milliseconds without progress after which the connection is closed. */
  readonly idleMs: number;
  readonly signal: AbortSignal;
  /** Called after an incomplete send, with the bytes that were sent. */
  readonly onIncomplete?: (sentBytes: number) => void;
  /** When `signal` aborts, the kernel stops, and `copy` sends the rest. */
  readonly interrupt?: (CopyTarget & { readonly signal: AbortSignal }) | undefined;
};

/** A connection that reads the file itself, as one must that encrypts. */
export type CopyTarget = {
  readonly copy: (source: CopySource, span: ByteSpan) => Promise<CopyResult>;
};

export type CopySource = {
  /** A descriptor that stays open until the copy has ended. */
  readonly file: number;
  /** Set if others have read the same version of the file lately. No other version in this process has its `id`. */
  readonly hotVersion?: { readonly id: number; readonly size: number } | undefined;
};

export type CopyResult = {
  readonly sentBytes: number;
  /** How long the copy has waited behind others. */
  readonly queuedMs?: number;
  /** The error from reading the file, as plain data: structured cloning would drop an Error's `code`. */
  readonly failure?: { readonly code: string | undefined; readonly message: string } | undefined;
};

/**
 * Sends `span` of `file` to the client, after the chunks that were yielded so far, of which there must be at least one.
 * Resolves with false when that is not possible at the moment: nothing was sent then.
 * @throws when the client has not received all of it.
 */
export type Sendfile = (file: Sendable, span: ByteSpan) => Promise<boolean>;

/** Content that a connection can take straight from its file. */
export type Sendable = {
  /**
   * Sends `span` to a connection, to which nothing else may write until this resolves. Returns or resolves with
   * `undefined` when that is not possible at the moment; nothing was sent then. Otherwise resolves with whether every
   * byte was sent; if not, or if the bytes can't be read, the connection is unusable.
   */
  readonly sendTo?: (span: ByteSpan, target: SendTarget | CopyTarget) => Promise<boolean | undefined> | undefined;
};

export type OpenFile = Sendable & {
  /** Streams `span`. Each chunk is valid only until the next is requested. */
  readonly read: (span: ByteSpan) => AsyncIterable<Uint8Array>;
  /** Like `read`, but passes what it can to `sendfile`. Replaces `sendTo` while the end must be withheld. */
  readonly readWithSendfile?: (span: ByteSpan, sendfile: Sendfile) => AsyncIterable<Uint8Array>;
  readonly close: () => Promise<void>;
};
