import type { DeltaIo, DeltaJob } from "../../shared/cluster/delta-job.ts";

/** Runs a job of the delta codec. It makes no call of `io` after it has ended. @throws {DeltaError} or what `io` throws. */
export type DeltaCodec = (job: DeltaJob, io: DeltaIo, signal: AbortSignal) => Promise<void>;
