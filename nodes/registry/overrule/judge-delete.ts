/**
 * Decides whether a delete and a tag were concurrent. The one with the earlier timestamp had not seen the other, and the
 * node that made the later one knows the rest. Where that node is of an older release, or gone, others conclude what
 * they can from the registers.
 */
import type { NodeIdentity, Origin } from "../../../shared/cluster/identity.ts";
import {
  isLater,
  isRetentionDelete,
  latestFirst,
  type Register,
  type Version,
  winnerOf,
} from "../../../shared/crdt/register.ts";
import type { VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { firstMatch } from "../../../shared/policy/rule.ts";
import { ANY_POLICY, POLICY_NAME } from "../../../shared/policy/stored-policy.ts";
import { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import {
  isDelete,
  type OwnDelete,
  ownDelete,
  type PendingDelete,
  REPAIR_ACTOR,
} from "../../storage/registers/pending-deletes.ts";
import { isRecorded, overruledBy } from "./overruled-deletes.ts";
import { type Need, tagsNeeding } from "./tags-needing.ts";

/** One tag is enough to keep a part, and a base layer may have thousands. */
const TAGS_RECORDED_MAX = 16;

export type Knowledge = {
  readonly self: Pick<NodeIdentity, "node" | "origin">;
  readonly policy: Policy;
  /** Writes of which all concurrent ones, and all that they had seen, have arrived. */
  readonly settled: VersionVector;
  /** Origins whose nodes judge their own writes. */
  readonly judging: ReadonlySet<Origin>;
};

export type Overruling = {
  readonly kind: "restore" | "record";
  readonly tombstone: Version;
  readonly needs: readonly Need[];
};

/** `record`: a later push has won already. `repeat`: a repair has undone a delete that no tag overrules. */
export type DeleteDecision = Overruling | { readonly kind: "repeat" | "none" };

type Facts = Knowledge &
  PendingDelete & {
    readonly reader: MetadataReader;
    readonly register: Register;
    readonly own: OwnDelete | undefined;
    readonly isSettled: boolean;
  };

export async function judgeDelete(
  reader: MetadataReader,
  pending: PendingDelete,
  knowledge: Knowledge,
): Promise<DeleteDecision> {
  const register = await reader.register(pending.key);
  const isSettled = register.versions.every(({ dot }) => knowledge.settled.includes(dot));
  const facts = {
    ...knowledge,
    ...pending,
    reader,
    register,
    isSettled,
    own: await ownDelete(reader.view, pending.key),
  };
  const isInForce = winnerOf(register)?.value.kind === "removed";

  for (const tombstone of latestFirst(register).filter(isDelete)) {
    // That retention yields to a push is nothing for an operator to look at.
    if (!isInForce && isRetentionDelete(tombstone)) continue;
    const needs = await tagsOverruling(facts, tombstone, isInForce);
    if (isInForce && needs.length > 0) return { kind: "restore", tombstone, needs };
    for (const need of needs) {
      if (!(await isRecorded(reader, need, pending.key))) return { kind: "record", tombstone, needs };
    }
  }
  return { kind: isSettled && (await isWronglyUndone(facts)) ? "repeat" : "none" };
}

async function tagsOverruling(facts: Facts, tombstone: Version, isInForce: boolean): Promise<readonly Need[]> {
  const needs = new Map<string, Need>();
  for await (const need of tagsNeeding(facts.reader, facts.key)) {
    if (facts.own !== undefined && facts.own.hlc !== tombstone.hlc && hasSeen(facts.own, need)) continue;
    const isOverruling = isProvenConcurrent(facts, tombstone, need)
      ? await isKeptBy(facts, need)
      : isInForce && facts.isSettled && (await isPresumedConcurrent(facts, tombstone, need));
    if (isOverruling) needs.set(need.tag, need);
    if (needs.size === TAGS_RECORDED_MAX) break;
  }
  return [...needs.values()];
}

function isProvenConcurrent({ self, register, own, arrived }: Facts, tombstone: Version, need: Need): boolean {
  const { dot, hlc } = need.version;
  // A push writes its manifests just before its tag. Whoever missed those has missed the tag.
  const hasMissedPush = register.versions.some(
    (link) => link.value.kind === "manifest" && link.dot.origin === dot.origin && link.dot.seq < dot.seq,
  );
  if (hasMissedPush && need.role === "root") return true;
  if (tombstone.hlc < hlc) return dot.origin === self.origin && hlc <= arrived;
  return own?.hlc === tombstone.hlc ? !hasSeen(own, need) : hasMissedPush;
}

async function isPresumedConcurrent(facts: Facts, tombstone: Version, need: Need): Promise<boolean> {
  const { reader, own, judging, self } = facts;
  if (await wouldHavePrevented(facts, tombstone, need)) return true;
  if (tombstone.hlc < need.version.hlc) {
    // Only the deleter knows that its delete is recent: to a new node, all deletes are.
    const { author, dot } = need.version;
    if (own?.hlc !== tombstone.hlc || author.node === self.node || judging.has(dot.origin)) return false;
    return need.role !== "attachment" || (await overruledBy(reader, need)).length > 0;
  }
  if (own?.hlc === tombstone.hlc || judging.has(tombstone.dot.origin)) return false;
  // A clean-up deletes an image piece by piece.
  return (await overruledBy(reader, need)).some(
    ({ deleted, recorded }) => deleted.node === tombstone.author.node && tombstone.hlc < recorded,
  );
}

/** A deleter that sees a tag removes it with its manifest, and is refused the parts of an immutable one. */
async function wouldHavePrevented(facts: Facts, { hlc }: Pick<Version, "hlc">, need: Need): Promise<boolean> {
  if (!need.isWinner || need.role === "attachment") return false;
  if (need.role === "root") return true;
  if (!isImmutable(facts, need)) return false;
  return (await facts.reader.document(ANY_POLICY, POLICY_NAME)).versions.every((edit) => edit.hlc < hlc);
}

/** A signature that is deleted by itself is revoked, which only an immutable tag forbids. */
async function isKeptBy(facts: Facts, need: Need): Promise<boolean> {
  return need.role !== "attachment" || isImmutable(facts, need) || (await overruledBy(facts.reader, need)).length > 0;
}

function isImmutable({ policy }: Facts, { repo, tag }: Need): boolean {
  return firstMatch(policy.immutable, repo, tag) !== undefined;
}

/** Whoever deletes what no served manifest names does not know of a tag above it, even if its node holds a hidden one. */
function hasSeen({ seen, hadParent }: OwnDelete, { version, role }: Need): boolean {
  return seen.includes(version.dot) && (hadParent || role !== "part");
}

/** The repeated delete has seen the tags and the repairs, so nothing that is here now can overrule it. */
async function isWronglyUndone(facts: Facts): Promise<boolean> {
  const { reader, key, register, own } = facts;
  const hasTombstone = register.versions.some((one) => isDelete(one) && !isRetentionDelete(one));
  if ((own === undefined && !hasTombstone) || !(await isLinkedByRepairOnly(facts))) return false;
  for await (const need of tagsNeeding(reader, key)) {
    if (own === undefined || !hasSeen(own, need)) return false;
    if (need.isWinner && (need.role === "root" || (need.role === "part" && isImmutable(facts, need)))) return false;
  }
  return true;
}

async function isLinkedByRepairOnly({ reader, key, register, settled }: Facts): Promise<boolean> {
  const winner = winnerOf(register);
  const links = winner?.value.kind === "removed" ? [] : register.versions.filter((one) => !isDelete(one));
  if (key.kind === "blob" && winner?.value.kind === "removed") {
    // Any later write of a manifest links its blobs again.
    for await (const digest of new RepositoryGraph(reader.view, key.repo).parentsOf(key.digest)) {
      const { versions } = await reader.register({ kind: "manifest", repo: key.repo, digest });
      links.push(...versions.filter((one) => isLater(one, winner)));
    }
  }
  return links.length > 0 && links.every(({ author, dot }) => author.actor === REPAIR_ACTOR && settled.includes(dot));
}
