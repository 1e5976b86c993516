/** Streams a long call's progress as server-sent events, which also prevent idle timeouts in clients and proxies. */
import { setTimeout as sleep } from "node:timers/promises";
import { type OnScanProgress, PROGRESS_TYPE, type ProgressUnit } from "../../../shared/api/progress.ts";
import { type Reply, streamReply } from "./reply.ts";
import { isInternalError, replyToError } from "./reply-error.ts";

const PERIOD_MS = 250;

/** A call that fails before the first event gets an ordinary error response. */
export function progressReply(work: (onProgress: OnScanProgress) => Promise<unknown>): Reply {
  const headers = { "Content-Type": PROGRESS_TYPE, "Cache-Control": "no-store", "X-Accel-Buffering": "no" };
  return streamReply(headers, async function* events() {
    const counts: Partial<Record<ProgressUnit, number>> = {};
    const settled = Promise.allSettled([
      work((unit, count) => {
        counts[unit] = (counts[unit] ?? 0) + count;
      }),
    ]);
    for (let isFirst = true; ; isFirst = false) {
      const [outcome] = (await Promise.race([settled, sleep(PERIOD_MS, undefined, { ref: false })])) ?? [];
      if (outcome?.status === "rejected" && isFirst) throw outcome.reason;
      yield encodeEvent("progress", counts);
      if (outcome === undefined) continue;
      yield outcome.status === "fulfilled" ? encodeEvent("result", outcome.value) : errorEvent(outcome.reason);
      // Rethrow an internal error, so that `Responder` logs it.
      if (outcome.status === "rejected" && isInternalError(outcome.reason)) throw outcome.reason;
      return;
    }
  });
}

function errorEvent(cause: unknown): Uint8Array {
  const { status, body } = replyToError(cause);
  const document: unknown = body.kind === "bytes" ? JSON.parse(Buffer.from(body.bytes).toString()) : undefined;
  return encodeEvent("error", { status, body: document });
}

function encodeEvent(name: string, data: unknown): Uint8Array {
  return Buffer.from(`event: ${name}\ndata: ${JSON.stringify(data)}\n\n`);
}
