import type { Origin } from "../../../shared/cluster/identity.ts";
import { isSeen, parseCausalToken } from "../../../shared/crdt/causal-token.ts";
import { VERSION_RETRY_AFTER_SECONDS, VERSION_WAIT_MS_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { withTimeout } from "../../cluster/runtime/deadline.ts";
import { untilCommitted } from "../../cluster/runtime/until-committed.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { isReadStale, type ReadTarget } from "./read-behind.ts";

export type AwaitVersionDeps = {
  readonly metadata: Pick<Metadata, "versionVector" | "onCommitted" | "reader" | "unapplied">;
  readonly timers: Timers;
  readonly versionWaitMsMax?: number | undefined;
};

export type VersionRequest = ReadTarget & { readonly token: string };

/**
 * Monotonic reads: delays a read until the writes in the client's causal token (a list of dots) are visible on this
 * node. A write that is received but not yet applied, or whose manifest is missing, is not visible.
 * @throws {RegistryError} `UNAVAILABLE` on a timeout; `UNSUPPORTED` (400) for an invalid `token`.
 */
export async function awaitVersion(
  { metadata, timers, versionWaitMsMax = VERSION_WAIT_MS_MAX }: AwaitVersionDeps,
  { token, ...read }: VersionRequest,
  signal: AbortSignal,
): Promise<void> {
  const dots = parseCausalToken(token);
  const isRelevant = (origin: Origin): boolean => dots.some((dot) => dot.origin === origin);
  const isVisible = async (): Promise<boolean> =>
    isSeen(dots, metadata.versionVector()) &&
    !dots.some((dot) => metadata.unapplied.includes(dot)) &&
    !(await isReadStale(metadata, read, isRelevant));
  if (await isVisible()) return;

  const wait = async (deadline: AbortSignal): Promise<boolean> => await untilCommitted(metadata, isVisible, deadline);
  if (await withTimeout(timers, versionWaitMsMax, wait, signal)) return;
  throw new RegistryError("UNAVAILABLE", undefined, {
    message: "this node does not have the version in Meridian-Min-Version yet",
    retryAfterSeconds: VERSION_RETRY_AFTER_SECONDS,
  });
}
