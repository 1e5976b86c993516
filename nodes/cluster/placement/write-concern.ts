/**
 * Delays the response to a push until enough regions store the image and its attachments. The push is committed
 * before that and is not rolled back: other regions may have served it already.
 *
 * Only as many regions are asked as are needed, because these transfers bypass bandwidth limits. Those that keep the
 * image anyway come first. Another is asked for each that fails, and one more when half of the time has passed.
 */

import type { Region } from "../../../shared/cluster/identity.ts";
import type { CausalToken } from "../../../shared/crdt/causal-token.ts";
import { formatDuration } from "../../../shared/format.ts";
import { RESPONSE_DEADLINE_MS } from "../../../shared/limits.ts";
import { retryableError } from "../../../shared/oci/errors.ts";
import type { WriteConcern } from "../../../shared/policy/sections/replication.ts";
import type { HoldRequest } from "../../ports/peers.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { describeUnserved, type Part } from "../../storage/images/direct-parts.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import { pause } from "../runtime/deadline.ts";
import type { RequestDeadline } from "../runtime/request-deadline.ts";
import {
  type ConcernScope,
  type ConcernScopeDeps,
  holdRequestsFor,
  scopeOf,
  type TaggedManifest,
} from "./concern-scope.ts";
import type { MetConcerns } from "./met-concerns.ts";
import type { PlacementMap } from "./placement-map.ts";
import { fillRegion, type RegionFillDeps } from "./region-fill.ts";

const RETRY_PAUSE_MS = 250;

export type WriteConcernDeps = RegionFillDeps &
  ConcernScopeDeps & {
    readonly map: Pick<PlacementMap, "targetsByRules">;
    readonly metConcerns: Pick<MetConcerns, "record">;
    readonly telemetry: Telemetry;
  };

export type CommittedPush = TaggedManifest & { readonly token: CausalToken | undefined };

type Outcome = {
  readonly held: readonly Region[];
  /** Why the image cannot be pulled anywhere. */
  readonly defect?: string;
  readonly hasAttachments?: boolean;
  readonly omissions?: readonly string[];
};

/**
 * Returns a warning for the client if the deadline passed and the rule says `degrade`, or if an attachment was left
 * out.
 * @throws {RegistryError} `UNAVAILABLE` if the rule says `fail`.
 */
export async function awaitWriteConcern(
  deps: WriteConcernDeps,
  push: CommittedPush,
  signal: AbortSignal,
  deadline?: RequestDeadline,
): Promise<string | undefined> {
  const scope = await scopeOf(deps, push);
  const concerns = scope.rules.map(({ writeConcern }) => writeConcern).filter(({ regions }) => regions > 1);
  if (concerns.length === 0) return undefined;

  // A push with several tags may match several rules.
  const required = Math.max(...concerns.map(({ regions }) => regions));
  const allowedMs = Math.max(...concerns.map((concern) => concern.timeoutMs));
  // Only an operator can have chosen a timeout beyond the deadline, so it holds.
  if (allowedMs > RESPONSE_DEADLINE_MS) deadline?.allow(allowedMs);
  const timeoutMs = Math.min(allowedMs, deadline?.leftMs ?? allowedMs);
  const outcome = await replicate(deps, { ...scope, token: push.token }, { regions: required, timeoutMs }, signal);
  const { held, defect, hasAttachments = false, omissions = [] } = outcome;
  deps.metConcerns.record(push, held.length);
  const unmet = concerns.filter(({ regions }) => held.length < regions);
  if (unmet.length === 0) {
    deps.telemetry.count("meridian_write_concern_total", { result: "met" });
    if (omissions.length === 0) return undefined;
    const suffix = omissions.length > 1 ? `, and ${omissions.length - 1} more` : "";
    return `write concern met, but not for every attachment: ${omissions[0]}${suffix}`;
  }

  const isFailed = unmet.some(({ onTimeout }) => onTimeout === "fail");
  deps.telemetry.count("meridian_write_concern_total", { result: isFailed ? "failed" : "degraded" });
  const reached = `${held.length} of ${required} regions (${held.length === 0 ? "none" : held.join(", ")})`;
  const what = hasAttachments ? "the image with its attachments" : "the image";
  const message =
    defect === undefined
      ? `write concern not met: ${what} is in ${reached} after ${formatDuration(timeoutMs)}; it stays visible and replication continues`
      : `write concern not met: the image cannot be pulled, because ${defect}`;
  if (!isFailed) return message;
  const detail = { digest: push.digest, required, regions: held };
  throw retryableError(message, detail);
}

/** Returns the regions that hold the image, as soon as there are enough or the timeout expires. */
async function replicate(
  deps: WriteConcernDeps,
  push: ConcernScope & Pick<CommittedPush, "token">,
  { regions: required, timeoutMs }: Omit<WriteConcern, "onTimeout">,
  signal: AbortSignal,
): Promise<Outcome> {
  const { timers } = deps;
  const held: Region[] = [];
  const candidates = candidatesFor(deps, push);
  const finished = new AbortController();
  const doneSignal = AbortSignal.any([signal, finished.signal]);
  const fillOneRegion = async (requests: readonly HoldRequest[], delayMs: number): Promise<void> => {
    if (delayMs > 0) await pause(timers, delayMs, doneSignal);
    while (!doneSignal.aborted) {
      const region = candidates.shift();
      if (region === undefined) return;
      if (await fillRegion(deps, region, requests, doneSignal)) {
        held.push(region);
        if (held.length >= required) finished.abort();
        return;
      }
      candidates.push(region);
      await pause(timers, RETRY_PAUSE_MS, doneSignal);
    }
  };

  const deadline = timers.after(timeoutMs, () => finished.abort());
  try {
    const parts = await waitForParts(deps, push, doneSignal);
    if (parts.length === 0) return { held };
    const unserved = parts.find(({ state }) => state !== "linked");
    if (unserved !== undefined) return { held, defect: describeUnserved(unserved) };

    const { requests, omissions } = await holdRequestsFor(deps, push, { parts, token: push.token }, doneSignal);
    const delays = [...candidates.slice(0, required).map(() => 0), timeoutMs / 2];
    await Promise.all(delays.map(async (delayMs) => await fillOneRegion(requests, delayMs)));
    return { held: held.toSorted(), hasAttachments: requests.length > 1, omissions };
  } finally {
    deadline.cancel();
    finished.abort();
  }
}

/** Waits for an index's children, which may still be replicating. Until they arrive, their layers are unknown. */
async function waitForParts(
  { images, timers }: WriteConcernDeps,
  { repo, digest }: ManifestName,
  signal: AbortSignal,
): Promise<readonly Part[]> {
  while (true) {
    const parts = await Array.fromAsync(images.graphOf(repo).partsOf(digest));
    if (signal.aborted || (parts.length > 0 && parts.every(({ state }) => state !== "awaited"))) return parts;
    await pause(timers, RETRY_PAUSE_MS, signal);
  }
}

/** Returns the allowed regions: reachable targets, other reachable ones, each nearest first, then the rest. */
function candidatesFor({ self, map, directory }: WriteConcernDeps, scope: ConcernScope): Region[] {
  const { allowed, regions } = map.targetsByRules(scope, scope.rules);
  const reachable = [self.region, ...directory.reachable().map(({ nodeInfo }) => nodeInfo.region)];
  const ordered = new Set([...reachable.filter((region) => regions.includes(region)), ...reachable, ...allowed]);
  return [...ordered].filter((region) => allowed.includes(region));
}
