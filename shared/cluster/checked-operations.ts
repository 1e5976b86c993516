/** Operations that clients depend on, each with its text for "cannot …". Each key also names a health check. */
const DESCRIPTIONS = {
  "commit-metadata": "commit metadata",
  "read-metadata": "read metadata",
  "store-layer": "store a layer",
  "read-layer": "read a stored layer",
  "apply-changes": "apply its peers' changes",
  "accept-token": "accept another node's token",
} as const;

export type CheckedOperation = keyof typeof DESCRIPTIONS;

/** The operations that write. A fenced node performs none of them, and pulls do not need them. */
export const WRITING_OPERATIONS: readonly CheckedOperation[] = ["commit-metadata", "store-layer", "apply-changes"];

function isChecked(operation: string): operation is CheckedOperation {
  return Object.hasOwn(DESCRIPTIONS, operation);
}

export const CHECKED_OPERATIONS: readonly CheckedOperation[] = Object.keys(DESCRIPTIONS).filter(isChecked);

/** Returns "cannot …". A later release may report operations that this one does not know. */
export function describeInability(operation: string): string {
  return `cannot ${isChecked(operation) ? DESCRIPTIONS[operation] : operation}`;
}
