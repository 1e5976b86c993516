/**
 * Decides what a node does about a stranger: a node of its cluster's name that is outside its trust domain.
 *
 * Nodes are trusted and their clients are not. So a node judges for itself whether it may join, but nothing that a
 * client can do at one node, even as its administrator, makes another node join it or stop serving.
 */

/** One side of a meeting. "Changes" are those that clients made, and that the other side does not hold. */
export type Party = {
  /** Whether it goes by accounts that it has caught up with. */
  readonly isReady: boolean;
  readonly hasChanges: boolean;
  /** Whether an administrator of the other side has admitted all its changes; true without changes. */
  readonly isAdmitted: boolean;
  /** Whether the other side has a member of its name. */
  readonly isListed: boolean;
};

export type Meeting = {
  readonly own: Party;
  readonly stranger: Party;
  /** Whether the stranger's accounts were turned on first. */
  readonly isStrangerOlder: boolean;
  /** Whether an administrator here has admitted the stranger's domain. */
  readonly hasConsent: boolean;
  /** Whether this node knows no other member, and its configuration tells it to join some. */
  readonly isNewcomer: boolean;
};

/** Whether a ready node gives up its own accounts, and waits to join the stranger's. At most one of the two does. */
export function givesWay({ own, stranger, isStrangerOlder, hasConsent, isNewcomer }: Meeting): boolean {
  if (!stranger.isReady) return false;
  // A member that has forgotten the other has lost its disk. Two that know each other turned accounts on during a cut.
  const hasLostDisk = own.isListed && !stranger.isListed;
  if (isStrangerOlder) return hasLostDisk || !own.hasChanges || (hasConsent && own.isAdmitted);
  return !own.hasChanges && stranger.hasChanges && (own.isListed || (isNewcomer && !stranger.isListed));
}

export function mayJoin({ own, stranger }: Meeting): boolean {
  return stranger.isReady && own.isAdmitted;
}

/**
 * Decides about a stranger of a release without trust domains, which checks nothing itself and cannot be admitted.
 * `hasSharedHistory`: it holds part of this node's audit log, so it has been inside the domain.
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
