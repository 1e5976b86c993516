/** What follow rules want: the last accepted word of the upstream on each tag, referrer and untagged image. */
import { type Static, Type } from "typebox";
import { type Digest, isDigest } from "../oci/digest.ts";
import type { RepositoryName, Tag } from "../oci/reference.ts";
import { defineCollection } from "./document.ts";
import { isListedVersion, type ListedVersion } from "./listed-version.ts";

const DIGEST = Type.Unsafe<Digest>(Type.Refine(Type.String(), (text) => isDigest(text)));

const WantSchema = Type.Object({
  /** Absent after a delete, whose version keeps a node that is behind from bringing the image back. */
  digest: Type.Optional(DIGEST),
  version: Type.Optional(Type.Unsafe<ListedVersion>(Type.Refine(Type.String(), (text) => isListedVersion(text)))),
  /** Of the upstream that has listed the version. */
  url: Type.Optional(Type.String()),
  /** Of a referrer. */
  subject: Type.Optional(DIGEST),
  /** A client has pulled the tag before it was held, so `newest` does not leave it out. */
  isPulled: Type.Optional(Type.Boolean()),
  /** A rollback took the image's tag before it had arrived. */
  isWithdrawn: Type.Optional(Type.Boolean()),
});
export type Want = Static<typeof WantSchema>;

export const WANTED_IMAGES = defineCollection("wanted-images", WantSchema);

export function wantName(repo: RepositoryName, reference: Tag | Digest | ""): string {
  return `${repo} ${reference}`;
}
