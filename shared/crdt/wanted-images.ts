/** The desired state of follow rules: the upstream's last accepted listing of each tag, referrer and untagged image. */
import { type Static, Type } from "typebox";
import { type Digest, isDigest } from "../oci/digest.ts";
import type { RepositoryName, Tag } from "../oci/reference.ts";
import { defineCollection } from "./document.ts";
import { isListedVersion, type ListedVersion } from "./listed-version.ts";

const DIGEST = Type.Unsafe<Digest>(Type.Refine(Type.String(), (text) => isDigest(text)));
const VERSION = Type.Unsafe<ListedVersion>(Type.Refine(Type.String(), (text) => isListedVersion(text)));

const DesiredStateSchema = Type.Object({
  /** Absent in a tombstone, whose version keeps a lagging upstream node from bringing the image back. */
  digest: Type.Optional(DIGEST),
  version: Type.Optional(VERSION),
  /**
   * The only field of an image that has lost its tag and has no other state: the version at which the tag named it. It
   * shows that the upstream once had the image, even after the upstream has forgotten its delete.
   */
  taggedAt: Type.Optional(VERSION),
  /** The upstream that listed `version`. */
  url: Type.Optional(Type.String()),
  /** Set for a referrer. */
  subject: Type.Optional(DIGEST),
  /** A client pulled the tag before it was copied, so it is exempt from the rule's limit of the `newest` N tags. */
  isPulled: Type.Optional(Type.Boolean()),
  /** The upstream has lost `version`, and has not listed the name since. */
  isLost: Type.Optional(Type.Boolean()),
  /** A rollback moved the tag away before the image was fully copied. */
  isWithdrawn: Type.Optional(Type.Boolean()),
});
export type DesiredState = Static<typeof DesiredStateSchema>;

export const WANTED_IMAGES = defineCollection("wanted-images", DesiredStateSchema);

export function desiredKey(repo: RepositoryName, reference: Tag | Digest | ""): string {
  return `${repo} ${reference}`;
}
