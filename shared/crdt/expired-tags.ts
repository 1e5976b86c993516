/**
 * The name of an immutable tag stays bound to its digest when retention deletes the tag. The tombstone carries the digest,
 * so no node can have the delete without it, and no floor forgets such a tombstone. Like those of `imports.ts` and
 * `repeats.ts`, the mark is a suffix of the actor, which every release stores and passes on.
 */

/** A whole SHA-256 digest. A longer one is cut, because an actor has at most 128 characters. */
const BOUND_DIGEST_LENGTH = "sha256:".length + 64;
const MARK = / \(was (sha\d+:[0-9a-f]{64})\)$/;

/** Returns the form in which a digest is compared with `boundDigestIn`. */
export function asBound(digest: string): string {
  return digest.slice(0, BOUND_DIGEST_LENGTH);
}

export function expiryMarkFor(digest: string): string {
  return ` (was ${asBound(digest)})`;
}

/** Returns `undefined` for an actor without the mark. */
export function boundDigestIn(actor: string): string | undefined {
  return MARK.exec(actor)?.[1];
}

export function withoutExpiryMark(actor: string): string {
  return actor.replace(MARK, "");
}
