import type { Metadata } from "../../storage/metadata/metadata.ts";
import { Notifier } from "./notifier.ts";

/** Checks `isMet` now and after each commit. Returns true once it holds, and false when `signal` aborts first. */
export async function untilCommitted(
  metadata: Pick<Metadata, "onCommitted">,
  isMet: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<boolean> {
  const committed = new Notifier();
  const stopListening = metadata.onCommitted(() => committed.notify());
  try {
    while (!(await isMet())) {
      await committed.next(signal);
      if (signal.aborted) return false;
    }
    return true;
  } finally {
    stopListening();
  }
}
