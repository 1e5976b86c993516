/** The token that `members invite` prints and `join` reads: a prefix, base64url fields and a checksum, as one word. */
import { hash } from "node:crypto";

import { formatHostPort, isWildcardHost, parseHostPort } from "../host-port.ts";
import { isNodeId, isRegion, type NodeId, type Region } from "./identity.ts";

/**
 * The SNI name under which the registry port of a node with the CA's key presents its peer certificate, followed by the
 * CA. No certificate is valid for this name: a joiner verifies the chain, and that the leaf names `issuer`.
 */
export const JOIN_SERVER_NAME = "join.meridian.invalid";

const PREFIX = "mjoin1_";
const CHECKSUM_DIGITS = 8;
/** Well above the length with two host names of 253 characters. */
const TOKEN_LENGTH_MAX = 2048;
/** A token, with the further lines of a wrapped one. A short last line holds nothing of the secret. */
const PRINTED_TOKEN = new RegExp(String.raw`${PREFIX}[\w-]+(?:[^\w-]+[\w-]{20,})*`, "g");

/** The keys of `peers` of which an invitation can set one. */
export const PEER_MODES = ["tunnel", "dialOut"] as const;
export type PeerMode = (typeof PEER_MODES)[number];

export type InvitationToken = {
  /** The only node that can redeem the token, and the URL of its registry port. */
  readonly issuer: NodeId;
  readonly url: string;
  /** See `caFingerprintOf`. */
  readonly caFingerprint: string;
  readonly secret: string;
  readonly node: NodeId;
  readonly region: Region;
  readonly host: string;
  readonly peerMode?: PeerMode | undefined;
};

/** `der` is the CA's certificate. */
export function caFingerprintOf(der: Uint8Array): string {
  return hash("sha256", der, "base64url");
}

/** Whether `text` is one DNS name or IP address, without a port, brackets or a wildcard. */
export function isCertifiableHost(text: string): boolean {
  const address = formatHostPort({ host: text, port: 1 });
  return !isWildcardHost(text) && parseHostPort(address) !== undefined && URL.canParse(`https://${address}`);
}

export function formatToken(token: InvitationToken): string {
  const { issuer, url, caFingerprint, secret, node, region, host, peerMode } = token;
  const fields = [issuer, url, caFingerprint, secret, node, region, host, peerMode ?? []].flat();
  const body = PREFIX + Buffer.from(fields.join(" ")).toString("base64url");
  return body + checksumOf(body);
}

/** @throws {TypeError} with a message for the user, which never quotes `text`. */
export function parseToken(text: string): InvitationToken {
  if (!text.startsWith(PREFIX)) throw new TypeError(`this is not an invitation token, which begins with ${PREFIX}`);
  const body = text.slice(0, -CHECKSUM_DIGITS);
  if (text !== body + checksumOf(body)) throw new TypeError("the token is truncated or mistyped");
  const fields = Buffer.from(body.slice(PREFIX.length), "base64url").toString().split(" ");
  const [issuer = "", url = "", caFingerprint = "", secret = "", node = "", region = "", host = "", mode] = fields;
  const isHttps = URL.parse(url)?.protocol === "https:";
  if (!isNodeId(issuer) || !isHttps || !isNodeId(node) || !isRegion(region) || !isCertifiableHost(host)) {
    throw new TypeError("the token has invalid fields");
  }
  const token = { issuer, url, caFingerprint, secret, node, region, host };
  if (mode === undefined) return token;
  const peerMode = PEER_MODES.find((known) => known === mode);
  if (peerMode === undefined) throw new TypeError("the token needs a later release of meridian");
  return { ...token, peerMode };
}

/**
 * Reads a token as mail and chat deliver it: amid other text, wrapped, quoted or in backticks. Its checksum shows where
 * it ends. @throws {TypeError} as `parseToken`.
 */
export function findToken(text: string): InvitationToken {
  const joined = text.replaceAll(/[^\w-]/g, "");
  const start = Math.max(0, joined.indexOf(PREFIX));
  const rest = joined.slice(start, start + TOKEN_LENGTH_MAX);
  for (let end = PREFIX.length; end < rest.length; end += 1) {
    if (rest.startsWith(checksumOf(rest.slice(0, end)), end)) return parseToken(rest.slice(0, end + CHECKSUM_DIGITS));
  }
  return parseToken(rest);
}

/** For messages that quote a command line. */
export function redactTokens(text: string): string {
  return text.replaceAll(PRINTED_TOKEN, `${PREFIX}…`);
}

function checksumOf(body: string): string {
  return hash("sha256", body, "hex").slice(0, CHECKSUM_DIGITS);
}
