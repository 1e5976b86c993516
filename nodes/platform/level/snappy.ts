import { uncompress } from "snappyjs";

/** Snappy's highest compression ratio: a 3-byte copy element expands to 64 bytes. */
const EXPANSION_MAX = 22;
/** The tag byte of a literal with a four-byte length, which LevelDB never writes. */
const LONGEST_LITERAL = 0xfc;

/** Decompresses a block of a table. Source: google/snappy, format_description.txt. @throws when it is malformed. */
export function decompressSnappy(bytes: Buffer): Buffer {
  // snappyjs reads a length of four bytes as signed, and a negative one makes it loop forever.
  for (let at = bytes.findIndex((byte) => byte < 0x80) + 1; at < bytes.length; at += 1) {
    const tag = bytes.readUInt8(at);
    const [kind, upper] = [tag & 3, tag >>> 2];
    if (tag === LONGEST_LITERAL) throw new Error("a literal is too long");
    if (kind !== 0) at += 2 ** (kind - 1);
    else at += 1 + (upper < 60 ? upper : upper - 59 + bytes.readUIntLE(at + 1, upper - 59));
  }
  return uncompress(bytes, EXPANSION_MAX * bytes.length);
}
