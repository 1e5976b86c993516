import { IMPORT_MODES } from "../../../shared/crdt/imports.ts";
import { BUFFERED_SMALL_BYTES, MANIFEST_BYTES_MAX, TAG_PARAMETERS_MAX } from "../../../shared/limits.ts";
import { isDigest, parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { checkFieldCount } from "../../../shared/oci/manifest.ts";
import {
  isTag,
  parseReference,
  parseRepositoryName,
  parseTag,
  type Reference,
  type RepositoryName,
  type Tag,
} from "../../../shared/oci/reference.ts";
import { asImport } from "../../registry/manifests/import-push.ts";
import type { PulledManifest } from "../../registry/manifests/pull-manifest.ts";
import type { QueuedPush } from "../../registry/manifests/push-manifest.ts";
import type { Reader } from "../../registry/traffic/count-reads.ts";
import { authorize } from "../auth/authorize.ts";
import { type CacheableRead, type Call, type HandlerDeps, headerOf, pathParam } from "../request/call.ts";
import { expectNoEncoding } from "../request/content-encoding.ts";
import { MIN_VERSION, stalenessHeaders, versionHeader } from "../request/meridian-headers.ts";
import { entityTagOf, evaluateConditions, preconditionFailed, preconditionOf } from "../response/entity-tag.ts";
import { bytesReply, emptyReply, type Reply, withHeaders, withWarning } from "../response/reply.ts";
import { isKnownButUnreachable, replyToError } from "../response/reply-error.ts";
import { detectPush } from "./pusher.ts";
import {
  countsAsRefusal,
  isCaching,
  isFollowing,
  isInspecting,
  isManagementLookup,
  isTraffic,
} from "./read-purpose.ts";

/** Serves the bytes and the type as they were pushed, whatever `Accept` says: converting would change the digest. */
export async function getManifest(call: Call, deps: HandlerDeps): Promise<Reply> {
  return await readManifest(call, deps, "run");
}

/**
 * A client that sends `Meridian-Min-Version` is not checking before a push, so its HEAD is answered like a GET: a
 * manifest that exists only on unreachable nodes is 503, not 404.
 */
export async function headManifest(call: Call, deps: HandlerDeps): Promise<Reply> {
  return await readManifest(call, deps, headerOf(call, MIN_VERSION) === undefined ? "head" : "run");
}

/** A 404 for a tag also gets staleness headers, because it can be as stale as any other response. */
async function readManifest(call: Call, { operations }: HandlerDeps, mode: "run" | "head"): Promise<Reply> {
  const { pullManifest, checkRepeatedPush, clusterView, policy, countReads, residency } = operations;
  const repo = parseRepositoryName(pathParam(call, "name"));
  const reference = parseLookupReference(pathParam(call, "reference"));
  const gate = { isBlocked: false };
  try {
    const isHead = call.method === "HEAD";
    const puller = {
      caller: call.caller,
      isLookup: isLookup(call),
      isManifestOnly: !isTraffic(call),
      isFollowing: isFollowing(call),
      isCaching: isCaching(call),
      isInspecting: isInspecting(call),
      // Read after the gate has decided: a refused pull is no demand, even if its client may read the manifest.
      get isTraffic() {
        return isTraffic(call) && !gate.isBlocked;
      },
      isRefused: () => gate.isBlocked || !residency.allows(repo, call.source),
      isHead,
      deadline: call.deadline,
      trace: call.trace,
      askUpstream: revalidationMode(call),
      onBlocked: () => void (gate.isBlocked = true),
    };
    const pulled = await pullManifest[mode](repo, reference, puller);
    const pusher = mode === "head" ? detectPush(call, { repo, reference, digest: pulled.digest }, policy) : undefined;
    if (pusher !== undefined) await checkRepeatedPush({ repo, found: pulled, pusher }, call.signal);
    const reply = replyWith(pulled, call, clusterView);
    if (!isHead && reply.status === 200 && isTraffic(call)) countReads.manifest(repo, pulled, call, gate.isBlocked);
    return withWarning(reply, pulled.warning);
  } catch (error) {
    const isRefused = gate.isBlocked && error instanceof RegistryError && error.code === "DENIED";
    if (isRefused && countsAsRefusal(call, reference.kind === "tag")) countReads.refusal(repo);
    const isMiss = error instanceof RegistryError && error.code === "MANIFEST_UNKNOWN" && !isKnownButUnreachable(error);
    if (!isMiss || reference.kind !== "tag") throw error;
    const stalenessMs = clusterView.stalenessMs({ repo, tag: reference.tag, isBehind: false });
    return withHeaders(replyToError(error), stalenessHeaders(stalenessMs));
  }
}

/**
 * Whether the client only resolves the manifest. skopeo runs no image, and uses a GET before a delete. Its user agent
 * can be forged, but matters only without accounts, where any client can change the policy anyway.
 */
function isLookup({ method, headers }: Call): boolean {
  return method === "HEAD" || headers["user-agent"]?.startsWith("skopeo/") === true;
}

function revalidationMode(read: Pick<Call, "headers">): "never" | "now" | undefined {
  if (read.headers["cache-control"]?.toLowerCase().includes("no-cache") === true) return "now";
  return isManagementLookup(read) ? "never" : undefined;
}

export function cachedManifestHead(read: CacheableRead, deps: Pick<HandlerDeps, "operations">): Reply | undefined {
  return cachedManifest(read, deps, read);
}

/** Serves a manifest from memory. `head` is set for a HEAD, which takes the slow path if it may precede a push. */
export function cachedManifest(
  read: Omit<CacheableRead, "caller"> & Reader,
  { operations }: Pick<HandlerDeps, "operations">,
  head?: CacheableRead,
): Reply | undefined {
  const repo = parseRepositoryName(pathParam(read, "name"));
  const reference = parseLookupReference(pathParam(read, "reference"));
  if (head !== undefined && detectPush(head, { repo, reference, digest: undefined }, operations.policy) !== undefined) {
    return undefined;
  }
  const pulled = operations.pullManifest.getCached(repo, reference, {
    isFollowing: isFollowing(read),
    isInspecting: isInspecting(read),
    isTraffic: isTraffic(read),
    isRefused: () => !operations.residency.allows(repo, read.source),
    isHead: head !== undefined,
    askUpstream: revalidationMode(read),
  });
  if (pulled === undefined) return undefined;
  const reply = replyWith(pulled, read, operations.clusterView);
  // Above `bytesMax` the request goes on to `readManifest`, which counts it.
  const isSent = head === undefined && reply.status === 200 && pulled.bytes.length <= read.bytesMax;
  if (isSent && isTraffic(read)) operations.countReads.manifest(repo, pulled, read);
  return reply;
}

function replyWith(
  { digest, mediaType, bytes, token, tag, gateWarning }: PulledManifest,
  { headers }: Pick<Call, "headers">,
  view: Pick<HandlerDeps["operations"]["clusterView"], "stalenessMs">,
): Reply {
  // Content read by digest is immutable, so it is never stale.
  const age = tag === undefined ? {} : stalenessHeaders(view.stalenessMs(tag));
  const validators = { "Docker-Content-Digest": digest, ETag: entityTagOf(digest), ...versionHeader(token), ...age };
  switch (evaluateConditions(headers, digest)) {
    case "failed":
      throw preconditionFailed(digest);
    case "not-modified":
      return withWarning(emptyReply(304, validators), gateWarning);
    case "proceed":
      return withWarning(bytesReply(200, { ...validators, "Content-Type": mediaType }, bytes), gateWarning);
  }
}

export async function putManifest(call: Call, { operations, largePushes }: HandlerDeps): Promise<Reply> {
  const repo = parseRepositoryName(pathParam(call, "name"));
  const reference = parseReference(pathParam(call, "reference"));
  const tags = reference.kind === "digest" ? tagParameters(call) : [];
  const precondition = preconditionOf(call);
  const named = call.headers["meridian-before-tag"];
  const beforeTag = typeof named === "string" && isTag(named) ? named : undefined;
  const importMode = IMPORT_MODES.find((mode) => mode === call.headers["meridian-import"]);
  expectNoEncoding(call);

  const body = await call.body.buffer(MANIFEST_BYTES_MAX);
  const request = { repo, reference, tags, contentType: call.headers["content-type"], precondition, actor: call.actor };
  const push: QueuedPush = async (commit) => {
    const bytes = await body.take();
    // Authorize again: a client can delay its body until after its permissions were revoked.
    authorize(call.caller, "push", repo);
    checkFieldCount(bytes);
    const whole = { ...request, bytes, beforeTag };
    return await commit(importMode === undefined ? whole : asImport(whole, importMode));
  };
  // Parsed manifests cannot be evicted from memory, so only a few large ones are parsed at a time.
  const isLarge = call.body.receivedBytes > BUFFERED_SMALL_BYTES;
  const queued: QueuedPush = isLarge
    ? async (commit) => await largePushes.run(repo, async () => await push(commit))
    : push;
  const { digest, subject, token, warnings, degraded } = await operations.pushManifest.runQueued(
    queued,
    call.signal,
    call.deadline,
  );
  const warning = warnings.concat(degraded ?? []).map((text) => `299 - "${text}"`);
  return emptyReply(201, {
    Location: manifestLocation(repo, digest),
    "Docker-Content-Digest": digest,
    // Omitted for an unsupported digest algorithm, so that the client maintains the referrers list itself.
    ...(subject !== undefined && isDigest(subject) ? { "OCI-Subject": subject } : {}),
    ...(tags.length === 0 ? {} : { "OCI-Tag": tags.join(", ") }),
    ...(warning.length === 0 ? {} : { Warning: warning.join(", ") }),
    ...versionHeader(token),
  });
}

export async function deleteManifest(call: Call, { operations }: HandlerDeps): Promise<Reply> {
  const repo = parseRepositoryName(pathParam(call, "name"));
  const reference = parseLookupReference(pathParam(call, "reference"));
  const precondition = preconditionOf(call);
  // Other clients have no way to insist, so only one that asks is refused.
  const sparesInUse = call.headers["meridian-in-use"] === "refuse";
  const token = await operations.deleteManifest({ repo, reference, precondition, sparesInUse, actor: call.actor });
  return emptyReply(202, versionHeader(token));
}

function manifestLocation(repo: RepositoryName, digest: string): string {
  return `/v2/${repo}/manifests/${digest}`;
}

/** Parses the reference of a read or a delete: text that cannot be a tag is an unknown manifest, not a 400. */
function parseLookupReference(text: string): Reference {
  if (text.includes(":")) return { kind: "digest", digest: parseDigest(text) };
  if (isTag(text)) return { kind: "tag", tag: text };
  throw new RegistryError("MANIFEST_UNKNOWN", { tag: text.slice(0, 160) });
}

function tagParameters({ target }: Call): readonly Tag[] {
  const texts = [...new Set(target.query.all("tag"))];
  if (texts.length <= TAG_PARAMETERS_MAX) return texts.map(parseTag);
  throw new RegistryError(
    "MANIFEST_INVALID",
    { tags: texts.length, tagsMax: TAG_PARAMETERS_MAX },
    { status: 414, message: "too many tags for one push" },
  );
}
