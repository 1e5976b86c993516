/**
 * How a call to another node can fail. The four kinds are those to which a caller can react differently; each transport
 * maps its own errors to them.
 */
import { RegistryError, type RegistryErrorCode } from "../oci/errors.ts";

export type PeerErrorKind =
  /** The connection failed or was lost. Try another node, or retry later. */
  | "unreachable"
  /** The peer understood the call and refused it: do not retry. */
  | "refused"
  /** The caller's own signal aborted. `cause` is the signal's reason. */
  | "cancelled"
  /** The peer failed to answer, or broke the protocol. */
  | "failed";

export type PeerErrorOptions = {
  /** Registry code of a `refused` call, if there is one. */
  readonly code?: RegistryErrorCode | undefined;
  /** With an `OriginInUseError`: the address of the other node that uses the caller's name and origin. */
  readonly copyAddress?: string | undefined;
  readonly cause?: unknown;
};

export class PeerError extends Error {
  override readonly name = "PeerError";
  readonly kind: PeerErrorKind;
  readonly code: RegistryErrorCode | undefined;
  readonly copyAddress: string | undefined;

  constructor(kind: PeerErrorKind, message: string, { code, copyAddress, cause }: PeerErrorOptions = {}) {
    super(message, cause === undefined ? {} : { cause });
    this.kind = kind;
    this.code = code;
    this.copyAddress = copyAddress;
  }
}

/** Rejects a caller whose name and origin are in use at another address: it has just moved, or was cloned. */
export class OriginInUseError extends RegistryError {
  readonly copyAddress: string;

  constructor(copyAddress: string, message: string) {
    super("DENIED", { address: copyAddress }, { message });
    this.copyAddress = copyAddress;
  }
}
