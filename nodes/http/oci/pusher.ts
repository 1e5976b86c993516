/**
 * Detects whether the HEAD of a manifest is the first step of a push. What clients send, according to their source
 * code:
 *
 * - containerd, and with it BuildKit, nerdctl and Docker's containerd store: before a push, `Accept` has the one type that
 *   is being pushed, and a wildcard. The HEAD that resolves a pull lists four types.
 * - go-containerregistry (crane, ko, kaniko) pulls by GET. Its HEAD before a push is the same request as that of
 *   `crane digest` and of the check of `--no-clobber`, except that those two ask for a token for `pull` alone.
 * - oras checks existence by digest, and fetches descriptors by tag or digest. It never skips the PUT of a tag.
 * - Docker's classic store, skopeo and podman always PUT the manifest.
 *
 * A push-scoped token alone does not prove a push: scripts request every action and then look up tags, or pass the
 * token to crane or cosign, and our challenges make some readers request it to get past the security gate.
 */

import { BEFORE_PUSH_HEADER } from "../../../shared/api/endpoint.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import {
  DOCKER_MANIFEST,
  DOCKER_MANIFEST_LIST,
  OCI_IMAGE_INDEX,
  OCI_IMAGE_MANIFEST,
} from "../../../shared/oci/media-types.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import { isGated } from "../../../shared/policy/gate-rules.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import type { PushIntent } from "../../registry/manifests/repeated-push.ts";
import { isInScope } from "../auth/scope.ts";
import type { Call } from "../request/call.ts";
import { isCrane, SINGLE_CHALLENGE_AGENTS } from "../request/challenge.ts";
import { isInspecting } from "./read-purpose.ts";

const RESOLVE_ACCEPT = [DOCKER_MANIFEST, DOCKER_MANIFEST_LIST, OCI_IMAGE_MANIFEST, OCI_IMAGE_INDEX, "*/*"].join(", ");
const PUSH_ACCEPT = /^application\/[^,]+, \*\/\*$/;
export const CONTAINERD_AGENT = /containerd|buildkit|buildx|nerdctl|^docker\//;

/** `digest` is that of the manifest that the HEAD has found, or `undefined` before it is looked up. */
type HeadTarget = { readonly repo: RepositoryName; readonly reference: Reference; readonly digest: Digest | undefined };

/** Returns the confidence that a push follows (`comparing`: declared by `Meridian-Before-Push`), or `undefined`. */
export function detectPush(
  call: Pick<Call, "headers" | "caller">,
  target: HeadTarget,
  policy: Pick<PolicyView, "current">,
): PushIntent | undefined {
  const pusher = classifyRequest(call, target, policy);
  // A pull-through cache repository accepts no pushes.
  return pusher === undefined || upstreamOf(policy.current().upstreams, target.repo) !== undefined ? undefined : pusher;
}

function classifyRequest(
  { headers, caller }: Pick<Call, "headers" | "caller">,
  { repo, reference, digest }: HeadTarget,
  policy: Pick<PolicyView, "current">,
): PushIntent | undefined {
  const declaredDigest = headers[BEFORE_PUSH_HEADER];
  if (declaredDigest !== undefined && (digest === undefined || declaredDigest === digest)) return "comparing";
  const { accept = "", "user-agent": agent = "" } = headers;
  if (accept === RESOLVE_ACCEPT || isInspecting({ headers })) return undefined;
  const scopes = caller.login?.scopes;
  if (scopes !== undefined && !isInScope(scopes, "push", repo)) return undefined;

  if (PUSH_ACCEPT.test(accept)) return CONTAINERD_AGENT.test(agent) ? "certain" : "possible";
  if (agent.startsWith("oras") && reference.kind === "digest") return "possible";
  if (SINGLE_CHALLENGE_AGENTS.test(agent)) return undefined;
  if (!isCrane(headers)) return scopes === undefined ? undefined : "possible";
  const hasRequestedPushScope = scopes !== undefined && caller.login?.isFromCrane === true;
  return hasRequestedPushScope && !isGated(policy.current(), repo) ? "certain" : "possible";
}
