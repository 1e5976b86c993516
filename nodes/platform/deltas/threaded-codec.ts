/** Runs each job of the delta codec on a new thread, so that an abort stops it anywhere and all its memory is freed. */
import { on } from "node:events";
import { Worker } from "node:worker_threads";
import { DeltaError, type DeltaIo, type DeltaJob } from "../../../shared/cluster/delta-job.ts";
import { freeMemory } from "../../../shared/free-memory.ts";
import { unreachable } from "../../../shared/invariant.ts";
import { threadFile } from "../../../shared/package-files.ts";
import { limitArenas } from "./limit-arenas.ts";
import type { IoCall, IoResult, ThreadMessage } from "./messages.ts";

export async function threadedDeltaCodec(job: DeltaJob, io: DeltaIo, signal: AbortSignal): Promise<void> {
  limitArenas();
  await using thread = new Worker(threadFile("delta-thread"), { workerData: job });
  // An error after the job has ended must not end the process.
  thread.on("error", () => undefined);
  const events: AsyncIterable<readonly ThreadMessage[]> = on(thread, "message", { signal, close: ["exit"] });
  for await (const [message] of events) {
    if (message === undefined) break;
    if (message.kind === "ended") {
      if (message.refusal === undefined) return;
      throw new DeltaError(message.refusal);
    }
    const result = await perform(io, message);
    thread.postMessage(result, result === undefined ? [] : [result.buffer]);
  }
  throw new Error("the thread of the delta codec has exited");
}

async function perform(io: DeltaIo, call: IoCall): Promise<IoResult> {
  switch (call.kind) {
    case "readBase":
    case "readInput":
      return await io[call.kind]();
    case "readScratch":
      return await io.readScratch(call.spans);
    case "writeOutput":
    case "writeScratch":
      await io[call.kind](call.chunk);
      freeMemory(call.chunk.buffer);
      return undefined;
    default:
      return unreachable(call);
  }
}
