/** Runs one job of the delta codec. The main thread does its input and output. */
import { parentPort, workerData } from "node:worker_threads";
import { DeltaError, type DeltaIo } from "../../../shared/cluster/delta-job.ts";
import { runDeltaJob } from "../../protocol/delta/codec.ts";
import type { IoResult, ThreadMessage } from "./messages.ts";

async function send(message: ThreadMessage, transferred: ArrayBuffer[] = []): Promise<IoResult> {
  const { promise, resolve } = Promise.withResolvers<IoResult>();
  parentPort?.once("message", resolve).postMessage(message, transferred);
  return await promise;
}

async function write(kind: "writeOutput" | "writeScratch", borrowed: Uint8Array): Promise<void> {
  const chunk = new Uint8Array(borrowed);
  await send({ kind, chunk }, [chunk.buffer]);
}

const io: DeltaIo = {
  readBase: async () => await send({ kind: "readBase" }),
  readInput: async () => await send({ kind: "readInput" }),
  readScratch: async (spans) => (await send({ kind: "readScratch", spans })) ?? new Uint8Array(),
  writeOutput: async (chunk) => await write("writeOutput", chunk),
  writeScratch: async (chunk) => await write("writeScratch", chunk),
};

try {
  await runDeltaJob(workerData === "encode" ? "encode" : "decode", io);
  await send({ kind: "ended" });
} catch (cause) {
  if (!(cause instanceof DeltaError)) throw cause;
  await send({ kind: "ended", refusal: cause.message });
}
