/**
 * The response to a HEAD has no body, so clients can show only "403 Forbidden". A push begins with HEADs that ask what
 * the repository has already. Those get 404, so that the client goes on to an upload, whose refusal has a reason.
 */
import { isDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { authorize } from "../auth/authorize.ts";
import type { Principal } from "../auth/principal.ts";
import type { Call, Route } from "../request/call.ts";
import { CONTAINERS_IMAGE_AGENT, isCrane } from "../request/challenge.ts";
import { formatWarning } from "../response/reply.ts";
import { HttpError } from "../response/reply-error.ts";
import { CONTAINERD_AGENT } from "./pusher.ts";

const HELM_AGENT = /^Helm\//;

type Head = Pick<Call, "params" | "headers"> & { readonly route: Route; readonly caller: Principal };

/** Like `authorize`, it reads no content, so its answer is the same whatever exists. @throws {RegistryError} */
export function authorizeHead(head: Head): void {
  try {
    authorize(head.caller, head.route.access, head.params.get("name"));
  } catch (cause) {
    throw explainDenial(cause, precedesPush(head));
  }
}

/** Returns the error for the HEAD of a blob that failed with `cause`, for example because its region is `never`. */
export function blobHeadError(
  cause: unknown,
  { caller: { login }, headers }: Pick<Call, "caller" | "headers">,
): unknown {
  // Without a token, no scope shows the purpose. These clients read blobs by GET alone.
  const agent = headers["user-agent"] ?? "";
  const isPushTool = isCrane(headers) || CONTAINERS_IMAGE_AGENT.test(agent) || CONTAINERD_AGENT.test(agent);
  const isPush = login?.scopes === undefined ? isPushTool : login.isForPush === true;
  return explainDenial(cause, isPush || HELM_AGENT.test(agent));
}

function explainDenial(cause: unknown, isPush: boolean): unknown {
  if (!(cause instanceof RegistryError) || cause.code !== "DENIED") return cause;
  const headers = { Warning: formatWarning(cause.message), "Cache-Control": "no-store" };
  return new HttpError("DENIED", undefined, { message: cause.message, status: isPush ? 404 : 403, headers });
}

/**
 * Other HEADs of manifests keep their 403, because pulls send them too. crane pushes in spite of that 403, and oras,
 * whose HEAD before a push is the same as before a copy, prints the `Warning`.
 */
function precedesPush({ route, caller, params, headers }: Head): boolean {
  const isBlob = route.path.endsWith("/blobs/<digest>");
  // Helm pulls by GET, and does not always ask for `push` before its first upload.
  if (HELM_AGENT.test(headers["user-agent"] ?? "")) return isBlob || isDigest(params.get("reference") ?? "");
  return isBlob && caller.login?.isForPush === true;
}
