/** The part of a purge that concerns the objects of former members in this node's bucket. */
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { PrefixObject } from "../../ports/shared-bucket.ts";
import { findReferences } from "../../storage/gc/references.ts";
import { passBarrier } from "./barrier.ts";
import { createTableScan, type PassDeps } from "./gc-deps.ts";

/** Returns a problem if a copy may be left. The caller holds the mutex of passes, and has revoked the pins. */
export async function purgeLeftovers(
  deps: PassDeps,
  digests: ReadonlySet<Digest>,
  onDeleted: (digest: Digest, bytes: number) => void,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { bucketNeighbours, prefixLocks } = deps;
  let place = "the prefix of a former member";
  try {
    for (const neighbour of (await bucketNeighbours.checked(true)).filter(({ isMember }) => !isMember)) {
      place = `${neighbour.prefix}, of the former member ${neighbour.node}`;
      const copies: PrefixObject[] = [];
      for await (const object of bucketNeighbours.bucket?.list(neighbour.prefix) ?? []) {
        if (object.digest !== undefined && digests.has(object.digest)) copies.push(object);
      }
      if (copies.length === 0) continue;

      const choose = async (): Promise<readonly PrefixObject[]> => {
        const { state, reason = state } = await passBarrier(deps, signal);
        if (state !== "on") throw new Error(reason);
        const { needed } = await findReferences(createTableScan(deps, signal), digests);
        const used = copies.find(({ digest }) => digest !== undefined && needed.has(digest));
        if (used !== undefined) throw new Error(`${used.digest} was used during the purge`);
        return copies;
      };
      await prefixLocks.deleteLocked(neighbour, choose, ({ digest, size }) => digest && onDeleted(digest, size));
    }
    return undefined;
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    return `a copy may be left in the bucket below ${place}, where this node must be able to list and delete: ${messageOf(cause)}`;
  }
}
