/**
 * A sparse manifest names parts that its repository does not have. A manifest normally grants its repository access to
 * every part that it references, so the link of a sparse manifest lists the exceptions. They are part of the link's
 * value, and not registers of their own, because no node may ever see the manifest without them.
 *
 * Every node serves and can tag such a manifest, whatever its own `allowSparse`. Replication, write concerns and copy
 * counts cover only the parts that are present.
 */
import { MANIFEST_INLINE_BYTES_MAX, OP_BATCH_BYTES_MAX } from "../limits.ts";
import type { Digest } from "../oci/digest.ts";
import { RegistryError } from "../oci/errors.ts";
import type { Register, RegisterValue } from "./register.ts";
import { GRANTS_NO_BLOB } from "./upstream-verification.ts";

/** An op with this many digests and an inline manifest still fits in a batch. */
export const ABSENT_PARTS_MAX = 200;
/** Bytes reserved in an op for its key, author and context. */
const OP_ENVELOPE_BYTES = 4_096;

/**
 * Returns the value that links a manifest.
 * @throws {RegistryError} `MANIFEST_INVALID` above `absentMax` absent parts (default: as many as fit in an op batch).
 */
export function linkValue(
  { mediaType, size }: { readonly mediaType: string; readonly size: number },
  absent: readonly Digest[],
  absentMax = absentPartsLimit(absent, size),
): RegisterValue {
  if (absent.length > absentMax) {
    const message = `manifest invalid: ${absent.length} of its parts are absent, and at most ${absentMax} may be`;
    throw new RegistryError("MANIFEST_INVALID", undefined, { message });
  }
  return { kind: "manifest", mediaType, size, ...(absent.length === 0 ? {} : { absent }) };
}

function absentPartsLimit(absent: readonly Digest[], manifestBytes: number): number {
  const inlineBytes = manifestBytes > MANIFEST_INLINE_BYTES_MAX ? 0 : manifestBytes;
  const digestBytes = absent.reduce((longest, { length }) => Math.max(longest, length), 0) + 1;
  return Math.floor((OP_BATCH_BYTES_MAX - OP_ENVELOPE_BYTES - inlineBytes) / digestBytes);
}

/** A part is absent only if it was absent in all concurrent pushes: a push that included it relies on it. */
export function absentPartsOf({ versions }: Register): readonly Digest[] {
  let absent: readonly Digest[] | undefined;
  for (const { value } of versions) {
    if (value.kind !== "manifest") continue;
    const own = value.absent ?? [];
    absent = absent?.filter((part) => own.includes(part)) ?? own;
  }
  return absent?.filter((part) => part !== GRANTS_NO_BLOB) ?? [];
}
