/**
 * Reads a file that is not verified yet. A read that reaches the file's end may complete a download, so its tail waits
 * until the whole file has matched its digest. That can take minutes, and proxies close a silent connection, so the
 * withheld bytes trickle out as the hash advances, the last one after it.
 *
 * A range that stops earlier waits only during the hash's first second, which is enough for most files. After that its
 * client verifies it, and the hash goes on without it. Checksums for each block would let the node verify every range,
 * but files that are already stored have none.
 */
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import type { StoredBlob } from "../../ports/blob-store.ts";
import type { Sendfile } from "../../ports/sendable.ts";
import type { RunningCheck } from "./running-check.ts";
import { readStored } from "./sendfile.ts";

/** The withheld tail: enough to send at least one byte a second during the longest hash. */
const TAIL_BYTES_MAX = 16 * 1024;

export type Verifier = {
  readonly check: RunningCheck;
  /** Completes the check. @throws unless the file is valid. */
  readonly expectValid: () => Promise<void>;
};

export async function* readWhileChecking(
  blob: StoredBlob,
  span: ByteSpan,
  verifier: Verifier,
  sendfile?: Sendfile,
): AsyncGenerator<Uint8Array, void> {
  const { check, expectValid } = verifier;
  if (span.start === span.end) return;
  const tail = Buffer.allocUnsafeSlow(Math.min(TAIL_BYTES_MAX, Math.ceil((span.end - span.start) / 2)));
  const tailStart = span.end - tail.length;
  let at = span.start;
  if (sendfile !== undefined) {
    // The hash never sees the bytes that `sendfile` sends, so it reads the file itself. Its result is awaited below.
    expectValid().catch(() => undefined);
    yield* readStored(blob, { start: at, end: tailStart }, sendfile);
    at = tailStart;
  }
  for await (const chunk of blob.read({ start: at, end: span.end })) {
    check.add(at, chunk);
    if (check.result !== undefined) await expectValid();
    const head = chunk.subarray(0, Math.max(0, tailStart - at));
    if (head.length < chunk.length) tail.set(chunk.subarray(head.length), at + head.length - tailStart);
    at += chunk.length;
    if (head.length > 0) yield head;
  }
  if (span.end === blob.size) return yield* trickleUntilVerified(tail, verifier);

  expectValid().catch(() => undefined);
  if (!check.isSlow) await check.progress();
  if (check.result !== undefined) await expectValid();
  yield tail;
}

async function* trickleUntilVerified(
  tail: Uint8Array,
  { check, expectValid }: Verifier,
): AsyncGenerator<Uint8Array, void> {
  const { leftBytes } = check;
  const validating = expectValid();
  // The reader may stop before the result, which must not become an unhandled rejection.
  validating.catch(() => undefined);
  let sent = 0;
  for (await check.progress(); check.result === undefined; await check.progress()) {
    const due = Math.ceil((tail.length - 1) * (1 - check.leftBytes / leftBytes));
    if (due > sent) yield tail.subarray(sent, due);
    sent = due;
  }
  await validating;
  yield tail.subarray(sent);
}
