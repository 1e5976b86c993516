/** Derives events from a change of a register. Their ids come from the op's dot, so all nodes agree on them. */
import type { EventData, EventType } from "../../../shared/api/events.ts";
import { formatGaps } from "../../../shared/api/scans.ts";
import type { NodeIdentity } from "../../../shared/cluster/identity.ts";
import { documentOf } from "../../../shared/crdt/document.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { withoutMarks } from "../../../shared/crdt/pending-releases.ts";
import {
  hasDot,
  type Register,
  type RegisterKey,
  targetOf,
  type Version,
  winnerOf,
} from "../../../shared/crdt/register.ts";
import { FLOOR_ACTOR } from "../../../shared/floor/floor.ts";
import { ANNOUNCED_BLOCKS, type AnnouncedBlock } from "../../../shared/security/announced-blocks.ts";
import { imageOfVerdict, SCANNER_ACTOR, VERDICTS, type Verdict, verdictOf } from "../../../shared/security/verdict.ts";
import type { RegistryEvent } from "./event-rows.ts";

export type RegisterTransition = {
  readonly key: RegisterKey;
  readonly before: Register;
  readonly after: Register;
  readonly isNewConflict: boolean;
};

export function eventsOf(
  { key, before, after, isNewConflict }: RegisterTransition,
  self: Pick<NodeIdentity, "node" | "origin">,
): readonly RegistryEvent[] {
  const winner = winnerOf(after);
  if (winner === undefined) return [];
  const isNewWinner = !hasDot(before, winner.dot);
  const event = (
    type: EventType,
    data: Omit<EventData, "node" | "region">,
    write: Omit<Version, "value"> = winner,
  ): RegistryEvent => ({
    id: idOf(write),
    type,
    timeMs: wallMsOf(write.hlc),
    isLocal: write.dot.origin === self.origin,
    data: { ...withoutMarks(write.author), ...data },
  });

  const scan = finishedScan(key, before, after);
  if (scan !== undefined) return [event("scan.finished", scan.data, scan.version)];
  const block = isNewWinner ? newBlock(key, before, after) : undefined;
  if (block !== undefined) return [event("image.blocked", block)];
  // A scan report is stored as an image, but is not deployable, so it gets no image events.
  if (winner.author.actor === SCANNER_ACTOR) return [];
  // The value is only written again, to stay above the floor.
  if (winner.author.actor === FLOOR_ACTOR) return [];

  if (key.kind === "manifest" && isNewWinner) {
    const image = { repository: key.repo, digest: key.digest };
    const { value } = winner;
    if (value.kind === "manifest") return [event("image.pushed", { ...image, mediaType: value.mediaType })];
    return [event("image.deleted", image)];
  }
  if (key.kind !== "tag") return [];

  const events: RegistryEvent[] = [];
  const digest = targetOf(winner);
  const previous = targetOf(winnerOf(before));
  const tag = { repository: key.repo, tag: key.tag, ...(digest === undefined ? {} : { digest }) };
  if (isNewWinner) events.push(event("tag.moved", previous === undefined ? tag : { ...tag, previous }));
  if (isNewConflict) {
    const losers = after.versions.flatMap((version) => targetOf(version) ?? []).filter((other) => other !== digest);
    // Every node detects a conflict. The node that wrote the winner reports it, even if its origin has changed since.
    const isLocal = winner.author.node === self.node;
    events.push({ ...event("tag.conflict", { ...tag, losers }), id: `${idOf(winner)}-conflict`, isLocal });
  }
  return events;
}

function idOf({ dot }: Pick<Version, "dot">): string {
  return `${dot.origin}-${dot.seq}`;
}

/** Both sides of a partition may announce one block. */
function newBlock(key: RegisterKey, before: Register, after: Register): AnnouncedBlock | undefined {
  if (key.kind !== "document" || key.collection !== ANNOUNCED_BLOCKS.name) return undefined;
  const [last, block] = [before, after].map((register) => documentOf(ANNOUNCED_BLOCKS, "", register).value);
  return block?.status === last?.status ? undefined : block;
}

type FinishedScan = { readonly version: Omit<Version, "value">; readonly data: Omit<EventData, "node" | "region"> };

/** Returns a `scan.finished` event if a *verdict* (stored scan result) changed. Most rescans change nothing. */
function finishedScan(key: RegisterKey, before: Register, after: Register): FinishedScan | undefined {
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
  // Edges wait through such a failure, and need an event when another kind follows.
  if (result === undefined && failure?.isTransient === true) return "unjudged";
  return failure === undefined ? result && `${result.fingerprint} ${formatGaps(result.gaps ?? [])}` : "failed";
}
