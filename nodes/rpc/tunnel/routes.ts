/**
 * Decides how to connect to an address, by what its node has announced. The member list knows the nodes that have not
 * answered yet, and handshakes tell of those that are no members yet. The member list comes first, so that a caller
 * cannot redirect a member's connections by claiming its address.
 */
import { LRUCache } from "lru-cache";
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { findInbound, type Inbound } from "../../../shared/cluster/inbound.ts";
import { type ClusterMember, isInCluster } from "../../../shared/cluster/member.ts";
import { parseHostPort } from "../../../shared/host-port.ts";
import { PEERS_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import type { NodeInfo, PeerAddress } from "../../ports/peers.ts";

export type Route =
  | { readonly kind: "direct" }
  /** Without `node`, the tunnel ends at whichever node receives it. */
  | { readonly kind: "tunnel"; readonly url: string; readonly node: NodeId | undefined }
  | { readonly kind: "dial-out"; readonly node: NodeId };

type Announcement = Pick<ClusterMember, "node" | "region" | "address" | "registry"> & {
  readonly inbound: Inbound | undefined;
};

export class Routes {
  readonly #region: Region;
  readonly #fromHandshakes = new LRUCache<PeerAddress, Announcement>({ max: PEERS_MAX });
  #membership: Pick<Membership, "members"> | undefined;
  #members: ReadonlyMap<PeerAddress, Announcement> = new Map();
  #formerMembers: ReadonlyMap<PeerAddress, Announcement> = new Map();
  #dialOutMembers: readonly Announcement[] = [];

  constructor(region: Region) {
    this.#region = region;
  }

  /** Keeps the routes to the members current. */
  follow(membership: Pick<Membership, "members" | "onChanged">): void {
    this.#membership = membership;
    this.#readMembers();
    membership.onChanged(() => this.#readMembers());
  }

  noteHandshake({ node, region, advertise, inbound }: NodeInfo): void {
    const { peer: address, registry } = advertise;
    this.#fromHandshakes.set(address, { node, region, address, registry, inbound });
  }

  /** `address` may be the URL of a region, and `node` then says which of its nodes is meant. */
  to(address: PeerAddress, node: NodeId | undefined): Route {
    if (parseHostPort(address) === undefined) return { kind: "tunnel", url: address, node };
    // Membership dials a new member before it notifies its listeners. In this network, that member's private address may
    // belong to another host.
    if (!this.#members.has(address)) this.#readMembers();
    const known = this.#members.get(address) ?? this.#fromHandshakes.get(address) ?? this.#formerMembers.get(address);
    if (known?.inbound === undefined || known.region === this.#region) return { kind: "direct" };
    return known.inbound === "tunnel"
      ? { kind: "tunnel", url: known.registry, node: known.node }
      : { kind: "dial-out", node: known.node };
  }

  /** Returns the peer address of the member called `name`, if it is in this region and accepts tunnels. */
  tunnelTarget(name: string): PeerAddress | undefined {
    return this.#members
      .values()
      .find(({ node, region, inbound }) => node === name && region === this.#region && inbound === "tunnel")?.address;
  }

  /**
   * Two regions that only dial out could never connect to each other. If both have joined at once, through different
   * members, neither is refused: that would cut both off.
   * @throws {RegistryError} `DENIED` if the caller's region would be the second.
   */
  expectOneDialOutRegion({ node, region, inbound }: NodeInfo): void {
    if (inbound !== "dial-out" || this.#dialOutMembers.some((member) => member.region === region)) return;
    const [first] = this.#dialOutMembers;
    if (first === undefined) return;
    const reason = `region ${first.region} has peers.dialOut already, and two such regions cannot connect to each other`;
    const remedy = `give ${region} an address with peers.tunnel, or make ${node} an edge`;
    throw new RegistryError("DENIED", { node }, { message: `${reason}; ${remedy}` });
  }

  #readMembers(): void {
    const members = this.#membership?.members() ?? [];
    this.#members = byAddress(members.filter(({ status }) => isInCluster(status)));
    this.#formerMembers = byAddress(members.filter(({ status }) => !isInCluster(status)));
    this.#dialOutMembers = [...this.#members.values()].filter(({ inbound }) => inbound === "dial-out");
  }
}

function byAddress(members: readonly ClusterMember[]): ReadonlyMap<PeerAddress, Announcement> {
  return new Map(members.map((member) => [member.address, { ...member, inbound: findInbound(member.features) }]));
}
