import type { ByteSpan } from "../../shared/oci/byte-range.ts";

/** A connection to which the operating system can send by itself. */
export type Outlet = {
  /** File descriptor of the connection; it need only be open during the call. */
  readonly socket: number;
  /** Milliseconds without progress after which the connection is given up. */
  readonly idleMs: number;
  readonly signal: AbortSignal;
};

/** Bytes that may be in a file. */
export type Sendable = {
  /**
   * Lets the operating system send `span` to a connection, without the bytes passing through this process. Nobody else
   * may write to the connection until this resolves. Returns or resolves with `undefined` when that is not possible at
   * the moment; nothing was sent then. Otherwise resolves with whether the connection has taken all; if it has not, or
   * if the bytes can't be read, the connection is ended.
   */
  readonly sendTo?: (span: ByteSpan, outlet: Outlet) => Promise<boolean | undefined> | undefined;
};
