/** Turns the errors of sockets, TLS and undici into errors that the user can act on. */

import { errors } from "undici";
import { formatDuration } from "../../../../shared/format.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import { codeOf } from "../../system/system-error.ts";
import { RemoteError } from "../remote-error.ts";
import { displayUrl, type HttpRequest } from "./message.ts";

/** The connection failed or broke. Not used for a 503, which the client has already retried. */
export class UnreachableError extends RemoteError {}

export type Connection = { readonly idleMs: number; readonly proxy: URL | undefined };

export function isConnectionReset(cause: unknown): boolean {
  return /^(?:ECONNRESET|EPIPE|UND_ERR_SOCKET|UND_ERR_RES_CONTENT_LENGTH_MISMATCH)$/.test(codeOf(cause) ?? "");
}

/** Returns other errors unchanged, such as one from reading the request's body. */
export function networkFailure(cause: unknown, { method, url }: HttpRequest, { idleMs, proxy }: Connection): unknown {
  if (codeOf(cause) === undefined && !(cause instanceof errors.HTTPParserError)) return cause;
  const server = proxy === undefined ? url.host : `${url.host}, through the proxy ${proxy.host},`;
  if (/^UND_ERR_(?:CONNECT|HEADERS|BODY)_TIMEOUT$/.test(codeOf(cause) ?? "")) {
    return new RemoteError({
      kind: "timedOut",
      what: `nothing was received from ${server} for ${formatDuration(idleMs)}`,
      where: `${method} ${displayUrl(url)}`,
      hint: "try again, or wait longer with --timeout",
    });
  }
  const [what, hint] = describe(cause, url);
  return new UnreachableError({
    kind: "unreachable",
    what: `${server} ${what}`,
    where: displayUrl(url),
    hint: proxy === undefined ? hint : `${hint}; NO_PROXY=${url.hostname} avoids the proxy`,
    cause,
  });
}

function describe(cause: unknown, { host, hostname, protocol }: URL): readonly [what: string, hint: string] {
  const tlsHint = protocol === "http:" ? `; if it uses TLS, write https://${host}` : "";
  if (isConnectionReset(cause)) return ["closed the connection", `try again; the node may be restarting${tlsHint}`];
  if (cause instanceof errors.HTTPParserError) {
    return ["does not speak HTTP", `check that ${host} is the registry's port, not the peer's${tlsHint}`];
  }
  switch (codeOf(cause)) {
    case "ECONNREFUSED":
      return ["refuses connections", "is a node running there? `meridian serve` or `make demo` starts one"];
    case "ENOTFOUND":
    case "EAI_AGAIN":
      return ["cannot be resolved", "check the spelling of the host name"];
    case "EPROTO":
    case "ERR_SSL_WRONG_VERSION_NUMBER":
    case "ERR_SSL_PACKET_LENGTH_TOO_LONG":
      return ["does not speak TLS", `if it is meant to be plain HTTP, write http://${host}`];
    case "DEPTH_ZERO_SELF_SIGNED_CERT":
    case "SELF_SIGNED_CERT_IN_CHAIN":
    case "UNABLE_TO_GET_ISSUER_CERT_LOCALLY":
    case "UNABLE_TO_VERIFY_LEAF_SIGNATURE":
      // Strip the text after the semicolon, where Node suggests one of its own command-line flags.
      return [
        `is not trusted: ${messageOf(cause).replace(/;.*/, "")}`,
        "name the certificate of its CA with --ca-file or MERIDIAN_CA_FILE",
      ];
    case "ERR_TLS_CERT_ALTNAME_INVALID":
      return [
        `has a certificate that lacks the name ${hostname}: ${messageOf(cause)}`,
        `put ${hostname} into the certificate of every node or proxy that answers under it`,
      ];
    case "CERT_HAS_EXPIRED":
      return ["has a certificate that has expired", "renew it, or its CA's; or correct this machine's clock"];
    case "CERT_NOT_YET_VALID":
      return ["has a certificate that is not valid yet", "check the clocks of this machine and of the issuer"];
    default:
      return [`cannot be reached: ${messageOf(cause)}`, "check the address and the network"];
  }
}
