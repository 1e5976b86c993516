/**
 * Persists that this node has left. The marker stores the highest reserved SWIM incarnation, and is valid only while
 * that is unchanged. This detects a downgrade: an older release rejoins at startup and reserves more incarnations.
 */
import type { MemberUpdate } from "../../../shared/cluster/member.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { putMark, readMark } from "../../storage/metadata/node-marks.ts";

export async function hasDeparted(metadata: Metadata, reservedUpto: number): Promise<boolean> {
  return (await readMark(metadata, "left")) === reservedUpto;
}

/** May use reserved disk space. Returns false if the write fails; a node with a failing disk must still leave. */
export async function storeDeparture(metadata: Metadata, selfEviction: MemberUpdate | undefined): Promise<boolean> {
  try {
    await metadata.transact(metadata.self.node, async (transaction) => {
      await transaction.useDiskReserve();
      if (selfEviction !== undefined) transaction.putMember(selfEviction);
      putMark(transaction, "left", await metadata.reader.nodeState.incarnationsReserved(() => undefined));
    });
    return true;
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    return false;
  }
}

/** @throws {RegistryError} `UNAVAILABLE` if the node cannot write. */
export async function clearDeparture(metadata: Metadata, admission: MemberUpdate | undefined): Promise<void> {
  await metadata.transact(metadata.self.node, async (transaction) => {
    if (admission !== undefined) transaction.putMember(admission);
    putMark(transaction, "left", undefined);
  });
}

export function blockWritesAfterDeparture({ self, writeGate }: Metadata): void {
  writeGate.hold("leaving", `it has left the cluster; \`meridian members admit ${self.node}\` takes it back`);
}
