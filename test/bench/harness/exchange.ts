/**
 * A minimal HTTP/1.1 client, because a benchmark of servers must not measure its client. All connections of a thread
 * read into one shared buffer (`onread`), take only what they need from a head, and count the bytes of a body without
 * keeping them. It is as fast as a load generator in C for blobs, and makes 75,000 small requests a second.
 */
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";

const READ_BUFFER_BYTES = 1024 * 1024;
const HEAD_BYTES_MAX = 64 * 1024;
const SHARED_BUFFER = Buffer.allocUnsafeSlow(READ_BUFFER_BYTES);
const END_OF_HEAD = Buffer.from("\r\n\r\n");
const NO_BODY = new Set([204, 304]);

export type Address = {
  readonly host: string;
  readonly port: number;
  readonly isTls?: boolean;
  /** Sent with every request. */
  readonly authorization?: string;
  /** Sent as `Meridian-Purpose`, unless there is an `authorization`. */
  readonly purpose?: string;
};

export type Answer = { readonly status: number; readonly head: string; readonly bodyBytes: number };

type Asked = {
  readonly isHead: boolean;
  readonly onAnswer: (answer: Answer) => void;
  readonly onFailed: (cause: Error) => void;
  readonly onFirstByte: (() => void) | undefined;
};

/** One connection that is kept alive. One request at a time. */
export class Exchange {
  readonly #socket: Socket;
  readonly #onBytes: (bytes: number) => void;
  /** The end of a head, with the credentials. */
  readonly #lastHeader: Buffer | undefined;
  #asked: Asked | undefined;
  #head: Buffer = Buffer.alloc(0);
  /** Head of the last answer: the next is often the same, and then need not be parsed. */
  #lastHead: Buffer = Buffer.alloc(0);
  #status = 0;
  #headText = "";
  #length = 0;
  #bodyBytes = 0;
  /** Number of bytes left of the body; `undefined` while its head is being read. */
  #left: number | undefined;
  #hasBody = false;

  /** Calls `onBytes` with the number of bytes whenever a part of a body arrives. */
  constructor(
    { host, port, isTls, authorization, purpose }: Address,
    onBytes: (bytes: number) => void = () => undefined,
  ) {
    const purposeHeader = purpose === undefined ? undefined : `Meridian-Purpose: ${purpose}`;
    const header = authorization === undefined ? purposeHeader : `Authorization: ${authorization}`;
    this.#onBytes = onBytes;
    const onread = {
      buffer: SHARED_BUFFER,
      callback: (bytes: number) => {
        this.#read(SHARED_BUFFER.subarray(0, bytes));
        return true;
      },
    };
    this.#lastHeader = header === undefined ? undefined : Buffer.from(`${header}\r\n\r\n`);
    // Handshakes are not timed, and the servers on this machine have throwaway certificates.
    const options = { host, port, onread, rejectUnauthorized: false };
    this.#socket = (isTls === true ? connectTls(options) : connect(options)).setNoDelay();
    this.#socket.on("error", (cause) => this.#fail(cause));
    this.#socket.on("close", () => this.#fail(new Error(`${host}:${port} closed the connection`)));
  }

  /** Sends `parts`, a whole request. `onFirstByte` is called at the first byte of the body. */
  async ask(parts: readonly Uint8Array[], isHead = false, onFirstByte?: () => void): Promise<Answer> {
    const { promise, resolve, reject } = Promise.withResolvers<Answer>();
    this.send(parts, { isHead, onAnswer: resolve, onFailed: reject, onFirstByte });
    return await promise;
  }

  /** Like `ask`, without a promise for each request. */
  send(parts: readonly Uint8Array[], asked: Asked): void {
    this.#asked = asked;
    this.#left = undefined;
    this.#bodyBytes = 0;
    this.#hasBody = false;
    if (parts.length > 1) this.#socket.cork();
    for (const part of parts) this.#socket.write(part === parts[0] ? this.#withLastHeader(part) : part);
    if (parts.length > 1) this.#socket.uncork();
  }

  close(): void {
    this.#asked = undefined;
    this.#socket.destroy();
  }

  #withLastHeader(head: Uint8Array): Uint8Array {
    return this.#lastHeader === undefined ? head : Buffer.concat([head.subarray(0, -2), this.#lastHeader]);
  }

  #read(chunk: Buffer): void {
    let bytes = chunk;
    if (this.#left === undefined) {
      if (this.#head.length > 0) bytes = Buffer.concat([this.#head, chunk]);
      const end = bytes.indexOf(END_OF_HEAD);
      if (end < 0) return this.#keepHead(bytes);
      this.#head = Buffer.alloc(0);
      this.#readHead(bytes.subarray(0, end));
      bytes = bytes.subarray(end + END_OF_HEAD.length);
    }
    this.#takeBody(bytes.length);
  }

  #keepHead(bytes: Buffer): void {
    if (bytes.length > HEAD_BYTES_MAX) return this.#fail(new Error("the head of an answer does not end"));
    this.#head = Buffer.from(bytes);
  }

  #readHead(head: Buffer): void {
    if (!this.#lastHead.equals(head)) {
      this.#lastHead = Buffer.from(head);
      this.#parseHead(head.toString("latin1"));
    }
    this.#left = this.#asked?.isHead === true || NO_BODY.has(this.#status) ? 0 : this.#length;
    // Without a length, nothing would show where the body ends.
    if (Number.isNaN(this.#left)) this.#fail(new Error(`an answer without a length: ${this.#headText}`));
  }

  #parseHead(head: string): void {
    this.#headText = head;
    this.#status = Number(head.slice(9, 12));
    this.#length = Number(headerOf(head, "content-length") ?? Number.NaN);
  }

  #takeBody(bytes: number): void {
    if (bytes > 0) {
      if (!this.#hasBody) this.#asked?.onFirstByte?.();
      this.#hasBody = true;
      this.#onBytes(bytes);
    }
    this.#bodyBytes += bytes;
    this.#left = (this.#left ?? 0) - bytes;
    if (this.#left < 0) this.#fail(new Error("more bytes than the answer said"));
    if (this.#left !== 0) return;
    const asked = this.#asked;
    this.#asked = undefined;
    asked?.onAnswer({ status: this.#status, head: this.#headText, bodyBytes: this.#bodyBytes });
  }

  #fail(cause: Error): void {
    const asked = this.#asked;
    this.#asked = undefined;
    this.#socket.destroy();
    asked?.onFailed(cause);
  }
}

export function headerOf(head: string, name: string): string | undefined {
  const lower = head.toLowerCase();
  const at = lower.indexOf(`\r\n${name}:`);
  if (at < 0) return undefined;
  const from = at + name.length + 3;
  const end = head.indexOf("\r\n", from);
  return head.slice(from, end < 0 ? undefined : end).trim();
}

/** @throws unless `answer` has one of the statuses: an answer that is not what was asked for measures nothing. */
export function expectStatus(answer: Answer, ...statuses: readonly number[]): void {
  if (!statuses.includes(answer.status)) throw new Error(`answered ${answer.status}: ${answer.head}`);
}

export function requestHead(method: string, target: string, headers: Readonly<Record<string, string>> = {}): Buffer {
  const lines = Object.entries({ Host: "127.0.0.1", ...headers }).map(([name, value]) => `${name}: ${value}\r\n`);
  return Buffer.from(`${method} ${target} HTTP/1.1\r\n${lines.join("")}\r\n`, "latin1");
}
