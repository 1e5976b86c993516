import { InvariantError, unreachable } from "../../../shared/invariant.ts";
import { asError, messageOf } from "../../../shared/oci/errors.ts";
import type { NodeInfo } from "../../ports/peers.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { RemoteData } from "../../storage/replication/merge-remote.ts";
import { refusalReason } from "../../storage/replication/refusal-reason.ts";
import { countWanBytes } from "../runtime/wan-bytes.ts";

type Deps = { readonly metadata: Metadata; readonly telemetry: Telemetry };
export type ChangeSender = { readonly nodeInfo: Pick<NodeInfo, "node" | "region"> };

/** Commits what `sender` sent. @returns whether it is durable. */
export async function commitReceived(deps: Deps, sender: ChangeSender, data: RemoteData): Promise<boolean> {
  return (await tryCommitReceived(deps, sender, data)) === undefined;
}

/** Commits what `sender` sent. On failure, stores nothing, logs and counts the error, and returns it. */
export async function tryCommitReceived(
  deps: Deps,
  sender: ChangeSender,
  data: RemoteData,
): Promise<Error | undefined> {
  const target = deps.metadata.self.region;
  countWanBytes(deps.telemetry, { source: sender.nodeInfo.region, target, kind: "changes" }, sizeOfChanges(data));
  try {
    await deps.metadata.applyRemote(data);
    return undefined;
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    logRefusal(deps, sender, cause);
    return asError(cause);
  }
}

/** Returns the total size of the received changes, in bytes. */
export function sizeOfChanges(data: RemoteData): number {
  return changesIn(data).reduce((bytes, change) => bytes + change.length, 0);
}

function changesIn(data: RemoteData): readonly Uint8Array[] {
  switch (data.kind) {
    case "live":
    case "repairs":
      return data.changes;
    case "histories":
      return [...data.page.tags.flatMap(({ moves }) => moves), ...data.page.lastLinks.map(({ link }) => link)];
    case "ops":
      return data.batch.ops;
    case "unapplied":
      return [...data.ops.map(({ bytes }) => bytes), ...data.registers];
    case "content":
    case "dispute":
    case "end":
      return [];
    default:
      return unreachable(data);
  }
}

export function logRefusal({ metadata, telemetry }: Deps, { nodeInfo }: ChangeSender, cause: unknown): void {
  // A fenced node refuses everything, and has logged why.
  if (metadata.fenceReason() !== undefined) return;
  const reason = refusalReason(cause);
  if (reason !== undefined) telemetry.count("meridian_replication_refused_total", { reason });
  const problem = messageOf(cause);
  telemetry.log("error", "could not store what a peer sent", { peer: nodeInfo.node, reason, problem });
}
