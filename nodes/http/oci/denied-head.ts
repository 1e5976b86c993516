/**
 * The response to a HEAD has no body, so clients can show only "403 Forbidden". A push begins with HEADs that ask what
 * the repository has already. Those get 404, so that the client goes on to an upload, whose refusal has a reason.
 */
import { isDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { authorize } from "../auth/authorize.ts";
import type { Principal } from "../auth/principal.ts";
import type { Call, Route } from "../request/call.ts";
import { formatWarning } from "../response/reply.ts";
import { HttpError } from "../response/reply-error.ts";

type Head = Pick<Call, "params" | "headers"> & { readonly route: Route; readonly caller: Principal };

/** Like `authorize`, it reads no content, so its answer is the same whatever exists. @throws {RegistryError} */
export function authorizeHead(head: Head): void {
  try {
    authorize(head.caller, head.route.access, head.params.get("name"));
  } catch (cause) {
    if (!(cause instanceof RegistryError) || cause.code !== "DENIED") throw cause;
    const headers = { Warning: formatWarning(cause.message), "Cache-Control": "no-store" };
    throw new HttpError("DENIED", undefined, {
      message: cause.message,
      status: precedesPush(head) ? 404 : 403,
      headers,
    });
  }
}

/**
 * Other HEADs of manifests keep their 403, because pulls send them too. crane pushes in spite of that 403, and oras,
 * whose HEAD before a push is the same as before a copy, prints the `Warning`.
 */
function precedesPush({ route, caller, params, headers }: Head): boolean {
  const isBlob = route.path.endsWith("/blobs/<digest>");
  // Helm pulls by GET, and does not always ask for `push` before its first upload.
  if (headers["user-agent"]?.startsWith("Helm/") === true) return isBlob || isDigest(params.get("reference") ?? "");
  return isBlob && caller.login?.isForPush === true;
}
