/** Converts errors to gRPC statuses on the server, and statuses to errors on the client. */
import { Metadata, status } from "@grpc/grpc-js";
import { OriginInUseError, PeerError, type PeerErrorKind } from "../../../shared/cluster/peer-error.ts";
import { MalformedBytesError } from "../../../shared/encoding/bytes.ts";
import { parseHostPort } from "../../../shared/host-port.ts";
import { unreachable } from "../../../shared/invariant.ts";
import { REGISTRY_ERRORS, RegistryError, type RegistryErrorCode } from "../../../shared/oci/errors.ts";
import { InvalidProtobufError, MalformedMessageError } from "../../codec/fields.ts";

const ERROR_TRAILER = "meridian-error";
/** Carries the address of a node that runs on a copy of the caller's data directory. */
const COPY_TRAILER = "meridian-copy-address";

const STATUS_OF_REFUSAL = {
  BLOB_UNKNOWN: status.NOT_FOUND,
  BLOB_UPLOAD_INVALID: status.INVALID_ARGUMENT,
  BLOB_UPLOAD_UNKNOWN: status.NOT_FOUND,
  DIGEST_INVALID: status.INVALID_ARGUMENT,
  MANIFEST_BLOB_UNKNOWN: status.FAILED_PRECONDITION,
  MANIFEST_INVALID: status.INVALID_ARGUMENT,
  MANIFEST_UNKNOWN: status.NOT_FOUND,
  NAME_INVALID: status.INVALID_ARGUMENT,
  NAME_UNKNOWN: status.NOT_FOUND,
  SIZE_INVALID: status.INVALID_ARGUMENT,
  UNAUTHORIZED: status.UNAUTHENTICATED,
  DENIED: status.PERMISSION_DENIED,
  UNSUPPORTED: status.UNIMPLEMENTED,
  TOOMANYREQUESTS: status.RESOURCE_EXHAUSTED,
  UNAVAILABLE: status.UNAVAILABLE,
} as const satisfies Readonly<Record<RegistryErrorCode, status>>;

/** Statuses by which a peer refuses a call. Any other means that the peer or the connection has failed. */
const REFUSALS: ReadonlySet<status> = new Set([
  status.INVALID_ARGUMENT,
  status.NOT_FOUND,
  status.ALREADY_EXISTS,
  status.PERMISSION_DENIED,
  status.FAILED_PRECONDITION,
  status.OUT_OF_RANGE,
  status.UNIMPLEMENTED,
  status.UNAUTHENTICATED,
]);

/** An error that this side raises itself, such as the refusal of a caller from another cluster. */
export class StatusError extends Error {
  override readonly name = "StatusError";
  readonly code: status;

  constructor(code: status, message: string) {
    super(message);
    this.code = code;
  }
}

/** The failure of a call, in the form that grpc-js expects. */
export type GrpcFailure = { readonly code: status; readonly details: string; readonly metadata: Metadata };

/** Returns `undefined` for an unexpected error; the caller must learn no more than that there was one. */
export function failureOf(error: unknown): GrpcFailure | undefined {
  const metadata = new Metadata();
  if (error instanceof StatusError) return { code: error.code, details: error.message, metadata };
  // gRPC prescribes INTERNAL for a request that cannot be deserialised.
  if (error instanceof InvalidProtobufError) return { code: status.INTERNAL, details: error.message, metadata };
  if (isMalformed(error)) {
    return { code: status.INVALID_ARGUMENT, details: error.message, metadata };
  }
  if (error instanceof RegistryError) {
    metadata.set(ERROR_TRAILER, error.code);
    if (error instanceof OriginInUseError && isAddress(error.copyAddress)) {
      metadata.set(COPY_TRAILER, error.copyAddress);
    }
    return { code: STATUS_OF_REFUSAL[error.code], details: error.message, metadata };
  }
  return undefined;
}

/** Converts an error of a call. `signal` is the one that was given to the call. */
export function peerErrorOf(error: unknown, signal: AbortSignal): PeerError {
  if (signal.aborted) return new PeerError("cancelled", "the call was cancelled", { cause: signal.reason });
  if (error instanceof PeerError) return error;
  if (isMalformed(error)) return new PeerError("failed", "the peer's answer is malformed", { cause: error });
  const failure = statusIn(error);
  if (failure === undefined) return new PeerError("failed", "the call could not be made", { cause: error });
  const code = registryCodeIn(failure.metadata);
  const copyAddress = failure.metadata.get(COPY_TRAILER).find((trailer) => isAddress(trailer));
  const kind = code === undefined ? kindOf(failure.code) : "refused";
  return new PeerError(kind, failure.message, { code, copyAddress, cause: error });
}

function isAddress(trailer: unknown): trailer is string {
  return typeof trailer === "string" && parseHostPort(trailer) !== undefined;
}

export function isMalformed(error: unknown): error is MalformedMessageError | MalformedBytesError {
  return error instanceof MalformedMessageError || error instanceof MalformedBytesError;
}

function kindOf(code: status): PeerErrorKind {
  // Local cancellation is handled earlier, so CANCELLED here means a broken connection.
  if (code === status.UNAVAILABLE || code === status.CANCELLED) return "unreachable";
  return REFUSALS.has(code) ? "refused" : "failed";
}

type ReceivedStatus = { readonly code: status; readonly message: string; readonly metadata: Metadata };

function statusIn(error: unknown): ReceivedStatus | undefined {
  if (!(error instanceof Error && "code" in error && "metadata" in error)) return undefined;
  const { code, metadata } = error;
  if (!isStatus(code) || !(metadata instanceof Metadata)) return undefined;
  // `message` has the status code in front, which says nothing to an operator.
  const message = "details" in error && typeof error.details === "string" ? error.details : error.message;
  return { code, message, metadata };
}

export function isStatus(code: unknown): code is status {
  return typeof code === "number" && status[code] !== undefined;
}

function registryCodeIn(metadata: Metadata): RegistryErrorCode | undefined {
  const [trailer] = metadata.get(ERROR_TRAILER);
  return typeof trailer === "string" && isRegistryErrorCode(trailer) ? trailer : undefined;
}

function isRegistryErrorCode(text: string): text is RegistryErrorCode {
  return Object.hasOwn(REGISTRY_ERRORS, text);
}

/** Returns the status that labels a failed call in the metrics. */
export function statusOf(error: PeerError): status {
  const received = statusIn(error.cause);
  if (error.kind !== "cancelled" && received !== undefined) return received.code;
  switch (error.kind) {
    case "cancelled":
      return status.CANCELLED;
    case "unreachable":
      return status.UNAVAILABLE;
    case "refused":
      return status.FAILED_PRECONDITION;
    case "failed":
      return status.INTERNAL;
    default:
      return unreachable(error.kind);
  }
}

/** Shortens `/meridian.v1.Control/Greet` to `Control/Greet`. */
export function methodName(path: string): string {
  return path.slice(path.lastIndexOf(".") + 1);
}
