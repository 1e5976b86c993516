/**
 * Revokes the tokens of `admin` when a node's `adminPasswordFile` changes. Nodes may have different files or none, and
 * a token must not help to guess the password, so the credential's ID cannot be a hash of it. Instead each node counts
 * the changes of its own file, and the ID has the sum. It only grows, so going back to a password revives no token.
 */
import type { ClusterDocument } from "../crdt/document.ts";
import type { Providers } from "./account.ts";

type Published = ClusterDocument<Providers> | undefined;

/** Returns the record that a node publishes for its password file. `fingerprint` is `undefined` without a file. */
export function passwordFileRecord(
  published: Published,
  fingerprint: string | undefined,
): Pick<Providers, "passwordFile"> {
  const isChanged = recordsIn(published).some(
    (old) => old.fingerprint !== undefined && old.fingerprint !== fingerprint,
  );
  const changes = changesIn(published) + (isChanged ? 1 : 0);
  if (fingerprint !== undefined) return { passwordFile: { changes, fingerprint } };
  return changes === 0 ? {} : { passwordFile: { changes } };
}

/** Returns the credential ID for `admin`. Until a file first changes, it is the one that nodes of 0.8.0 use. */
export function passwordFileId(own: Providers, others: readonly Published[]): string {
  const changes = others.reduce((sum, published) => sum + changesIn(published), own.passwordFile?.changes ?? 0);
  return changes === 0 ? "password-file" : `password-file-${changes}`;
}

function changesIn(published: Published): number {
  return Math.max(0, ...recordsIn(published).map(({ changes }) => changes));
}

/** Reads all concurrent versions, because a wiped node's write does not replace its earlier one. */
function recordsIn(published: Published): readonly NonNullable<Providers["passwordFile"]>[] {
  return published?.versions.flatMap(({ value }) => value?.passwordFile ?? []) ?? [];
}
