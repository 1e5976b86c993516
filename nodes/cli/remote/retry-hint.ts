/** The usual hint after a lost response is "try again", which is wrong for a command that is not idempotent. */
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { isConnectionReset } from "../../platform/registry-client/http/network-failure.ts";
import { RemoteError } from "../../platform/registry-client/remote-error.ts";

/** Replaces the hint of errors after which the change may have been applied. `detail` is from the error response. */
export async function withRetryHint<Value>(
  hint: string | ((detail: unknown) => string),
  change: Promise<Value>,
): Promise<Value> {
  try {
    return await change;
  } catch (cause) {
    if (!(cause instanceof RemoteError) || !mayHaveApplied(cause)) throw cause;
    const { kind, message: what, where, status, detail } = cause;
    throw new RemoteError({ kind, what, where, hint: typeof hint === "string" ? hint : hint(detail), status, cause });
  }
}

/** After a 412, an earlier attempt or another client has made a change, which may be the same one. */
function mayHaveApplied({ kind, status = 0, cause }: RemoteError): boolean {
  return kind === "timedOut" || status === 412 || status >= 500 || isConnectionReset(cause);
}

/** Whether the `detail` of a refused push says that it has set no tag. */
export function hasSetNoTag(detail: unknown): boolean {
  return isJsonObject(detail) && detail["tagMayExist"] === false;
}
