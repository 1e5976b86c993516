/**
 * A read-your-writes token, short enough for a header. The response to every write carries such a token in
 * `Meridian-Version`. A read that sends it back in `Meridian-Min-Version` is answered only by a node that has applied
 * those writes.
 *
 * A token names the last op seen per origin, and covers all earlier ones. It is base64url of a
 * format byte, the dots in order, and a checksum of four bytes, so that a token truncated by a proxy is refused instead
 * of read as an older one. It is neither a secret nor a proof: forging one only delays the client's own read.
 */
import type { Brand } from "../brand.ts";
import { isOrigin } from "../cluster/identity.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../encoding/bytes.ts";
import { sha256 } from "../encoding/sha256.ts";
import { invariant } from "../invariant.ts";
import { CAUSAL_TOKEN_DOTS_MAX, CAUSAL_TOKEN_LENGTH_MAX } from "../limits.ts";
import { RegistryError } from "../oci/errors.ts";
import { unlessThrows } from "../unless.ts";
import { compareDots, type Dot, type VersionVector } from "./version-vector.ts";

export type CausalToken = Brand<string, "CausalToken">;

const FORMAT = 1;
const CHECKSUM_BYTES = 4;

/**
 * Returns the token for having seen `dots`: at least one, and of at most `CAUSAL_TOKEN_DOTS_MAX` origins. Only the last
 * dot of each origin counts.
 */
export function encodeCausalToken(dots: Iterable<Dot>): CausalToken {
  const last = lastDotPerOrigin(dots);
  invariant(last.length > 0 && last.length <= CAUSAL_TOKEN_DOTS_MAX, "a token names some origins, and not too many");
  const writer = new ByteWriter().writeVarint(FORMAT).writeVarint(last.length);
  for (const { origin, seq } of last) writer.writeUint64(BigInt(`0x${origin}`)).writeVarint(seq);
  const body = writer.finish();
  const token = Buffer.concat([body, checksumOf(body)]).toString("base64url");
  invariant(isCausalToken(token), "a token can be read back");
  return token;
}

export function isCausalToken(text: string): text is CausalToken {
  return decode(text) !== undefined;
}

/**
 * Returns the dots of a token, in order, one for each origin.
 * @throws {RegistryError} `UNSUPPORTED` with status 400 when `text` is not a complete token.
 */
export function parseCausalToken(text: string): readonly Dot[] {
  const dots = decode(text);
  if (dots !== undefined) return dots;
  throw new RegistryError("UNSUPPORTED", { token: text.slice(0, 80) }, { status: 400, message: "not a version token" });
}

/** Reports whether `held` includes everything that the token's `dots` stand for. */
export function isSeen(dots: readonly Dot[], held: VersionVector): boolean {
  return dots.every(({ origin, seq }) => held.upto(origin) >= seq);
}

function lastDotPerOrigin(dots: Iterable<Dot>): readonly Dot[] {
  const byOrigin = new Map<string, Dot>();
  for (const dot of dots) {
    if (dot.seq > (byOrigin.get(dot.origin)?.seq ?? 0)) byOrigin.set(dot.origin, dot);
  }
  return [...byOrigin.values()].toSorted(compareDots);
}

function checksumOf(body: Uint8Array): Uint8Array {
  return sha256(body).subarray(0, CHECKSUM_BYTES);
}

function decode(text: string): readonly Dot[] | undefined {
  if (text.length > CAUSAL_TOKEN_LENGTH_MAX) return undefined;
  const bytes = Buffer.from(text, "base64url");
  // `Buffer.from` skips characters that are not base64url and ignores left-over bits, so require the canonical
  // encoding.
  if (bytes.toString("base64url") !== text) return undefined;
  const body = bytes.subarray(0, -CHECKSUM_BYTES);
  if (!bytes.subarray(-CHECKSUM_BYTES).equals(checksumOf(body))) return undefined;
  return unlessThrows(MalformedBytesError, () => readDots(new ByteReader(body)));
}

function readDots(reader: ByteReader): readonly Dot[] | undefined {
  if (reader.readVarint() !== FORMAT) return undefined;
  const dots: Dot[] = [];
  for (let remaining = reader.readVarint(); remaining > 0; remaining -= 1) {
    const origin = reader.readUint64().toString(16).padStart(16, "0");
    const seq = reader.readVarint();
    const last = dots.at(-1);
    if (!isOrigin(origin) || seq < 1 || (last !== undefined && last.origin >= origin)) return undefined;
    dots.push({ origin, seq });
  }
  reader.expectEnd();
  return dots.length > 0 && dots.length <= CAUSAL_TOKEN_DOTS_MAX ? dots : undefined;
}
