/**
 * Plans the route by which each origin's ops reach this node. The receiver chooses: it subscribes to a peer, and
 * names the origins whose ops that peer should forward. So the question is, for each origin, which peer to ask.
 *
 * Up to `MESH_NODES_MAX` nodes, each asks the origin itself, and an op is known everywhere after one hop. In a larger
 * cluster that would cost each origin a stream to every node, and send the same bytes to a region as often as it has
 * nodes. There an op crosses the WAN only twice for each region: two *relays* of every other region ask the origin, and
 * the other nodes there ask a relay. In a region of more than `FLAT_REGION_NODES_MAX` nodes, a few *branches* ask the
 * relays (or the origin, in its own region), and the others ask a branch: two levels of about the same width.
 *
 * Relays are chosen by rendezvous hashing over the nodes that are alive. It needs no messages to agree, gives every
 * origin other relays so that the load is even, and when a node comes or goes only its own share changes. Two nodes
 * that see different members may choose differently. Then a node asks a peer that is no relay, and gets what that peer
 * has; or two ask each other and get nothing. Neither loses anything, because version vectors show what is missing and
 * it is pulled.
 *
 * Random gossip was the alternative: eight to twelve copies of each op and several times the latency. So was an
 * epidemic broadcast tree, which finds by duplicates what is known here from the list of members.
 *
 * Source: Thaler and Ravishankar, "Using name-based mappings" (1998), for rendezvous.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";
import { sha256 } from "../../../shared/encoding/sha256.ts";

/** Key of a peer, valid as long as this process lives. */
export type PeerKey = string;

/** A node that is alive. */
export type SpreadNode = { readonly node: string; readonly region: string; readonly origin: Origin };

export type SpreadPeer = SpreadNode & {
  readonly key: PeerKey;
  /** Whether this node can reach it at the moment. */
  readonly isReachable: boolean;
};

/** For each peer to subscribe to, the origins whose ops it should forward. */
export type SpreadPlan = ReadonlyMap<PeerKey, readonly Origin[]>;

export const MESH_NODES_MAX = 12;
export const FLAT_REGION_NODES_MAX = 32;
export const RELAYS_PER_REGION = 2;

export function planSpread(self: SpreadNode, peers: readonly SpreadPeer[]): SpreadPlan {
  const plan = new Map<PeerKey, Origin[]>();
  const isMesh = peers.length + 1 <= MESH_NODES_MAX;
  const neighbours = peers.filter(({ region }) => region === self.region);
  const names = [self, ...neighbours].map((one) => ({ key: keyOf(one), name: hashName(one.node) }));
  const byKey = new Map(neighbours.map((peer) => [peer.key, peer]));
  for (const source of peers) {
    const candidates = isMesh ? [source.key] : candidatesFor(source, self, names);
    const parent = candidates.find((key) => (key === source.key ? source : byKey.get(key))?.isReachable === true);
    if (parent === undefined) continue;
    const origins = plan.get(parent);
    if (origins === undefined) plan.set(parent, [source.origin]);
    else origins.push(source.origin);
  }
  return plan;
}

type HashedNode = { readonly key: PeerKey | undefined; readonly name: number };

/** Returns the peers to ask for the ops of `source`, the best first; the source itself is the last resort. */
function candidatesFor(source: SpreadPeer, self: SpreadNode, names: readonly HashedNode[]): readonly PeerKey[] {
  const isOwnRegion = source.region === self.region;
  const ranked = rankFor(source, names);
  const rank = ranked.indexOf(undefined);
  // In its own region the origin takes the place of the relays.
  const relays = isOwnRegion ? [source.key] : ranked.slice(0, RELAYS_PER_REGION);
  const others = isOwnRegion ? ranked : ranked.slice(RELAYS_PER_REGION);
  const index = others.indexOf(undefined);
  if (!isOwnRegion && rank < RELAYS_PER_REGION) return [source.key, ...relays].filter((key) => key !== undefined);

  const branches = others.length < FLAT_REGION_NODES_MAX ? 0 : Math.ceil(Math.sqrt(others.length));
  const isLeaf = index >= branches;
  const branchKeys = isLeaf && branches > 0 ? rotate(others.slice(0, branches), index) : [];
  return [...branchKeys, ...rotate(relays, index), source.key].filter((key) => key !== undefined);
}

/** Returns the keys of the region's nodes without the source, in rendezvous order; `undefined` stands for this node. */
function rankFor(source: SpreadPeer, names: readonly HashedNode[]): readonly (PeerKey | undefined)[] {
  const origin = hashName(source.origin);
  return names
    .filter(({ key }) => key !== source.key)
    .map(({ key, name }) => ({ key, score: hash32(origin ^ name) }))
    .toSorted((left, right) => left.score - right.score)
    .map(({ key }) => key);
}

/** Rotates the items by `index`, to spread the load across peers. */
function rotate<Item>(items: readonly Item[], index: number): readonly Item[] {
  const start = items.length === 0 ? 0 : index % items.length;
  return [...items.slice(start), ...items.slice(0, start)];
}

function keyOf(one: SpreadNode | SpreadPeer): PeerKey | undefined {
  return "key" in one ? one.key : undefined;
}

function hashName(name: string): number {
  return sha256(Buffer.from(name)).readUInt32BE(0);
}

/**
 * Mixes an unsigned 32-bit integer by a permutation that leaves no pattern. Source: Mueller's `hash32`, with the
 * constants of "prospector".
 */
function hash32(value: number): number {
  let mix = value >>> 0;
  mix = Math.imul(mix ^ (mix >>> 16), 0x21f0aaad);
  mix = Math.imul(mix ^ (mix >>> 15), 0x735a2d97);
  return (mix ^ (mix >>> 15)) >>> 0;
}
