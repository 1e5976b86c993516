/** What a drill computes from the requests of its load. All times are in ms since the start of the drill. */
import type { FailureCause, RequestRecord } from "../request-log.ts";

/** A step that changed the network or a node. */
export type Fault = {
  readonly command: string;
  readonly startMs: number;
  /** For a restart, when the node answered again. */
  readonly endMs: number;
  /** The nodes that it took down. */
  readonly downed: readonly string[];
};

/** A time in which the lab kept a node down, so that the load sent it nothing. It has no `endMs` if it lasted to the end. */
export type Outage = {
  readonly node: string;
  readonly region: string;
  readonly startMs: number;
  endMs?: number;
  hasDisk: boolean;
};

/** A time in which the load left out a pattern that no running node could take. It has no `endMs` if it lasted to the end. */
export type UnsentImages = { readonly pattern: string; readonly startMs: number; endMs?: number };

export type RequestStats = {
  /** Only those that count: see `isCounted`. */
  readonly total: number;
  readonly failed: number;
  /** Latencies of successful requests. */
  readonly p50Ms: number | undefined;
  readonly p99Ms: number | undefined;
};

export type FailureCount = Pick<RequestRecord, "kind" | "from"> & {
  readonly cause: FailureCause;
  readonly count: number;
};

export function isSuccess({ digest }: RequestRecord): boolean {
  return digest !== undefined;
}

export function hadNoPath({ cause }: RequestRecord): boolean {
  return cause === "no-path";
}

/** False for a failure that the drill's faults made unavoidable, and for a pull of a tag that retention had deleted. */
export function isCounted(request: RequestRecord): boolean {
  return request.isNodeDown !== true && !hadNoPath(request) && request.cause !== "retention";
}

/** Includes every failure, counted or not. The most frequent cause comes first. */
export function failuresOf(requests: readonly RequestRecord[]): readonly FailureCount[] {
  const counts = new Map<string, FailureCount>();
  for (const { kind, from, cause = "other" } of requests.filter((request) => !isSuccess(request))) {
    const key = `${kind} ${from ?? ""} ${cause}`;
    const count = (counts.get(key)?.count ?? 0) + 1;
    counts.set(key, { kind, ...(from === undefined ? {} : { from }), cause, count });
  }
  return [...counts.values()].toSorted((left, right) => right.count - left.count);
}

export function statsOf(requests: readonly RequestRecord[]): RequestStats {
  const total = requests.filter(isCounted).length;
  const latencies = requests
    .filter(isSuccess)
    .map(({ startMs, endMs }) => endMs - startMs)
    .toSorted((left, right) => left - right);
  const percentile = (share: number): number | undefined => latencies[Math.ceil(share * latencies.length) - 1];
  return { total, failed: total - latencies.length, p50Ms: percentile(0.5), p99Ms: percentile(0.99) };
}

/**
 * Returns the time from a fault until every running node has completed a push and a pull, with no failure after them
 * before the next fault. Infinite if one never did; `undefined` if no request began before the next fault. The clients
 * of a region count as one node, whichever answered them.
 */
export function recoveryMs(
  fault: Fault,
  next: Fault | undefined,
  requests: readonly RequestRecord[],
): number | undefined {
  const since = requests
    .filter((one) => isCounted(one) && (isSuccess(one) ? one.startMs >= fault.endMs : one.endMs >= fault.startMs))
    .toSorted((left, right) => left.startMs - right.startMs);
  const times = [...Map.groupBy(since, ({ from, node, kind }) => `${from ?? node} ${kind}`).values()].flatMap(
    (series) => {
      const during = series.filter(({ startMs }) => next === undefined || startMs < next.startMs);
      if (during.length === 0) return [];
      // The successes of other images must not hide that those under one rule still fail.
      const lastSuccess = new Map(series.flatMap((one, index) => (isSuccess(one) ? [[one.pattern, index]] : [])));
      if (during.some(({ pattern }, index) => index > (lastSuccess.get(pattern) ?? -1))) {
        return [Number.POSITIVE_INFINITY];
      }
      const successes = series.slice(during.findLastIndex((one) => !isSuccess(one)) + 1).filter(isSuccess);
      // The first to begin may not be the first to end: a pull can wait for its only holder to return.
      return [
        successes.reduce((firstMs, { endMs }) => Math.min(firstMs, endMs), Number.POSITIVE_INFINITY) - fault.endMs,
      ];
    },
  );
  return times.length === 0 ? undefined : Math.max(...times);
}

/** Returns a fault that came after the last request, or was undone before the first one after it. */
export function unobservedFault(faults: readonly Fault[], requests: readonly RequestRecord[]): Fault | undefined {
  return faults.find((fault, index) => {
    if (/^(?:heal|resume|restart|free)\b/.test(fault.command)) return false;
    const undoneMs = faults.slice(index + 1).find((later) => undoes(later, fault))?.endMs ?? Number.POSITIVE_INFINITY;
    return !requests.some((one) => isCounted(one) && one.endMs >= fault.startMs && one.startMs <= undoneMs);
  });
}

function undoes({ command }: Fault, fault: Fault): boolean {
  const [verb = "", ...names] = fault.command.split(" ");
  if (verb === "fill") return command === `free ${names[0]}`;
  if (["kill", "stop", "destroy", "pause"].includes(verb)) {
    return ["restart", "resume"].some((repair) => command === `${repair} ${names[0]}`);
  }
  return command === "heal" || command === `heal ${names.slice(0, 2).join(" ")}`;
}

/** Returns the longest recovery; `undefined` when none was measured, or a fault met no request. */
export function rtoMs(faults: readonly Fault[], requests: readonly RequestRecord[]): number | undefined {
  if (unobservedFault(faults, requests) !== undefined) return undefined;
  const times = faults.flatMap((fault, index) => recoveryMs(fault, faults[index + 1], requests) ?? []);
  return times.length === 0 ? undefined : Math.max(...times);
}

/** Returns how long the oldest of the `lost` pushes had been acknowledged when the last node went down after it. */
export function rpoMs(lost: readonly RequestRecord[], faults: readonly Fault[], nowMs: number): number {
  const last = faults.findLast(({ downed }) => downed.length > 0);
  return lost.reduce((oldestMs, { startMs, endMs }) => {
    const lostAtMs = last !== undefined && last.endMs >= startMs ? last.endMs : nowMs;
    // 0 means that nothing was lost.
    return Math.max(oldestMs, lostAtMs - endMs, 1);
  }, 0);
}
