/** Evicts other members, and blocks writes while this node is evicted. */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import { isEvicted, isInCluster, type MemberUpdate } from "../../../shared/cluster/member.ts";
import { READMISSIONS, storedReadmissionOf } from "../../../shared/crdt/readmissions.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { listedStatusOf } from "../../protocol/membership/member-table.ts";
import type { Swim } from "../../protocol/membership/swim.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { writeIfPossible } from "../../storage/metadata/saved-state.ts";

/** Persists an eviction or readmission: an odd `evictions` count means evicted. Returns false if already so. */
export async function storeEviction(
  metadata: Metadata,
  swim: Swim,
  node: NodeId,
  shouldEvict: boolean,
): Promise<boolean> {
  const member = swim.updateFor(node);
  if (member === undefined) throw new RegistryError("NAME_UNKNOWN", { node }, { message: "no member has this name" });
  if (node === metadata.self.node) {
    const message = "a node cannot evict or admit itself; ask another node";
    throw new RegistryError("UNSUPPORTED", { node }, { status: 409, message });
  }
  if (isEvicted(member) === shouldEvict) return false;
  await metadata.transact(metadata.self.node, async (transaction) =>
    transaction.putMember({ ...member, evictions: member.evictions + 1 }),
  );
  if (shouldEvict) return true;
  // An admission must also work at a node that accepts no changes.
  await writeIfPossible(metadata, async (transaction) => {
    await transaction.putDocument(READMISSIONS, node, storedReadmissionOf(metadata.versionVector()));
  });
  return true;
}

/** Returns the update by which a leaving node evicts itself; `undefined` if it is evicted already. */
export function selfEvictionOf(own: MemberUpdate | undefined): MemberUpdate | undefined {
  if (own === undefined || isEvicted(own)) return undefined;
  return { ...own, evictions: own.evictions + 1 };
}

/** Whether a node that has left knows of its admission. One that left on 0.8.0 may never have been evicted. */
export function isReadmitted(own: MemberUpdate): boolean {
  return own.evictions > 0 && !isEvicted(own);
}

/**
 * Blocks writes while this node is evicted, because they would not replicate. A node with no other members stays
 * writable: the two sides of a partition may have evicted each other, and then no node would accept a push.
 */
export function blockWritesWhileEvicted({ self, writeGate }: Metadata, swim: Swim): void {
  const reason = evictionMessage(self.node, swim);
  if (reason !== undefined && hasOtherMembers(swim)) writeGate.hold("membership", reason);
  else writeGate.lift("membership");
}

export function isolationWarning(self: NodeId, swim: Swim): string | undefined {
  const reason = evictionMessage(self, swim);
  return reason === undefined || hasOtherMembers(swim) ? undefined : `pushes reach nobody else: ${reason}`;
}

/** Returns a message for the operator if this node is evicted; otherwise `undefined`. */
function evictionMessage(self: NodeId, swim: Swim): string | undefined {
  const own = swim.updateFor(self);
  if (own === undefined || listedStatusOf(own) !== "evicted") return undefined;
  return `it was evicted from the cluster; \`meridian members admit ${self}\`, asked of another node, takes it back`;
}

function hasOtherMembers(swim: Swim): boolean {
  const [, ...others] = swim.members();
  return others.some(({ status }) => isInCluster(status));
}
