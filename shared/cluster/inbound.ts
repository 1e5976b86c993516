import type { ClusterMember } from "./member.ts";

/**
 * How other regions connect to a node, if not to its peer address. A node announces it in its handshake, and as a
 * member feature of the same name.
 * - `tunnel`: by WebSocket, through the URL of its registry.
 * - `dial-out`: over spare connections that the node has opened to them.
 */
export type Inbound = (typeof INBOUND_MODES)[number];

const INBOUND_MODES = ["tunnel", "dial-out"] as const;

/** `dialOut` wins, so that all regions can share `tunnel: true`. */
export function inboundOf(peers: { readonly tunnel?: boolean; readonly dialOut?: boolean } = {}): Inbound | undefined {
  if (peers.dialOut === true) return "dial-out";
  return peers.tunnel === true ? "tunnel" : undefined;
}

export function findInbound(features: readonly string[]): Inbound | undefined {
  return INBOUND_MODES.find((mode) => features.includes(mode));
}

/** Returns the entry of `join` by which a node of `fromRegion` finds `member` without knowing it. */
export function seedOf({ region, features, registry, address }: ClusterMember, fromRegion: string): string {
  return region !== fromRegion && findInbound(features) === "tunnel" ? registry : address;
}
