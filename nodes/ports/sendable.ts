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
};

/** Content that supports zero-copy sending if it is in a file. */
export type Sendable = {
  /**
   * Lets the operating system send `span` to a connection, without the bytes passing through this process. Nothing else
   * may write to the connection until this resolves. Returns or resolves with `undefined` when that is not possible at
   * the moment; nothing was sent then. Otherwise resolves with whether every byte was sent; if not, or if the bytes
   * can't be read, the connection is ended.
   */
  readonly sendTo?: (span: ByteSpan, target: SendTarget) => Promise<boolean | undefined> | undefined;
};
