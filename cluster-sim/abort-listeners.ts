/**
 * Lets the garbage collector free a world whose nodes were never stopped.
 *
 * Node keeps a signal of `AbortSignal.any` in a global set for as long as it has a listener and is not aborted. A running
 * node has one for each replication stream and for some jobs. Its listener reaches the node, and through the timers the
 * whole world. A real node aborts them when it stops, and loses them with its process when it crashes. A simulated
 * process that is killed, or still runs at the end of a test, does neither.
 *
 * The alternative was to abort those signals, but that would run the code of dead processes.
 */
import { getEventListeners } from "node:events";

/**
 * Records the signals that `AbortSignal.any` makes from now on. Disposal removes their listeners, so no world that has
 * run meanwhile may run afterwards. Scopes may be nested, but must not overlap otherwise.
 */
export function abortListenerScope(): Disposable {
  // oxlint-disable-next-line typescript/unbound-method -- it is put back as it was, and called on its class
  const { any } = AbortSignal;
  const made: WeakRef<AbortSignal>[] = [];
  AbortSignal.any = (sources) => {
    const signal = any.call(AbortSignal, sources);
    made.push(new WeakRef(signal));
    return signal;
  };
  return {
    [Symbol.dispose]: () => {
      AbortSignal.any = any;
      for (const signal of made.splice(0).flatMap((reference) => reference.deref() ?? [])) {
        for (const listener of getEventListeners(signal, "abort")) signal.removeEventListener("abort", listener);
      }
    },
  };
}
