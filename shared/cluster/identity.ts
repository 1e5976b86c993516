/**
 * Node identity. Three names must not be confused. The *node id* is the operator's name for the node and stays the same
 * for ever. The *origin* is created with the data directory, so that a wiped node never reuses its earlier sequence
 * numbers. The *boot* counts the starts of one origin. Copies of one data directory have the same boot counter, so each
 * start also draws a random *nonce*, which tells running copies apart.
 */
import type { Brand } from "../brand.ts";
import { NODE_NAME_LENGTH_MAX } from "../limits.ts";

/**
 * The operator's stable name of a node: lower-case letters, digits and inner hyphens, at most 63 characters (a DNS
 * label).
 */
export type NodeId = Brand<string, "NodeId">;
/** The operator's name of a region, in the same grammar. */
export type Region = Brand<string, "Region">;
/** Names the cluster, in the same grammar. Nodes of different clusters refuse each other. */
export type ClusterId = Brand<string, "ClusterId">;
/** 64 random bits as 16 lower-case hex digits, created with the data directory. */
export type Origin = Brand<string, "Origin">;

const LABEL = /^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$/;
const ORIGIN = /^[0-9a-f]{16}$/;

function isLabel(text: string): boolean {
  return text.length <= NODE_NAME_LENGTH_MAX && LABEL.test(text);
}

export function isNodeId(text: string): text is NodeId {
  return isLabel(text);
}

export function isRegion(text: string): text is Region {
  return isLabel(text);
}

export function isClusterId(text: string): text is ClusterId {
  return isLabel(text);
}

export function isOrigin(text: string): text is Origin {
  return ORIGIN.test(text);
}

/** @throws {TypeError} when `text` is not 16 lower-case hex digits. */
export function parseOrigin(text: string): Origin {
  if (isOrigin(text)) return text;
  throw new TypeError(`not an origin: ${JSON.stringify(text.slice(0, 32))}`);
}

/** @throws {TypeError} when `text` is not a node name. */
export function parseNodeId(text: string): NodeId {
  if (isNodeId(text)) return text;
  throw new TypeError(`not a node name: ${JSON.stringify(text.slice(0, 80))}`);
}

/** @throws {TypeError} when `text` is not a region name. */
export function parseRegion(text: string): Region {
  if (isRegion(text)) return text;
  throw new TypeError(`not a region name: ${JSON.stringify(text.slice(0, 80))}`);
}

/** @throws {TypeError} when `text` is not a cluster name. */
export function parseClusterId(text: string): ClusterId {
  if (isClusterId(text)) return text;
  throw new TypeError(`not a cluster name: ${JSON.stringify(text.slice(0, 80))}`);
}

/** Identity that a node presents on every connection and that the others remember. */
export type NodeIdentity = {
  readonly cluster: ClusterId;
  readonly node: NodeId;
  readonly region: Region;
  readonly origin: Origin;
  /** Number of starts of this origin, from 1; durable before the first message of a start is sent. */
  readonly boot: number;
  /** 16 lower-case hex digits: see `nextNoncePrefix`. Empty for a node whose version has no nonce. */
  readonly nonce: string;
};

/** A nonce contains the last digits of this many previous nonces. Its other eight digits are random. */
export const TRACED_STARTS = 2;
const NONCE_TAIL_DIGITS = 4;

/** Returns the prefix of the next start's nonce: the last digits of the previous nonces, latest first. */
export function nextNoncePrefix(nonce: string): string {
  return nonce.slice(-NONCE_TAIL_DIGITS) + nonce.slice(0, (TRACED_STARTS - 1) * NONCE_TAIL_DIGITS);
}

type Start = Pick<NodeIdentity, "boot" | "nonce">;

/**
 * Whether `later` is `earlier`, or one of the next two starts on the same data directory, even with a new origin. False
 * for a start on an older copy of the directory.
 */
export function descendsFrom(later: Start, earlier: Start): boolean {
  if (earlier.nonce === "") return false;
  const starts = later.boot - earlier.boot;
  if (starts < 1 || starts > TRACED_STARTS) return later.nonce === earlier.nonce;
  return later.nonce.startsWith(earlier.nonce.slice(-NONCE_TAIL_DIGITS), (starts - 1) * NONCE_TAIL_DIGITS);
}
