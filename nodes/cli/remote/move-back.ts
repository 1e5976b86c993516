/** Sends a rollback so that it is safe to repeat: with its target, and the digest that it replaces. */
import { ifUnchanged, type ResponseOf } from "../../../shared/api/endpoint.ts";
import { type HistoryJson, REPOSITORIES_API } from "../../../shared/api/repositories.ts";
import { TAGS_API } from "../../../shared/api/tags.ts";
import { currentTarget, previousTarget } from "../../../shared/crdt/previous-target.ts";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { type Digest, isDigest, parseDigest } from "../../../shared/oci/digest.ts";
import { RemoteError } from "../../platform/registry-client/remote-error.ts";
import { CliError, EXIT, ignoreErrors } from "../terminal/cli-error.ts";
import type { ManagementClient } from "./management-client.ts";

type RolledBack = ResponseOf<typeof TAGS_API.rollback>;

type Rollback = {
  readonly client: ManagementClient;
  readonly params: { readonly name: string; readonly tag: string };
  /** The target that the user has chosen. */
  readonly named: Digest | undefined;
  readonly force: boolean;
  /** Called before each request that may move the tag. `to` is absent while the target is unknown. */
  readonly onSend: (to: Digest | undefined) => void;
  /** Called before the refusal of a rollback that would undo an earlier one, unless the user may not read the history. */
  readonly onRepeat: (history: HistoryJson) => void;
};
type Move = { readonly from: string | undefined; readonly to: Digest };

export async function moveBack(rollback: Rollback, signal: AbortSignal): Promise<RolledBack> {
  const move = (await moveFromHistory(rollback, signal)) ?? (await moveFromRefusal(rollback, signal));
  if ("tag" in move) return move;
  const { from, to } = move;
  // The request names both digests, so repeating it neither undoes it nor replaces a newer push.
  const value = await send(rollback, to, { headers: ifUnchanged(from), needsRetryAfter: true }, signal);
  // After a repeated request, the node reports the state that the first one left.
  if (value.from !== to) return value;
  const { from: _repeated, ...rest } = value;
  return from === undefined ? rest : { ...rest, from };
}

/** Returns `undefined` without the `pull` permission, which the history needs and a rollback does not. */
async function moveFromHistory(rollback: Rollback, signal: AbortSignal): Promise<Move | undefined> {
  const { client, params, named, onRepeat } = rollback;
  const reading = client.request(REPOSITORIES_API.history, { params, query: { catchUp: "true" } }, signal);
  const history = await ignoreErrors([EXIT.denied], reading);
  if (history === undefined) return undefined;
  const { moves } = history;
  const target = named === undefined ? previousTarget(`${params.name}:${params.tag}`, moves) : { digest: named };
  if ("digest" in target) return { from: currentTarget(moves), to: parseDigest(target.digest) };
  if (target.kind === "conflict") onRepeat(history);
  throw new CliError({ exitCode: EXIT[target.kind], what: target.problem, hint: target.hint });
}

/**
 * Sends a precondition that cannot hold. The refusal names the same two digests as the response to a rollback. A node
 * that ignores preconditions moves the tag instead, so the request is sent only once, and its result is returned.
 */
async function moveFromRefusal(rollback: Rollback, signal: AbortSignal): Promise<Move | RolledBack> {
  try {
    const once = { headers: ifUnchanged("none"), attemptsMax: 1, isAtMostOnce: true };
    return await send(rollback, rollback.named, once, signal);
  } catch (cause) {
    if (!(cause instanceof RemoteError) || cause.status !== 412) throw cause;
    const to = digestIn(cause.detail, "pushed");
    if (to === undefined) throw cause;
    return { from: digestIn(cause.detail, "current"), to };
  }
}

async function send(
  { client, params, force, onSend }: Rollback,
  to: Digest | undefined,
  options: { readonly headers: Record<string, string>; readonly needsRetryAfter?: boolean },
  signal: AbortSignal,
): Promise<RolledBack> {
  onSend(to);
  const call = { params, query: { force: force ? "true" : undefined }, json: { to }, ...options } as const;
  return await client.request(TAGS_API.rollback, call, signal);
}

/** Returns the tag's new digest if `cause` is an unmet write concern, the only error with `required`. */
export function movedTo(cause: unknown): Digest | undefined {
  const detail = cause instanceof RemoteError ? cause.detail : undefined;
  return isJsonObject(detail) && "required" in detail ? digestIn(detail, "digest") : undefined;
}

function digestIn(detail: unknown, key: string): Digest | undefined {
  const value = isJsonObject(detail) ? detail[key] : undefined;
  return typeof value === "string" && isDigest(value) ? value : undefined;
}
