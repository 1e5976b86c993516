/** The cause of a failed request, as one line for the log. */
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { Reply } from "./reply.ts";

const LENGTH_MAX = 1_024;
const CAUSE_DEPTH_MAX = 6;
/** The credentials and the query of a URL, which may be signed. */
const URL_SECRETS = /(https?:\/\/)(?:[^\s/@]*@)?([^\s?"]*)(?:\?[^\s"]*)?/g;

/** Returns the messages from the outermost error to the innermost, and the detail of a `RegistryError`. */
export function causeOfError(error: unknown): string {
  const messages: string[] = [];
  for (let inner = error, count = 0; inner !== undefined && count < CAUSE_DEPTH_MAX; count += 1) {
    const message = messageOf(inner);
    if (!messages.some((outer) => outer.includes(message))) messages.push(message);
    inner = inner instanceof Error ? inner.cause : undefined;
  }
  const detail = error instanceof RegistryError && error.detail !== undefined ? ` ${JSON.stringify(error.detail)}` : "";
  return sanitizeForLog(`${messages.join(": ")}${detail}`);
}

/** A 5xx without a `cause` is a failed health check or a forwarded response, so its body gives the reason. */
export function causeOfReply({ cause, body }: Reply): string {
  if (cause !== undefined) return cause;
  const text = body.kind === "bytes" ? Buffer.from(body.bytes.subarray(0, LENGTH_MAX)).toString().trim() : "";
  return text === "" ? "the node to which the request was forwarded has failed it" : sanitizeForLog(text);
}

function sanitizeForLog(text: string): string {
  return text.slice(0, LENGTH_MAX).replaceAll(URL_SECRETS, "$1$2");
}
