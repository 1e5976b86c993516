import { Ring } from "../../protocol/placement.ts";
import type { Membership } from "./membership.ts";

/** Returns a getter for the hash ring of the current members. It returns the same object until placement changes. */
export function currentRing(membership: Pick<Membership, "members">): () => Ring {
  let ring = new Ring([]);
  return () => {
    const next = new Ring(membership.members());
    if (next.fingerprint !== ring.fingerprint) ring = next;
    return ring;
  };
}
