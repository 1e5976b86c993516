/**
 * Node makes a buffer of every chunk of a body, which costs some 400 bytes however short it is, and limits only the
 * bytes that wait to be read. So a client that sends one byte per chunk fills 25 MiB with each connection. Here short
 * chunks that would have to wait anyway are joined.
 */
import { IncomingMessage } from "node:http";

import { ByteWriter } from "../../shared/bytes.ts";

const JOINED_BYTES_MAX = 4 * 1024;

export class CoalescingRequest extends IncomingMessage {
  /** Bytes behind those that wait in the stream. There are none while that is empty, so no reader waits for them. */
  #joined: ByteWriter | undefined;

  override push(chunk: Uint8Array | null): boolean {
    if (chunk !== null && this.readableLength > 0 && (this.#joined?.length ?? 0) + chunk.length <= JOINED_BYTES_MAX) {
      this.#joined ??= new ByteWriter();
      this.#joined.append(chunk);
      return true;
    }
    this.#flush();
    return super.push(chunk);
  }

  override read(size?: number): unknown {
    // A stream asks itself for 0 bytes to keep its source going.
    if (size !== 0) this.#flush();
    return super.read(size);
  }

  #flush(): void {
    const joined = this.#joined;
    this.#joined = undefined;
    if (joined !== undefined) super.push(joined.finish());
  }
}
