/** The tags under which cosign stores an image's attachments, such as `sha256-<hex>.sig`. */
import type { Digest } from "./digest.ts";
import { readManifest } from "./manifest.ts";
import { isTag, type Tag } from "./reference.ts";

const DIGEST_IN_TAG = /^sha(?:256|512)-[0-9a-f]{64}/;
export const COSIGN_SUFFIXES = [".sig", ".att", ".sbom"];

type Content = { readonly digest: Digest; readonly mediaType: string; readonly bytes: Uint8Array };

/** Returns `undefined` for a SHA-512 digest, which is too long for a tag. */
export function cosignTag(subject: Digest, suffix: string): Tag | undefined {
  const tag = subject.replace(":", "-") + suffix;
  return isTag(tag) ? tag : undefined;
}

export function isCosignTag(tag: Tag): boolean {
  return COSIGN_SUFFIXES.includes(tag.replace(DIGEST_IN_TAG, ""));
}

export function isDigestTag(tag: string): boolean {
  return tag.replace(DIGEST_IN_TAG, "") === "";
}

/** Whether `replacement` keeps all signatures of `replaced`. Cosign stores them as the layers of one manifest. */
export function keepsEntries(replaced: Content, replacement: Content): boolean {
  return entriesOf(replaced).isSubsetOf(entriesOf(replacement));
}

function entriesOf({ bytes, mediaType, digest }: Content): ReadonlySet<string> {
  const manifest = readManifest(bytes, mediaType);
  return new Set(manifest?.kind === "image" ? manifest.layers.map((layer) => JSON.stringify(layer)) : [digest]);
}
