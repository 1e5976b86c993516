import type { NodeId } from "../../../shared/cluster/identity.ts";
import { PROTOCOL_VERSION_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Membership } from "./membership.ts";
import { otherMembers } from "./other-members.ts";
import type { PeerDirectory } from "./peer-directory.ts";

type Deps = { readonly directory: Pick<PeerDirectory, "peers">; readonly membership: Pick<Membership, "members"> };

/** Returns the members that do not speak the latest protocol. One that is down is judged by what it last gossiped. */
export function outdatedMembers({ directory, membership }: Deps): readonly NodeId[] {
  // The gossiped version comes last, and so wins: a handshake may date from before an upgrade.
  const known = [...directory.peers().flatMap(({ nodeInfo }) => nodeInfo ?? []), ...membership.members()];
  const versions = new Map(known.map((one) => [one.node, one.protocol.max]));
  const members = otherMembers(directory, membership).map(({ node }) => node);
  return members.filter((node) => (versions.get(node) ?? 0) < PROTOCOL_VERSION_MAX);
}

/**
 * Refuses to store what the last release cannot read while a member runs it. `handshakeOf` in `wiring/parts.ts` then
 * keeps such a node from joining. `subject` completes "NODE cannot read … yet". @throws {RegistryError} `UNSUPPORTED` (409)
 */
export function expectMembersUpgraded(deps: Deps, refusal: string, subject: string): void {
  const outdated = outdatedMembers(deps);
  if (outdated.length === 0) return;
  const message = `${refusal}: ${outdated.join(", ")} cannot read ${subject} yet`;
  const hint = "upgrade or evict these members; meridian members lists the versions";
  throw new RegistryError("UNSUPPORTED", { outdated, hint }, { status: 409, message });
}
