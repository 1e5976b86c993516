/**
 * The one replicated data type: a dotted-version-vector register. It holds every version that no later write has
 * replaced, and a causal context: the dots of all writes that it knows of. A write carries the context that its writer
 * had seen and replaces exactly that, so causality decides what overwrites what. Versions that did not see each other
 * stay side by side as *siblings*, and the hybrid logical clock only chooses which of them is shown. Nothing is lost:
 * the loser stays until a write that has seen both.
 *
 * Plain last-writer-wins was the alternative. It loses one of two concurrent pushes without a trace, and a clock that
 * is ahead shadows every later write.
 *
 * Source: Preguiça et al., "Dotted Version Vectors" (2012); Riak's `dvvset`.
 */

import type { NodeId, Origin, Region } from "../cluster/identity.ts";
import { unreachable } from "../invariant.ts";
import type { Digest } from "../oci/digest.ts";
import type { RepositoryName, Tag } from "../oci/reference.ts";
import { asBound, boundDigestIn } from "./expired-tags.ts";
import type { Hlc } from "./hlc.ts";
import { withRepeatMark } from "./repeats.ts";
import { compareDots, type Dot } from "./version-vector.ts";

/** Names one register. Everything that is replicated is a register of one of these kinds. */
export type RegisterKey =
  /** Which manifest a tag names. */
  | { readonly kind: "tag"; readonly repo: RepositoryName; readonly tag: Tag }
  /** Whether a manifest belongs to a repository. */
  | { readonly kind: "manifest"; readonly repo: RepositoryName; readonly digest: Digest }
  /**
   * Whether a blob belongs to a repository. Written only when a blob is deleted from the repository or restored, and
   * for layers that need not be stored.
   */
  | { readonly kind: "blob"; readonly repo: RepositoryName; readonly digest: Digest }
  /** Cluster-wide JSON, such as the policy: see `document.ts`. */
  | { readonly kind: "document"; readonly collection: string; readonly name: string };

export type RegisterValue =
  /** `repeats` is set by a push that left the tag unchanged: the last real move's timestamp. Comparisons ignore it. */
  | { readonly kind: "tag"; readonly digest: Digest; readonly repeats?: Hlc }
  /** `absent` lists the parts that a sparse manifest was pushed without. It is never empty. */
  | {
      readonly kind: "manifest";
      readonly mediaType: string;
      readonly size: number;
      readonly absent?: readonly Digest[];
    }
  | { readonly kind: "linked" }
  | { readonly kind: "document"; readonly json: string }
  | { readonly kind: "removed" };

/** Who wrote, and through which node. `actor` is the authenticated name, or `anonymous`. */
export type Author = { readonly node: NodeId; readonly region: Region; readonly actor: string };

export type Version = {
  readonly dot: Dot;
  readonly hlc: Hlc;
  readonly author: Author;
  readonly value: RegisterValue;
};

/** For each origin, the highest known sequence number of its writes to this register. */
export type Context = ReadonlyMap<Origin, number>;

export type Register = { readonly versions: readonly Version[]; readonly context: Context };

export const EMPTY_REGISTER: Register = { versions: [], context: new Map() };

/** Returns the register of one version with no causal predecessors. */
export function registerOf(version: Version): Register {
  return { versions: [version], context: new Map([[version.dot.origin, version.dot.seq]]) };
}

export function isCovered(dot: Dot, context: Context): boolean {
  return dot.seq <= (context.get(dot.origin) ?? 0);
}

export function sameDot(left: Dot, right: Dot): boolean {
  return left.origin === right.origin && left.seq === right.seq;
}

export function joinContexts(left: Context, right: Context): Context {
  const joined = new Map(left);
  for (const [origin, seq] of right) joined.set(origin, Math.max(seq, joined.get(origin) ?? 0));
  return joined;
}

/**
 * Returns the least upper bound of two states of one register: commutative, associative, idempotent. A version stays
 * when the other side holds it too or has not seen its dot. Applying an op is the same merge, with a register that
 * holds the op's one version. Versions come out in dot order, so equal states are equal values.
 *
 * One dot should have one content. A node that finds a second one quarantines the origin's changes until an operator
 * releases them. After that all nodes must still converge, so the greater of the two contents stays: a dot's states are
 * ordered unseen < lesser content < greater content < overwritten.
 */
export function mergeRegisters(left: Register, right: Register): Register {
  if (left === EMPTY_REGISTER) return right;
  const kept = [
    ...left.versions.filter((version) => survives(version, right)).map((version) => greaterWithSameDot(version, right)),
    ...right.versions.filter((version) => survives(version, left) && !hasDot(left, version.dot)),
  ];
  const merged = { versions: kept.toSorted(byDot), context: joinContexts(left.context, right.context) };
  // A write nearly always replaces everything that was there. `right` is then the result, and its encoded form is
  // already in memory.
  return isSame(merged, right) ? right : merged;
}

/** Reports whether the two are equal and hold the very same version objects. */
function isSame(left: Register, right: Register): boolean {
  if (left.versions.length !== right.versions.length || left.context.size !== right.context.size) return false;
  for (const [origin, seq] of left.context) if (right.context.get(origin) !== seq) return false;
  return left.versions.every((version, index) => version === right.versions[index]);
}

function survives(version: Version, other: Register): boolean {
  return hasDot(other, version.dot) || !isCovered(version.dot, other.context);
}

/** Returns the latest write of each origin that the register has seen. */
export function contextDots({ context }: Register): readonly Dot[] {
  return Array.from(context, ([origin, seq]) => ({ origin, seq }));
}

export function hasDot(register: Register, dot: Dot): boolean {
  return versionAt(register, dot) !== undefined;
}

export function versionAt({ versions }: Register, dot: Dot): Version | undefined {
  for (const version of versions) if (sameDot(version.dot, dot)) return version;
  return undefined;
}

function greaterWithSameDot(version: Version, other: Register): Version {
  const twin = versionAt(other, version.dot);
  return twin === undefined || !isGreater(twin, version) ? version : twin;
}

/** A total order over what can be written under one dot. */
function isGreater(left: Version, right: Version): boolean {
  return left.hlc === right.hlc ? contentOf(left) > contentOf(right) : left.hlc > right.hlc;
}

function contentOf({ author: { node, region, actor }, value }: Version): string {
  return JSON.stringify([value.kind, detailOf(value), node, region, withRepeatMark(actor, repeatsOf(value))]);
}

export function repeatsOf(value: RegisterValue): Hlc | undefined {
  return value.kind === "tag" ? value.repeats : undefined;
}

export function sameValue(left: RegisterValue, right: RegisterValue): boolean {
  const detail = detailOf(right);
  return left.kind === right.kind && detailOf(left).every((part, index) => part === detail[index]);
}

function detailOf(value: RegisterValue): readonly (string | number)[] {
  switch (value.kind) {
    case "tag":
      return [value.digest];
    case "manifest":
      return [value.mediaType, value.size, value.absent?.join() ?? ""];
    case "document":
      return [value.json];
    case "linked":
    case "removed":
      return [];
    default:
      return unreachable(value);
  }
}

function byDot(left: Version, right: Version): number {
  return compareDots(left.dot, right.dot);
}

/**
 * Returns the version that is shown: the latest by clock, ties broken by origin and number; `undefined` when nothing
 * was written.
 */
export function winnerOf(register: Register): Version | undefined {
  return register.versions.reduce<Version | undefined>(
    (best, version) => (best === undefined || isLater(version, best) ? version : best),
    undefined,
  );
}

/** Returns the versions in the order of `isLater`, the winner first. */
export function latestFirst({ versions }: Register): readonly Version[] {
  return versions.length < 2 ? versions : versions.toSorted((left, right) => (isLater(left, right) ? -1 : 1));
}

/** Returns the manifest that a version of a tag names; `undefined` for a delete, and without a version. */
export function targetOf(version: Version | undefined): Digest | undefined {
  return version?.value.kind === "tag" ? version.value.digest : undefined;
}

/** Returns the timestamp of the move that a push of `digest` repeats. A push that ends a conflict is a new move. */
export function repeatedMove(register: Register, digest: Digest): Hlc | undefined {
  const winner = winnerOf(register);
  if (winner === undefined || register.versions.some((version) => targetOf(version) !== digest)) return undefined;
  return repeatsOf(winner.value) ?? winner.hlc;
}

/** Prefix of the actor of a delete by retention. The rule's name follows. */
export const RETENTION_ACTOR_PREFIX = "retention: ";

/** A retention delete loses to every concurrent write: had retention seen that write, it would not have deleted. */
export function isRetentionDelete({ value, author }: Version): boolean {
  return value.kind === "removed" && author.actor.startsWith(RETENTION_ACTOR_PREFIX);
}

/** Returns the digest to which the tombstone of an expired immutable tag binds its name: see `expired-tags.ts`. */
export function boundDigestOf({ value, author }: Version): string | undefined {
  return value.kind === "removed" ? boundDigestIn(author.actor) : undefined;
}

/** Returns the image that a version of a tag stands for, even if it has expired, in the form of `asBound`. */
export function imageOf(version: Version): string | undefined {
  return version.value.kind === "tag" ? asBound(version.value.digest) : boundDigestOf(version);
}

/** Prefix of the actor of a write to an upstream's cache. The upstream's prefix follows. Not a valid account name. */
export const UPSTREAM_ACTOR_PREFIX = "upstream: ";

export function isFromUpstream({ author }: Pick<Version, "author">): boolean {
  return author.actor.startsWith(UPSTREAM_ACTOR_PREFIX);
}

/**
 * Whether a tag's concurrent versions have different targets. Without a client's push among them there is no conflict,
 * because the next check of the upstream resolves the tag. An expired immutable tag still stands for its digest.
 */
export function hasConflict({ versions }: Register): boolean {
  return (
    versions.length > 1 &&
    versions.some((version) => version.value.kind === "tag" && !isFromUpstream(version)) &&
    new Set(versions.filter((one) => !isRetentionDelete(one) || boundDigestOf(one) !== undefined).map(imageOf)).size > 1
  );
}

/** Whether the tag is deleted, and a concurrent push has lost against that. */
export function hasWinningDelete(register: Register): boolean {
  return winnerOf(register)?.value.kind === "removed" && hasConflict(register);
}

/** A total order over versions: by rank, then by clock, origin and number. */
export function isLater(left: Version, right: Version): boolean {
  if (rankOf(left) !== rankOf(right)) return rankOf(left) > rankOf(right);
  if (left.hlc !== right.hlc) return left.hlc > right.hlc;
  return byDot(left, right) > 0;
}

/** Compares writes of different registers. One origin's are numbered in order, even if its clock was set back. */
export function isWrittenAfter(left: Version, right: Version): boolean {
  const isComparable = left.dot.origin === right.dot.origin && rankOf(left) === rankOf(right);
  return isComparable ? left.dot.seq > right.dot.seq : isLater(left, right);
}

/** A tag cached from an upstream loses to a concurrent client write, which the cache would not have overwritten. */
function rankOf(version: Version): number {
  if (isRetentionDelete(version)) return 0;
  return version.value.kind === "tag" && isFromUpstream(version) ? 1 : 2;
}
