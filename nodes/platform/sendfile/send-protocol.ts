/** Messages between `FileSender` and the thread that sends for it. */
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";

/** The thread's first message. Requests wait for it, since a thread that fails to start never closes their sockets. */
export const LISTENING = "listening";

export type SendOrder = {
  readonly name: number;
  /** Descriptor of a socket: a duplicate that only the thread closes. */
  readonly connection: number;
  /** Descriptor of the file, which stays open until the reply. */
  readonly file: number;
  readonly span: ByteSpan;
  readonly idleMs: number;
};

/** The reply to one request, sent after the thread has closed its socket descriptor. */
export type SendAnswer = {
  readonly name: number;
  readonly isTaken: boolean;
  /** The error from reading the file, as plain data: structured cloning would drop an Error's `code`. */
  readonly failure: { readonly code: string | undefined; readonly message: string } | undefined;
};

export function isSendOrder(value: unknown): value is SendOrder {
  return typeof value === "object" && value !== null && "connection" in value;
}

export function isSendAnswer(value: unknown): value is SendAnswer {
  return typeof value === "object" && value !== null && "isTaken" in value;
}
