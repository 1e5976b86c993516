/** Detects a blob's format from its bytes. Runtimes do the same with layers, regardless of media type. */
import { bufferOf } from "../encoding/bytes.ts";

const TAR_HEADER_BYTES = 512;
const TAR_CHECKSUM = { start: 148, end: 156 };
/** In hex: gzip, bzip2, xz, zstd, and a frame that zstd skips. */
const COMPRESSED = /^(?:1f8b|425a68|fd377a585a00|28b52ffd|5.2a4d18)/;
/** CBOR's tag 18 and an array of four. Source: RFC 9052, COSE_Sign1. */
const COSE_SIGNATURE = /^d284/;
/** GGUF's magic number; or for safetensors the length of the header in 8 bytes, and then that header's `{"`. */
const MODEL_WEIGHTS = /^(?:47475546|.{8}0{8}7b22)/;
const NOT_TEXT = /[^\t\n\r -\u00ff]/;

export type BlobFormat = "archive" | "text" | "cose" | "weights" | "binary";

/** Reads text to the end, because lazy-pulling runtimes find an archive by its footer. Stops early for binary data. */
export async function formatOf(chunks: AsyncIterable<Uint8Array>): Promise<BlobFormat> {
  let head = Buffer.alloc(0);
  let isText = true;
  for await (const chunk of chunks) {
    head = Buffer.concat([head, chunk.subarray(0, TAR_HEADER_BYTES - head.length)]);
    isText &&= !NOT_TEXT.test(bufferOf(chunk).toString("latin1"));
    if (!isText && head.length === TAR_HEADER_BYTES) break;
  }
  const magic = head.toString("hex", 0, 10);
  if (COMPRESSED.test(magic) || isTarHeader(head)) return "archive";
  if (isText) return "text";
  if (MODEL_WEIGHTS.test(magic)) return "weights";
  return COSE_SIGNATURE.test(magic) ? "cose" : "binary";
}

/** Old tar headers have no magic number, and begin with any name. The checksum is of signed or of unsigned bytes. */
function isTarHeader(head: Buffer): boolean {
  if (head.length < TAR_HEADER_BYTES) return false;
  const { start, end } = TAR_CHECKSUM;
  const octal = head.toString("latin1", start, end).replaceAll("\0", " ").trim();
  const stated = Number.parseInt(`0${octal}`, 8);
  const summed = Buffer.from(head).fill(" ", start, end);
  return [[...summed], [...Int8Array.from(summed)]].some((bytes) => bytes.reduce((a, b) => a + b) === stated);
}
