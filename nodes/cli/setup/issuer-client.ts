/**
 * Calls the node that issued an invitation. A first connection, on which nothing is sent, finds the CA that has the
 * token's fingerprint. Requests then use connections that are verified against that CA and the issuer's name.
 */

import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { buffer } from "node:stream/consumers";
import { type ConnectionOptions, connect } from "node:tls";
import { Type } from "typebox";
import { Check } from "typebox/value";
import { type JsonEndpoint, pathOf, type ResponseOf } from "../../../shared/api/endpoint.ts";
import { certifiedNode } from "../../../shared/cluster/certified-node.ts";
import { caFingerprintOf, type InvitationToken, JOIN_SERVER_NAME } from "../../../shared/cluster/invitation-token.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import { hostnameOf } from "../../../shared/host-port.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { USER_AGENT } from "../../../shared/version.ts";
import { codeOf } from "../../platform/system/system-error.ts";
import { CliError, EXIT, isUserError } from "../terminal/cli-error.ts";
import { safeText } from "../terminal/table.ts";

const TIMEOUT_MS = 30_000;
const REFUSAL = Type.Object({
  errors: Type.Array(Type.Object({ message: Type.String(), detail: Type.Optional(Type.Unknown()) })),
});
const DETAIL = Type.Object({ hint: Type.String() });

export async function callIssuer<Of extends JsonEndpoint>(
  token: InvitationToken,
  endpoint: Of,
  json: object,
  signal: AbortSignal,
): Promise<ResponseOf<Of>> {
  const deadline = AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]);
  const { status, body } = await post(token, pathOf(endpoint, {}), json, deadline).catch((cause: unknown) => {
    if (isUserError(cause) || signal.aborted) throw cause;
    const hint = /^CERT_(?:HAS_EXPIRED|NOT_YET_VALID)$/.test(codeOf(cause) ?? "")
      ? `check this machine's clock, which shows ${new Date().toISOString()}`
      : `check that ${token.issuer} is running, and that DNS and firewalls let this machine reach it; then repeat the command`;
    const what = `cannot reach ${token.issuer}: ${deadline.aborted ? "timed out" : messageOf(cause)}`;
    throw new CliError({ exitCode: EXIT.unreachable, what, where: token.url, hint, cause });
  });
  const schema: Of["response"] = endpoint.response;
  if (status < 300 && Check(schema, body)) return body;
  const { message = `unexpected response (HTTP ${status})`, detail } =
    (Check(REFUSAL, body) ? body.errors[0] : undefined) ?? {};
  const isRefused = status < 429;
  const hint = isRefused ? "get a new token with meridian members invite" : "repeat the command later";
  throw new CliError({
    exitCode: isRefused ? EXIT.denied : EXIT.failed,
    what: safeText(message),
    where: token.url,
    hint: Check(DETAIL, detail) ? safeText(detail.hint) : hint,
  });
}

async function post(token: InvitationToken, path: string, json: object, signal: AbortSignal) {
  const url = new URL(token.url);
  const target = {
    host: hostnameOf(url),
    port: url.port === "" ? 443 : Number(url.port),
    servername: JOIN_SERVER_NAME,
  };
  const verification = {
    ca: await fetchCa(target, token, signal),
    // Explicit, so that NODE_TLS_REJECT_UNAUTHORIZED cannot turn it off.
    rejectUnauthorized: true,
    allowPartialTrustChain: true,
    checkServerIdentity: (_host, leaf) =>
      certifiedNode(leaf) === token.issuer ? undefined : wrongServer(token, `is not ${token.issuer}`),
  } satisfies ConnectionOptions;
  const headers = { "content-type": "application/json", "user-agent": USER_AGENT };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const options = { ...target, ...verification, method: "POST", path, headers, agent: false, signal };
    request(options, resolve).on("error", reject).end(JSON.stringify(json));
  });
  return { status: response.statusCode ?? 0, body: tryParseJson(await buffer(response)) };
}

async function fetchCa(target: ConnectionOptions, token: InvitationToken, signal: AbortSignal): Promise<string> {
  const socket = connect({ ...target, rejectUnauthorized: false });
  try {
    await once(socket, "secureConnect", { signal });
    // A root is its own issuer, so the set stops growing there.
    const chain = new Set([socket.getPeerCertificate(true)]);
    for (const certificate of chain) {
      if (caFingerprintOf(certificate.raw) === token.caFingerprint) {
        return new X509Certificate(certificate.raw).toString();
      }
      if (Object.hasOwn(certificate, "issuerCertificate")) chain.add(certificate.issuerCertificate);
    }
    throw wrongServer(token, "has another CA than the token names");
  } finally {
    socket.destroy();
  }
}

function wrongServer({ url, issuer }: InvitationToken, problem: string): CliError {
  const hint = `this address must lead to ${issuer} itself, not to another node or a proxy that terminates TLS`;
  return new CliError({
    exitCode: EXIT.denied,
    what: `the server ${problem}, so the token was not sent`,
    where: url,
    hint,
  });
}
