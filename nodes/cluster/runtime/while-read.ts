import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { IdleTimeout } from "./idle-timeout.ts";

/** Time for which a caller may leave a frame unread. */
const UNREAD_MS_MAX = 60_000;

/**
 * Yields `frames` until the caller stops reading, disconnects (`signal`), or the node stops. A stalled reader would
 * hold a session slot for ever, and its iterators would keep LevelDB from deleting old files. `release` is called once,
 * when the frames end or the reader times out.
 * @throws {RegistryError} `TOOMANYREQUESTS` if the caller reads after the timeout; it may retry.
 */
export async function* whileRead<Frame>(
  deps: { readonly clock: Clock; readonly timers: Timers },
  frames: AsyncGenerator<Frame, void>,
  release: () => void,
  { signal, stopping }: { readonly signal: AbortSignal; readonly stopping: AbortSignal },
): AsyncGenerator<Frame, void, void> {
  const isOver = (): boolean => signal.aborted || stopping.aborted;
  const session = { isGivenUp: false };
  const unread = new IdleTimeout(deps, UNREAD_MS_MAX, () => {
    session.isGivenUp = true;
    release();
    // Closing a scan can fail with a read error, which no longer matters.
    frames.return().catch(() => undefined);
  });
  // The node may stop while the caller is not reading.
  const cancel = (): void => unread.cancel();
  stopping.addEventListener("abort", cancel);
  try {
    if (isOver()) return;
    unread.pause();
    for await (const frame of frames) {
      if (isOver()) return;
      unread.heard();
      yield frame;
      unread.pause();
      if (session.isGivenUp) throw new RegistryError("TOOMANYREQUESTS", { unreadMsMax: UNREAD_MS_MAX });
    }
  } finally {
    stopping.removeEventListener("abort", cancel);
    cancel();
    if (!session.isGivenUp) release();
  }
}
