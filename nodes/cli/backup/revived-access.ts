/** Finds the access that was revoked between two snapshots, and that restoring the earlier one grants again. */
import { ACCOUNTS, SIGNING_KEY_NAME, SIGNING_KEYS } from "../../../shared/auth/account.ts";
import { isEvicted } from "../../../shared/cluster/member.ts";
import type { OpenSnapshot } from "./backup-directory.ts";

/** Returns warnings for the operator. They matter when no other node is left to replicate the revocations. */
export async function revivedAccess(restored: OpenSnapshot, latest: OpenSnapshot): Promise<readonly string[]> {
  const warnings: string[] = [];
  const add = (problem: string, remedy: string): void => {
    warnings.push(`this snapshot ${problem}; unless another node survived, ${remedy}`);
  };
  const nodes = (await removedNodes(latest)).difference(await removedNodes(restored));
  if (nodes.size > 0) {
    add("admits nodes that were removed later", `run meridian members evict: ${[...nodes].join(", ")}`);
  }
  if (!(await signingKeyIds(restored)).isSubsetOf(await signingKeyIds(latest))) {
    add("has a signing key that was rotated later", "run meridian access rotate-key");
  }
  const accounts = await Array.fromAsync(changedAccounts(restored, latest));
  if (accounts.length > 0) {
    add("accepts earlier passwords or tokens", `change or remove these accounts again: ${accounts.join(", ")}`);
  }
  return warnings;
}

async function removedNodes({ images }: OpenSnapshot): Promise<ReadonlySet<string>> {
  // A dump has no damaged rows: each was verified when it was written.
  const members = await Array.fromAsync(images.reader.nodeState.members(() => undefined));
  return new Set(members.filter((member) => isEvicted(member)).map(({ node }) => node));
}

async function signingKeyIds({ images }: OpenSnapshot): Promise<ReadonlySet<string>> {
  const { versions } = await images.reader.document(SIGNING_KEYS, SIGNING_KEY_NAME);
  return new Set(versions.flatMap(({ value }) => value?.id ?? []));
}

async function* changedAccounts(restored: OpenSnapshot, latest: OpenSnapshot): AsyncGenerator<string, void> {
  for await (const { name, value } of restored.images.reader.documents(ACCOUNTS)) {
    const later = await latest.images.reader.document(ACCOUNTS, name);
    if (value !== undefined && value.hash !== later.value?.hash) yield name;
  }
}
