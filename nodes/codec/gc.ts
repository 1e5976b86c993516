/** Messages about garbage collection. */
import type { CollectAnswer__Output } from "../../proto/gen/meridian/v1/CollectAnswer.ts";
import type { CollectRequest__Output } from "../../proto/gen/meridian/v1/CollectRequest.ts";
import type { SettleRequest__Output } from "../../proto/gen/meridian/v1/SettleRequest.ts";
import { GC_ACTIONS, type GcAction, type GcReport, isGcReport } from "../../shared/api/gc.ts";
import { isNodeId, type NodeId } from "../../shared/cluster/identity.ts";
import { MalformedMessageError, present } from "./fields.ts";

export function settleRequestFromMessage({ members }: SettleRequest__Output): readonly NodeId[] {
  if (members.every(isNodeId)) return members;
  throw new MalformedMessageError("a request names no member");
}

export function collectRequestFromMessage({ action }: CollectRequest__Output): GcAction {
  return present(
    GC_ACTIONS.find((known) => known === action),
    "a request names no known action",
  );
}

export function collectAnswerFromMessage({ reportJson }: CollectAnswer__Output): GcReport {
  let report: unknown;
  try {
    report = JSON.parse(reportJson);
  } catch (cause) {
    throw new MalformedMessageError("a report is no JSON", { cause });
  }
  if (isGcReport(report)) return report;
  throw new MalformedMessageError("a report does not fit its schema");
}
