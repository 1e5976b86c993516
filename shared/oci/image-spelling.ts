/** Reads the name of an image as container tools print it and people type it, which is looser than what a pull takes. */
import { unlessThrows } from "../unless.ts";
import { type ImageName, ImageNameError, parseImageName } from "./image-name.ts";

/** Such as `docker-pullable://`, `docker://` or `https://`. */
const SCHEME = /^[a-z][a-z+-]*:\/\//i;
/** The final dot of an absolute DNS name. */
const ROOT_DOT = /^([^/]+)\.(?=[:/])/;
/** What a template such as `{{.Repository}}:{{.Tag}}@{{.Digest}}` prints for a part that the image lacks. */
const ABSENT_PARTS = /:<none>|@<none>|[@/]$/g;
const MANIFEST_URL = /^https?:\/\/([^/]+)\/v2\/(.+)\/manifests\/([^/]+)$/;
/** A host with its repository, and a digest. Only a tag tells upper from lower case. */
const CASELESS_PARTS = /^[^/.:]*[.:][^/]*\/[^:@]+|@.*/g;

/** Whether this is the digest of an image's config, whole or shortened. It names neither a repository nor a manifest. */
export function isImageId(text: string): boolean {
  return /^(?:sha256:)?[0-9a-f]{12,64}$/.test(text.replace(SCHEME, ""));
}

/** Returns `undefined` for an image ID, and for text that is no name. */
export function readImageName(text: string): ImageName | undefined {
  const [, host, repo, version] = MANIFEST_URL.exec(text) ?? [];
  if (version !== undefined) return readImageName(`${host}/${repo}${version.includes(":") ? "@" : ":"}${version}`);
  const plain = text
    .trim()
    .replace(SCHEME, "")
    .replace(ROOT_DOT, "$1")
    .replaceAll(ABSENT_PARTS, "")
    .replaceAll(CASELESS_PARTS, (part) => part.toLowerCase());
  return isImageId(plain) ? undefined : unlessThrows(ImageNameError, () => parseImageName(plain));
}

export function hasVersion(name: ImageName | undefined): boolean {
  return (name?.tag ?? name?.digest) !== undefined;
}

/** Whether the text has a host, and a tag or digest. Hardly anything but the name of an image looks like that. */
export function isFullImageName(text: string): boolean {
  const name = text.includes("/") && text.includes(":") ? readImageName(text) : undefined;
  return name?.registry !== undefined && hasVersion(name);
}
