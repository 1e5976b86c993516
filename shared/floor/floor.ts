/**
 * The *floor* is a version vector below which tombstones are forgotten. It is a replicated document, whose concurrent
 * versions merge by maximum. Whether a register is forgettable depends on nothing else, so all nodes agree.
 *
 * It rises in two steps, with a barrier in between. A node that *knows* a floor lets no forgettable tombstone become
 * the sibling of a new write. Only when all members know it are the tombstones *removable*. In one step, a push of an
 * old tag at a node that had removed its tombstone would conflict with that tombstone on slower nodes.
 */
import { type Static, Type } from "typebox";
import { IMAGE_AUDIT_LOG } from "../auth/account.ts";
import { isOrigin } from "../cluster/identity.ts";
import { ABSENT_ATTACHMENTS } from "../crdt/absent-attachments.ts";
import { DEFERRED_IMAGES } from "../crdt/deferred-images.ts";
import { type ClusterDocument, defineCollection, documentKey } from "../crdt/document.ts";
import {
  boundDigestOf,
  contextDots,
  RETENTION_ACTOR_PREFIX,
  type Register,
  type RegisterKey,
} from "../crdt/register.ts";
import { USED_PLATFORMS } from "../crdt/used-platforms.ts";
import { VersionVector } from "../crdt/version-vector.ts";
import { WANTED_IMAGES } from "../crdt/wanted-images.ts";
import { VERDICTS } from "../security/verdict.ts";

const HEADS = Type.Record(Type.String(), Type.Integer({ minimum: 0 }));

/** Each vector omits the origins in which it equals the one before it. */
const STORED_FLOOR = Type.Object({
  removable: HEADS,
  known: HEADS,
  settled: HEADS,
  lastDeleteMs: Type.Number(),
  raisedMs: Type.Number(),
});
type StoredFloor = Static<typeof STORED_FLOOR>;

export const FLOORS = defineCollection("floor", STORED_FLOOR);
export const FLOOR_NAME = "current";
export const FLOOR_KEY = documentKey(FLOORS, FLOOR_NAME);

/** The author of the floor, and of tombstones that are written again to stay above it. Those lose to any other write. */
export const FLOOR_ACTOR = `${RETENTION_ACTOR_PREFIX}forgetDeletesAfter`;

/** Blob tombstones hide layers that manifests reference, and admission reads the other collections of `auth/`. */
export const FORGETTABLE_COLLECTIONS: readonly string[] = [
  VERDICTS,
  ABSENT_ATTACHMENTS,
  DEFERRED_IMAGES,
  USED_PLATFORMS,
  WANTED_IMAGES,
  IMAGE_AUDIT_LOG,
].map(({ name }) => name);

/** Each vector covers the one before it. */
export type Floor = {
  readonly removable: VersionVector;
  readonly known: VersionVector;
  /** Includes every write that is concurrent with an op of `known`. */
  readonly settled: VersionVector;
  /** The Unix time of the latest delete that `known` covers. */
  readonly lastDeleteMs: number;
  /** When `known` last rose, in Unix time. */
  readonly raisedMs: number;
};

/** Returns `undefined` if no floor was ever written. */
export function floorOf(document: ClusterDocument<StoredFloor> | undefined): Floor | undefined {
  const versions = document?.versions.flatMap(({ value }) => value ?? []) ?? [];
  return versions.length === 0 ? undefined : versions.map(parseFloor).reduce((left, right) => joinFloors(left, right));
}

function parseFloor({ removable, known, settled, lastDeleteMs, raisedMs }: StoredFloor): Floor {
  const vectorOf = (heads: Static<typeof HEADS>): VersionVector =>
    VersionVector.upto(
      Object.entries(heads).flatMap(([origin, upto]) => (isOrigin(origin) ? [[origin, upto] as const] : [])),
    );
  return {
    removable: vectorOf(removable),
    known: vectorOf({ ...removable, ...known }),
    settled: vectorOf({ ...removable, ...known, ...settled }),
    lastDeleteMs,
    raisedMs,
  };
}

export function joinFloors(left: Floor, right: Floor = left): Floor {
  const join = (field: "removable" | "known" | "settled"): VersionVector =>
    VersionVector.from([...left[field].entries(), ...right[field].entries()]);
  return {
    removable: join("removable"),
    known: join("known"),
    settled: join("settled"),
    lastDeleteMs: Math.max(left.lastDeleteMs, right.lastDeleteMs),
    raisedMs: Math.max(left.raisedMs, right.raisedMs),
  };
}

export function storedFloorOf({ removable, known, settled, lastDeleteMs, raisedMs }: Floor): StoredFloor {
  return {
    removable: headsOf(removable),
    known: headsOf(known, removable),
    settled: headsOf(settled, known),
    lastDeleteMs,
    raisedMs,
  };
}

/** Returns the heads of `vector` that are beyond those of `base`. */
function headsOf(vector: VersionVector, base = new VersionVector()): Static<typeof HEADS> {
  const higher = vector.entries().filter(({ origin, upto }) => upto > base.upto(origin));
  return Object.fromEntries(higher.map(({ origin, upto }) => [origin, upto]));
}

/** Returns the ops of `floor` that `held` has, up to the first that it lacks in each origin. */
export function heldPartOf(floor: VersionVector, held: VersionVector): VersionVector {
  return VersionVector.upto(floor.entries().map(({ origin, upto }) => [origin, Math.min(upto, held.upto(origin))]));
}

export function isForgettableKind(key: RegisterKey): boolean {
  return key.kind === "document" ? FORGETTABLE_COLLECTIONS.includes(key.collection) : key.kind !== "blob";
}

export function isTombstone({ versions }: Register): boolean {
  return versions.length > 0 && versions.every(({ value }) => value.kind === "removed");
}

/** Whether all versions are deletes that a floor removes in time. That of an immutable tag binds its name, and stays. */
export function isTemporaryTombstone(key: RegisterKey, register: Register): boolean {
  if (!isForgettableKind(key) || !isTombstone(register)) return false;
  return register.versions.every((version) => boundDigestOf(version) === undefined);
}

/** Whether it is such a tombstone, and `floor` covers every write that the register has seen. */
export function isForgettable(key: RegisterKey, register: Register, floor: VersionVector): boolean {
  return isTemporaryTombstone(key, register) && contextDots(register).every((dot) => floor.includes(dot));
}
