/**
 * Empties the op logs of origins that no member writes under. A log is otherwise trimmed only by its origin's later ops,
 * so that of a former origin would stay for ever.
 *
 * The origin's head and hash chain are kept, so a fork at or after the head still shows. A node that lacks the ops, such
 * as a new or restored one, gets the same state from the live index, like any node that is behind a log's start.
 */
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { writeIfPossible } from "../../storage/metadata/saved-state.ts";
import { readOrigins } from "../../storage/rows/origins.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";

type FormerLogsDeps = Pick<Ports, "telemetry"> & {
  readonly metadata: Metadata;
  readonly directory: Pick<PeerDirectory, "peers">;
  readonly membership: Pick<Membership, "members">;
};

/** `heldByAll` are ops that every member has confirmed. A log with any later op is left for the next call. */
export async function emptyFormerLogs(deps: FormerLogsDeps, heldByAll: VersionVector): Promise<void> {
  const { metadata, directory, membership, telemetry } = deps;
  const writers = [metadata.self, ...otherMembers(directory, membership)];
  // A quarantined origin's log shows where its histories part.
  const kept = new Set([...writers, ...metadata.quarantined()].map(({ origin }) => origin));
  for (const { origin, logFrom, upto } of await readOrigins(metadata.reader.view)) {
    if (kept.has(origin) || logFrom > upto) continue;
    await writeIfPossible(metadata, async (transaction) => {
      const isEmptied = await transaction.emptyLog(origin, heldByAll);
      if (isEmptied) telemetry.log("info", "emptying the op log of a former origin", { origin });
    });
  }
}
