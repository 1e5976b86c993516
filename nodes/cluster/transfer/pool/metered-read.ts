/** Counts the bytes of blobs that come from peers, and notices a peer that stops sending. */
import type { Region } from "../../../../shared/cluster/identity.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import type { Ports } from "../../../ports/ports.ts";
import { IdleTimeout } from "../../runtime/idle-timeout.ts";
import { countWanBytes } from "../../runtime/wan-bytes.ts";
import type { TrafficCounter } from "../../traffic/traffic-counter.ts";

export type MeterDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & { readonly traffic: TrafficCounter };

export type Copy = {
  /** The region of the last hop, and this node's. */
  readonly source: Region;
  readonly target: Region;
  readonly repo: RepositoryName | undefined;
  /** Whether a pull has caused the copy. */
  readonly isOnDemand?: boolean;
};

/** `onIdle` must end the read. The time that the consumer takes for a chunk does not count. */
type Idle = { readonly timeoutMs: number; readonly onIdle: () => void };

export async function* meteredRead(
  deps: MeterDeps,
  chunks: AsyncIterable<Uint8Array>,
  copy: Copy,
  idle?: Idle,
): AsyncGenerator<Uint8Array, void> {
  const timeout = idle && new IdleTimeout(deps, idle.timeoutMs, idle.onIdle);
  try {
    for await (const chunk of chunks) {
      countCopied(deps, copy, chunk.length);
      timeout?.pause();
      yield chunk;
      timeout?.reset();
    }
  } finally {
    timeout?.cancel();
  }
}

export function countCopied(
  { telemetry, traffic }: Pick<MeterDeps, "telemetry" | "traffic">,
  { source, target, repo, isOnDemand }: Copy,
  bytes: number,
): void {
  const link = { source, target, kind: "blob" } as const;
  countWanBytes(telemetry, link, bytes);
  traffic.addCopied(repo, link, bytes, isOnDemand);
}
