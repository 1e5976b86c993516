/** Removes what a probe has stored, but not tags or images that other clients have created from it. */
import { TAGS_API } from "../../../shared/api/tags.ts";
import { pluralize } from "../../../shared/format.ts";
import { addressOf } from "../../platform/registry-client/address.ts";
import type { HttpSender } from "../../platform/registry-client/client.ts";
import type { HttpRequest } from "../../platform/registry-client/http/message.ts";
import { failureOf } from "../../platform/registry-client/http/response-failure.ts";
import { ManagementClient } from "../remote/management-client.ts";
import { EXIT, hasExitCode, isUserError, type UserError } from "../terminal/cli-error.ts";
import type { ProbeImage } from "./probe-image.ts";

/** Something that could not be removed. `command` removes it, and is absent if it expires automatically. */
export type Leftover = { readonly what: string; readonly cause: UserError; readonly command?: string };

export async function cleanUp(image: ProbeImage, http: HttpSender, signal: AbortSignal): Promise<readonly Leftover[]> {
  const stored = image.isManifestSent ? await removeImage(image, http, signal) : await removeBlobs(image, http, signal);
  const errors = await Promise.all(
    [...image.openUploads].map(async (session) => await errorOf(image.cancelUpload(http, session, signal))),
  );
  const cause = errors.find((error) => error !== undefined);
  if (cause === undefined) return stored;
  return [...stored, { what: `${pluralize(image.openUploads.size, "open upload")}, to expire`, cause }];
}

/** Leaves the blobs to GC, because a node that was offline may restore the manifest, which would need them. */
async function removeImage(image: ProbeImage, http: HttpSender, signal: AbortSignal): Promise<readonly Leftover[]> {
  const { target, tag, manifest } = image;
  const name = `${addressOf(target.base)}/${target.repo}`;
  const pinned = `${name}@${manifest.digest}`;
  // Unlike a DELETE by digest, this fails if the image has other tags, and first catches up with other nodes.
  const call = { params: { name: target.repo, digest: manifest.digest }, json: { tags: [tag] } };
  const cause = await errorOf(
    new ManagementClient(target.base, http).request(TAGS_API.deleteImage, { ...call, query: {} }, signal),
  );
  if (cause === undefined) return [];

  const wouldFailAgain = hasExitCode(cause, EXIT.denied, EXIT.timedOut);
  const tagError = wouldFailAgain
    ? cause
    : await errorOf(remove(image, http, { path: `manifests/${tag}`, ifMatch: manifest.digest }, signal));
  if (tagError !== undefined) return [{ what: `${name}:${tag}`, cause: tagError, command: `meridian rm ${pinned}` }];
  const stillExists = !hasExitCode(cause, EXIT.notFound) || !cause.message.includes("MANIFEST_UNKNOWN");
  return stillExists ? [{ what: `${pinned}, without the probe's tag`, cause, command: `meridian rm ${pinned}` }] : [];
}

async function removeBlobs(image: ProbeImage, http: HttpSender, signal: AbortSignal): Promise<readonly Leftover[]> {
  for (const digest of image.storedBlobs) {
    const cause = await errorOf(remove(image, http, { path: `blobs/${digest}` }, signal));
    if (cause !== undefined) {
      const what = `${pluralize(image.storedBlobs.size, "blob")} without a manifest, for garbage collection`;
      return [{ what, cause }];
    }
    image.storedBlobs.delete(digest);
  }
  return [];
}

/** Also succeeds if the resource is absent, or no longer matches `ifMatch`. */
async function remove(
  image: ProbeImage,
  http: HttpSender,
  { path, ifMatch }: { readonly path: string; readonly ifMatch?: string },
  signal: AbortSignal,
): Promise<void> {
  const request: HttpRequest = {
    method: "DELETE",
    url: image.urlOf(path),
    headers: ifMatch === undefined ? {} : { "if-match": `"${ifMatch}"` },
    scopes: [`repository:${image.target.repo}:delete`],
  };
  const response = await http.send(request, signal);
  if (![202, 404, 412].includes(response.status)) throw await failureOf(request, response);
  response.discard();
}

/** Resolves with the reason for which `action` failed, or with `undefined` if it succeeded. */
export async function errorOf(action: Promise<unknown>): Promise<UserError | undefined> {
  try {
    await action;
    return undefined;
  } catch (cause) {
    if (isUserError(cause)) return cause;
    throw cause;
  }
}
