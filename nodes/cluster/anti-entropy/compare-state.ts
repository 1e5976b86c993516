import { decodeChange, encodeKey } from "../../../shared/crdt/change.ts";
import { EMPTY_REGISTER, type Register, type RegisterKey } from "../../../shared/crdt/register.ts";
import { ANTI_ENTROPY_GROUPS, ANTI_ENTROPY_LANES_PER_GROUP, VERIFY_DIFFERENCES_MAX } from "../../../shared/limits.ts";
import type { PeerCalls } from "../../ports/peers.ts";
import type { LaneSums, Observation } from "../../protocol/anti-entropy.ts";
import type { RegisterRow } from "../../storage/metadata/replication-source.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { StateSums } from "../../storage/repair/state-sums.ts";

/**
 * Compares this node's checksum tree with a peer's: the root, the groups that differ, then their lanes (the leaves).
 * Ops in flight also show as differences, which the caller must filter out.
 * @returns `undefined` when either node has no checksums yet.
 */
export async function compareState(
  state: StateSums,
  peer: Pick<PeerCalls, "audit">,
  signal: AbortSignal,
  options: { readonly isRoutine?: true } = {},
): Promise<Observation | undefined> {
  const root = state.sums()?.lanes.root();
  if (root === undefined) return undefined;
  const groupSums = await peer.audit({ kind: "groups", root, ...options }, signal);
  const own = state.sums();
  if (!groupSums.isReady || own === undefined) return undefined;
  const equal: Observation = { ownHeld: own.held, peerHeld: groupSums.held, lanes: new Map() };
  if (groupSums.sums.length !== ANTI_ENTROPY_GROUPS) return equal;

  const groups = own.lanes.groups().flatMap((sum, group) => (sum === groupSums.sums[group] ? [] : [group]));
  if (groups.length === 0) return equal;
  const laneSums = await peer.audit({ kind: "lanes", groups }, signal);
  const latestOwn = state.sums();
  if (!laneSums.isReady || latestOwn === undefined) return undefined;

  const lanes = new Map<number, LaneSums>();
  for (const [at, group] of groups.entries()) {
    for (const [index, sum] of latestOwn.lanes.lanesOf(group).entries()) {
      const peerSum = laneSums.sums[at * ANTI_ENTROPY_LANES_PER_GROUP + index];
      if (peerSum !== undefined && peerSum !== sum) {
        lanes.set(group * ANTI_ENTROPY_LANES_PER_GROUP + index, { own: sum, peer: peerSum });
      }
    }
  }
  return { ownHeld: latestOwn.held, peerHeld: laneSums.held, lanes };
}

/** A register that differs between two nodes. A missing register is one without versions. */
export type StateDifference = { readonly key: RegisterKey; readonly here: Register; readonly there: Register };

export type LaneDeps = {
  readonly state: StateSums;
  readonly reader: Pick<MetadataReader, "register">;
  readonly pause: () => Promise<void>;
};

/**
 * Returns the registers of one lane that differ between this node and the peer, in the order of the keys. Stops reading
 * as soon as there are more than `VERIFY_DIFFERENCES_MAX`, whatever the peer sends.
 * `isWhole` is false for a lane of more than `LANE_REGISTERS_MAX` registers: some that only this node has may be
 * left out.
 */
export async function differencesIn(
  lane: number,
  { state, reader, pause }: LaneDeps,
  peer: Pick<PeerCalls, "auditLane">,
  signal: AbortSignal,
): Promise<{ readonly differences: readonly StateDifference[]; readonly isWhole: boolean }> {
  const { keys: own, isWhole } = await state.registersIn(lane, pause);
  const there = new Map<string, RegisterRow>();
  for await (const frame of peer.auditLane(lane, [...own.keys()], signal)) {
    if (frame.kind === "changes") {
      const sent = frame.changes.map((bytes) => decodeChange(bytes));
      for (const row of isWhole ? sent : await state.differing(sent)) there.set(nameOf(row.key), row);
      if (there.size > VERIFY_DIFFERENCES_MAX) break;
      continue;
    }
    for (const fingerprint of frame.fingerprints) {
      const key = own.get(fingerprint);
      if (key !== undefined && !there.has(nameOf(key))) there.set(nameOf(key), { key, register: EMPTY_REGISTER });
    }
  }
  const sorted = [...there].toSorted(([left], [right]) => (left < right ? -1 : 1));
  const differences = await Promise.all(
    sorted.map(async ([, { key, register }]) => ({ key, here: await reader.register(key), there: register })),
  );
  return { differences, isWhole };
}

function nameOf(key: RegisterKey): string {
  return Buffer.from(encodeKey(key)).toString("latin1");
}
