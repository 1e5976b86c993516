/** The usual hint after a lost answer is "try again". It is wrong for a command whose second run does something else. */
import { isConnectionReset } from "../../platform/registry-client/http/network-failure.ts";
import { RemoteError } from "../../platform/registry-client/remote-error.ts";

/** Replaces the hint of each failure after which the change may have been made. `detail` is that of the refusal. */
export async function withRetryHint<Value>(
  hint: string | ((detail: unknown) => string),
  change: Promise<Value>,
): Promise<Value> {
  try {
    return await change;
  } catch (cause) {
    if (!(cause instanceof RemoteError) || !mayBeChanged(cause)) throw cause;
    const { kind, message: what, where, status, detail } = cause;
    throw new RemoteError({ kind, what, where, hint: typeof hint === "string" ? hint : hint(detail), status, cause });
  }
}

/** After a 412, an earlier attempt or somebody else has made a change, which may be the same one. */
function mayBeChanged({ kind, status = 0, cause }: RemoteError): boolean {
  return kind === "timedOut" || status === 412 || status >= 500 || isConnectionReset(cause);
}
