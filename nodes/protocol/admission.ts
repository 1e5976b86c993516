/**
 * Decides how a node treats an untrusted node: one with the same cluster name, but outside its trust domain (the nodes
 * that share one set of accounts).
 *
 * Nodes are assumed to be honest, and clients are not. So each node checks for itself whether it may join, but no
 * client of one node, not even its administrator, can make another node join it or stop serving.
 */

/** One of the two nodes. "Changes" are writes of clients that the other node does not have. */
export type Party = {
  /** Whether the node has accounts enabled, and has caught up with them. */
  readonly isReady: boolean;
  readonly hasChanges: boolean;
  /** Whether an administrator of the other side has admitted all its changes; true without changes. */
  readonly isAdmitted: boolean;
  /** Whether the other node's member list has this node's name. */
  readonly isListed: boolean;
};

export type Meeting = {
  readonly own: Party;
  readonly stranger: Party;
  /** Whether the untrusted node's accounts were turned on first. */
  readonly isStrangerOlder: boolean;
  /** Whether an administrator here has admitted the untrusted node's domain. */
  readonly hasConsent: boolean;
  /** Whether this node knows no other member, and its configuration tells it to join some. */
  readonly isNewcomer: boolean;
};

/** Whether a ready node drops its own accounts, and waits to join the other's domain. At most one of the two does. */
export function givesWay({ own, stranger, isStrangerOlder, hasConsent, isNewcomer }: Meeting): boolean {
  if (!stranger.isReady) return false;
  // A member that has forgotten the other lost its disk. Two that know each other enabled accounts in a partition.
  const hasLostDisk = own.isListed && !stranger.isListed;
  if (isStrangerOlder) return hasLostDisk || !own.hasChanges || (hasConsent && own.isAdmitted);
  return !own.hasChanges && stranger.hasChanges && (own.isListed || (isNewcomer && !stranger.isListed));
}

export function mayJoin({ own, stranger }: Meeting): boolean {
  return stranger.isReady && own.isAdmitted;
}

/**
 * Decides about an untrusted node of a release without trust domains, which checks nothing itself and cannot be
 * admitted. `hasSharedHistory`: it holds part of this node's audit log, so it has been inside the domain.
 */
export function judgeLegacy(
  { own, stranger }: Meeting,
  position: "founding" | "waiting" | "member",
  hasSharedHistory: boolean,
): "trust" | "give-way" | "refuse" {
  if (position === "waiting") return stranger.isReady && !own.hasChanges ? "trust" : "refuse";
  if (position === "founding") {
    if (stranger.isReady) return "give-way";
    return stranger.isListed || !own.hasChanges ? "trust" : "refuse";
  }
  if (hasSharedHistory || !stranger.hasChanges) return "trust";
  return own.isReady && stranger.isReady && !own.hasChanges && !stranger.isListed ? "give-way" : "refuse";
}
