/** Points a tag back at an earlier manifest. It is a push of that manifest, so every rule for pushes applies. */
import { currentTarget, previousTarget } from "../../../shared/crdt/previous-target.ts";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { algorithmOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { TagName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { AuditLog } from "../../cluster/accounts/audit-log.ts";
import { catchUpBriefly, type SyncBarrierDeps } from "../../cluster/replication/sync-barrier.ts";
import type { CheckedMove } from "../../storage/registers/history.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { CheckWrites } from "../policy/check-writes.ts";
import { expectPushable } from "../policy/upstream-prefixes.ts";
import { expectPrecondition, isMet, type Precondition } from "./precondition.ts";
import { findPullObstacle, type PullObstacle, type PullObstacleDeps } from "./pull-obstacle.ts";
import type { PushedManifest, PushManifest, PushManifestRequest } from "./push-manifest.ts";

export type RollbackRequest = TagName & {
  /** Any manifest of the repository; by default, the one that the tag pointed to before. */
  readonly to: Digest | undefined;
  /** What the client knows of the tag. It is ignored if the tag points to the target already, so a retry succeeds. */
  readonly seen?: Precondition;
  /** Moves the tag even to an image that cannot be pulled. */
  readonly force?: boolean;
  readonly actor: string;
  /** Whether the actor may choose between the digests of an immutable tag that is in conflict. */
  readonly mayResolveConflict?: boolean;
};

export type RolledBack = {
  readonly from: Digest | undefined;
  readonly digest: Digest;
  readonly warning: string | undefined;
};

type RollbackTagDeps = SyncBarrierDeps &
  PullObstacleDeps & {
    readonly auditLog: Pick<AuditLog, "append">;
    readonly policy: Pick<PolicyView, "current">;
    readonly pushManifest: Pick<PushManifest, "runQueued">;
    readonly checkWrites: Pick<CheckWrites, "rollback">;
  };

type Move = {
  readonly from: Digest | undefined;
  readonly target: Digest;
  readonly manifest: Pick<PushManifestRequest, "bytes"> & { readonly mediaType: string };
  readonly obstacle: PullObstacle | undefined;
};

/**
 * Checks a rollback without making it, so that a user can be asked about what would really happen.
 * @throws {RegistryError} the refusals of `rollbackTag` that `force` does not lift.
 */
export async function planRollback(
  deps: RollbackTagDeps,
  request: RollbackRequest,
  signal: AbortSignal,
): Promise<Omit<Move, "manifest">> {
  const { from, target, obstacle } = await findMove(deps, request, signal);
  await deps.checkWrites.rollback(request, target);
  return { from, target, obstacle };
}

async function findMove(deps: RollbackTagDeps, request: RollbackRequest, signal: AbortSignal): Promise<Move> {
  const { reader, policy, checkWrites } = deps;
  const { repo, tag, to, seen } = request;
  const name = `${repo}:${tag}`;
  expectPushable(policy.current(), repo);
  // The move that is to be undone may have been made at another node a moment ago.
  await catchUpBriefly(deps, signal);
  const from = (await reader.lastWrittenTo(repo, tag))?.digest;
  const moves = await reader.checkedHistory(repo, tag);
  if (moves.length === 0) throw notFound(`there is no tag ${name}`, "meridian tags lists the tags");
  const target = to ?? defaultTarget(name, moves);
  // The history still shows a tag whose manifest was deleted concurrently, so a client may have seen either state.
  const isAsSeen = seen === undefined || [from, currentTarget(moves)].some((digest) => isMet(seen, digest));
  const manifest = await reader.manifest(repo, target);
  if (manifest === undefined) {
    const hint = "name a manifest with --to; meridian history lists the moves";
    throw notFound(`${repo} does not have ${target}; it may have been deleted`, hint);
  }

  if (from !== target && !isAsSeen) {
    // The 412 names both digests, so it is only for a caller who could have made the move.
    await checkWrites.rollback(request, target);
    throw tagMoved(name, from, target);
  }

  return { from, target, manifest, obstacle: await findPullObstacle(deps, { repo, digest: target }, signal) };
}

/**
 * Also restores a deleted tag.
 * @throws {RegistryError} `MANIFEST_UNKNOWN` if there is no earlier manifest or the history has a gap; `DENIED` if the
 * target cannot be pulled, or without `to` after a move back; any error of a conditional push.
 * After `UNAVAILABLE` for the write concern, the tag has moved, unless it is that of a release.
 */
export async function rollbackTag(
  deps: RollbackTagDeps,
  rollback: RollbackRequest,
  signal: AbortSignal,
): Promise<RolledBack> {
  const { repo, tag, actor, mayResolveConflict, force } = rollback;
  const name = `${repo}:${tag}`;
  const { from, target, manifest, obstacle } = await findMove(deps, rollback, signal);
  if (obstacle !== undefined && from !== target && force !== true) {
    // A refusal that `force` does not lift comes first.
    await deps.checkWrites.rollback(rollback, target);
    throw unpullable(name, target, obstacle);
  }

  // A target that is set already is pushed again, which ends a conflict and waits for the write concern.
  const precondition: Precondition =
    from === undefined ? { oneOf: undefined, noneOf: "any" } : { oneOf: [from, target], noneOf: undefined };
  const detail = from === undefined ? `to ${target}` : `from ${from} to ${target}`;
  const beforeWrite = async (transaction: Transaction): Promise<void> => {
    // The precondition of a push by digest does not cover its tags.
    await expectPrecondition(transaction, { repo, reference: { kind: "tag", tag } }, precondition, target);
    await deps.auditLog.append(transaction, { action: "image.rollback", subject: name, detail });
  };
  const { mediaType: contentType, bytes } = manifest;
  const push = { repo, contentType, bytes, actor, beforeWrite, mayResolveConflict, isRollback: from !== target };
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
  const warnings = [degraded ?? [], obstacle === undefined ? [] : `pulls of ${name} fail: ${obstacle.message}`].flat();
  return { from, digest: target, warning: warnings.length === 0 ? undefined : warnings.join("; ") };
}

/** Drops `Retry-After` from an error after the commit, because a retry without `to` would be refused. */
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
      move.isCommitted = !committed.isPendingRelease;
      return committed;
    }, signal);
  } catch (cause) {
    if (!move.isCommitted || !(cause instanceof RegistryError)) throw cause;
    const message = `${repo}:${tag} points to ${digest} now; ${cause.message}`;
    const hint = `to wait again, repeat the rollback with its target: --to ${digest}`;
    throw new RegistryError(cause.code, { ...(isJsonObject(cause.detail) ? cause.detail : {}), hint }, { message });
  }
}

function defaultTarget(name: string, moves: readonly CheckedMove[]): Digest {
  const previous = previousTarget(name, moves);
  if ("digest" in previous) return previous.digest;
  const { kind, problem: message, hint } = previous;
  throw kind === "notFound" ? notFound(message, hint) : new RegistryError("DENIED", { hint }, { status: 409, message });
}

function tagMoved(name: string, current: Digest | undefined, pushed: Digest): RegistryError {
  const message = `${name} has ${current === undefined ? "been removed" : `moved to ${current}`} meanwhile, and was not changed`;
  return new RegistryError("DENIED", { current, pushed }, { status: 412, message });
}

/** Never a 503, which clients would retry for a long time before they show the way out. */
function unpullable(name: string, digest: Digest, { isBlocked, message }: PullObstacle): RegistryError {
  const hint = `choose another image with --to, or move the tag anyway with --force`;
  return new RegistryError(
    "DENIED",
    { digest, canForce: true, hint },
    { status: isBlocked ? 403 : 409, message: `${name} was not moved, because pulls of ${digest} fail: ${message}` },
  );
}

function notFound(message: string, hint: string): RegistryError {
  return new RegistryError("MANIFEST_UNKNOWN", { hint }, { message });
}
