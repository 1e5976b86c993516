import type { EventData } from "../../../shared/api/events.ts";
import { formatGaps } from "../../../shared/api/scans.ts";
import { documentOf } from "../../../shared/crdt/document.ts";
import { hasDot, type Register, type RegisterKey, type Version } from "../../../shared/crdt/register.ts";
import { imageOfVerdict, VERDICTS, type Verdict, verdictOf } from "../../../shared/security/verdict.ts";

type FinishedScan = { readonly version: Omit<Version, "value">; readonly data: Omit<EventData, "node" | "region"> };

/** Returns the data of a `scan.finished` event. A rescan with the same outcome makes none: database updates cause many. */
export function finishedScan(key: RegisterKey, before: Register, after: Register): FinishedScan | undefined {
  const image = imageOfVerdict(key);
  if (image === undefined) return undefined;
  const document = documentOf(VERDICTS, "", after);
  const verdict = verdictOf(document);
  const version = document.versions.find(({ value }) => value === verdict);
  if (verdict === undefined || version === undefined || hasDot(before, version.dot)) return undefined;
  if (outcomeOf(verdict) === outcomeOf(verdictOf(documentOf(VERDICTS, "", before)))) return undefined;

  const { result, failure } = verdict;
  if (result === undefined && failure === undefined) return undefined;
  const gaps = result?.gaps ?? [];
  const coverage = gaps.length === 0 ? {} : { reason: formatGaps(gaps), gaps };
  const status =
    failure === undefined ? { status: "scanned", ...coverage } : { status: "failed", reason: failure.cause };
  const counts = result === undefined ? {} : { counts: result.counts };
  return { version, data: { repository: image.repo, digest: image.digest, ...status, ...counts } };
}

function outcomeOf({ result, failure }: Verdict = {}): string | undefined {
  return failure === undefined ? result && `${result.fingerprint} ${formatGaps(result.gaps ?? [])}` : "failed";
}
