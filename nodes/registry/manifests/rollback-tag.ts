/** Points a tag back at an earlier manifest. It is a push of that manifest, so every rule for pushes applies. */
import { isJsonObject } from "../../../shared/encoding/json.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { algorithmOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { TagName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { AuditLog } from "../../cluster/accounts/audit-log.ts";
import type { SyncBarrierDeps } from "../../cluster/replication/sync-barrier.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { CheckedMove } from "../../storage/registers/history.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { catchUpBriefly } from "../consistency/catch-up-briefly.ts";
import { expectPushable } from "../policy/upstream-prefixes.ts";
import type { Gate } from "../security/gate/gate.ts";
import type { Precondition } from "./precondition.ts";
import type { PushedManifest, PushManifest, PushManifestRequest } from "./push-manifest.ts";

export type RollbackRequest = TagName & {
  /** Any manifest of the repository; by default, the one that the tag pointed to before. */
  readonly to: Digest | undefined;
  readonly actor: string;
  /** Whether the actor may choose between the digests of an immutable tag that is in conflict. */
  readonly mayResolveConflict?: boolean;
};

export type RolledBack = {
  readonly from: Digest | undefined;
  readonly digest: Digest;
  readonly warning: string | undefined;
};

type RollbackTagDeps = SyncBarrierDeps & {
  readonly auditLog: Pick<AuditLog, "append">;
  readonly reader: MetadataReader;
  readonly policy: Pick<PolicyView, "current">;
  readonly pushManifest: Pick<PushManifest, "runQueued">;
  readonly gate: Pick<Gate, "check">;
};

/**
 * Also restores a deleted tag.
 * @throws {RegistryError} `MANIFEST_UNKNOWN` if there is no earlier manifest or the history has a gap; any error of a
 * conditional push. After `UNAVAILABLE` for the write concern, the tag has moved, unless it is that of a release.
 */
export async function rollbackTag(
  deps: RollbackTagDeps,
  { repo, tag, to, actor, mayResolveConflict }: RollbackRequest,
  signal: AbortSignal,
): Promise<RolledBack> {
  const { reader, policy, gate } = deps;
  expectPushable(policy.current(), repo);
  // The move that is to be undone may have been made at another node a moment ago.
  await catchUpBriefly(deps, signal);
  const from = (await reader.lastWrittenTo(repo, tag))?.digest;
  const moves = await reader.checkedHistory(repo, tag);
  if (moves.length === 0) throw notFound(`there is no tag ${repo}:${tag}`, "meridian tags lists the tags");
  const target = to ?? previousTarget(moves, from);
  const hint = "name a manifest with --to; meridian history lists the moves";
  if (target === undefined) throw notFound(`${repo}:${tag} has no earlier manifest on record`, hint);
  if (target === "gap") {
    throw notFound(`this node may lack moves of ${repo}:${tag}, so it cannot tell the previous manifest`, hint);
  }
  const manifest = await reader.manifest(repo, target);
  if (manifest === undefined) throw notFound(`${repo} does not have ${target}; it may have been deleted`, hint);

  const precondition: Precondition =
    from === undefined ? { oneOf: undefined, noneOf: "any" } : { oneOf: [from], noneOf: undefined };
  const detail = from === undefined ? `to ${target}` : `from ${from} to ${target}`;
  const beforeWrite = async (transaction: Transaction): Promise<void> =>
    await deps.auditLog.append(transaction, { action: "image.rollback", subject: `${repo}:${tag}`, detail });
  const push = { repo, contentType: manifest.mediaType, bytes: manifest.bytes, actor, beforeWrite, mayResolveConflict };
  // A push by tag uses sha256, so a manifest with another algorithm is pushed by digest.
  const request: PushManifestRequest =
    algorithmOf(target) === "sha256"
      ? { ...push, reference: { kind: "tag", tag }, tags: [], precondition }
      : {
          ...push,
          reference: { kind: "digest", digest: target },
          tags: [tag],
          precondition: { oneOf: "any", noneOf: undefined },
        };
  const { degraded } = await pushRollback(deps, request, { repo, tag, digest: target }, signal);
  const blocked = await gate.check("manifest", repo, target);
  const warnings = [
    degraded ?? [],
    blocked === undefined ? [] : `pulls of ${repo}:${tag} fail: ${blocked.message}`,
  ].flat();
  return { from, digest: target, warning: warnings.length === 0 ? undefined : warnings.join("; ") };
}

/** Drops `Retry-After` from an error after the commit, because a retry would move the tag back. */
async function pushRollback(
  deps: RollbackTagDeps,
  request: PushManifestRequest,
  { repo, tag, digest }: TagName & { readonly digest: Digest },
  signal: AbortSignal,
): Promise<PushedManifest> {
  const move = { isCommitted: false };
  try {
    return await deps.pushManifest.runQueued(async (commit) => {
      const committed = await commit(request);
      move.isCommitted = committed.release === undefined;
      return committed;
    }, signal);
  } catch (cause) {
    if (!move.isCommitted || !(cause instanceof RegistryError)) throw cause;
    const message = `${repo}:${tag} points to ${digest} now; ${cause.message}`;
    const hint = `another rollback would undo this one, unless it names the digest: --to ${digest}`;
    throw new RegistryError(cause.code, { ...(isJsonObject(cause.detail) ? cause.detail : {}), hint }, { message });
  }
}

/** Skips repeated pushes of the current manifest, deletes, and the losers of conflicts. */
function previousTarget(moves: readonly CheckedMove[], current: Digest | undefined): Digest | "gap" | undefined {
  for (const { to, from, outcome, followsGap } of moves) {
    const isEarlier = (digest: Digest | undefined): boolean =>
      outcome !== "conflict-lost" && digest !== undefined && digest !== current;
    if (isEarlier(to)) return to;
    if (followsGap) return "gap";
    if (isEarlier(from)) return from;
  }
  return undefined;
}

function notFound(message: string, hint: string): RegistryError {
  return new RegistryError("MANIFEST_UNKNOWN", { hint }, { message });
}
