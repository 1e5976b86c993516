import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { IdleTimeout } from "./idle-timeout.ts";

/** How long the consumer may take to request the next frame. */
const UNREAD_MS_MAX = 60_000;

/**
 * Yields `frames` until the caller stops reading, disconnects (`signal`), or the node stops. A stalled reader would
 * hold a session slot for ever, and its iterators would keep LevelDB from deleting old files. `release` is called once,
 * when the frames end or the reader times out.
 * @throws {RegistryError} `TOOMANYREQUESTS` if the caller reads after the timeout; it may retry.
 */
export async function* withReaderTimeout<Frame>(
  deps: { readonly clock: Clock; readonly timers: Timers },
  frames: AsyncGenerator<Frame, void>,
  release: () => void,
  { signal, stopping }: { readonly signal: AbortSignal; readonly stopping: AbortSignal },
): AsyncGenerator<Frame, void, void> {
  const isAborted = (): boolean => signal.aborted || stopping.aborted;
  const session = { hasTimedOut: false };
  const timeout = new IdleTimeout(deps, UNREAD_MS_MAX, () => {
    session.hasTimedOut = true;
    release();
    // Closing a scan can fail with a read error, which no longer matters.
    frames.return().catch(() => undefined);
  });
  // The node may stop while the caller is not reading.
  const cancel = (): void => timeout.cancel();
  stopping.addEventListener("abort", cancel);
  try {
    if (isAborted()) return;
    timeout.pause();
    for await (const frame of frames) {
      if (isAborted()) return;
      timeout.reset();
      yield frame;
      timeout.pause();
      if (session.hasTimedOut) throw new RegistryError("TOOMANYREQUESTS", { unreadMsMax: UNREAD_MS_MAX });
    }
  } finally {
    stopping.removeEventListener("abort", cancel);
    cancel();
    if (!session.hasTimedOut) release();
  }
}
