/**
 * Deletes from one repository what its upstream has deleted. A list only nominates: each tag and manifest is asked for by
 * itself, and if a tag that the list lacks is still served, nothing goes. What the upstream may have lost stays too.
 */
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { isFromUpstream, RETENTION_ACTOR_PREFIX, winnerOf } from "../../../shared/crdt/register.ts";
import { counted } from "../../../shared/format.ts";
import { ACTOR_LENGTH_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Tag } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { FollowRule } from "../../../shared/policy/sections/follow.ts";
import { followRuleOf, upstreamName } from "../../../shared/policy/sections/upstreams.ts";
import type { CacheFacts } from "../../protocol/unused-images.ts";
import { readCacheFacts } from "../../storage/images/cache-facts.ts";
import { RepositoryGraph, subjectOfTag } from "../../storage/images/repository-graph.ts";
import type { Store } from "../../storage/rows/view.ts";
import { DeleteManifest, type DeleteManifestDeps, type DeleteManifestRequest } from "../manifests/delete-manifest.ts";
import { digestAtUpstream, type FollowedRepository, type Listing, type ListingDeps } from "./listing.ts";
import { lostTags } from "./lost-tags.ts";
import { UnprunedError } from "./progress.ts";

const QUESTIONS_AT_ONCE = 4;
/** Like retention, it leaves most of `limits.changesPerSecond` to clients. */
const DELETE_PAUSE_MS = 2;

type StaleDeps = ListingDeps & { readonly store: Store };
export type PruneDeps = StaleDeps & DeleteManifestDeps & { readonly policy: Pick<PolicyView, "whyUnsettled"> };

export type Comparison = {
  readonly from: FollowedRepository;
  readonly rule: FollowRule;
  readonly listing: Listing;
  readonly signal: AbortSignal;
};

type Pruning = Comparison & {
  readonly absent: Absent;
  /** The manifests that the list leads to. */
  readonly followed: ReadonlySet<Digest>;
  /** Others that the upstream is known to have. Those that it confirms are added. */
  readonly confirmed: Set<Digest>;
  /** Whether the upstream lists other repositories. */
  readonly hasOthers: boolean;
  readonly onPruned: () => void;
};

type StaleTag = { readonly tag: Tag; readonly digest: Digest };

/** The rule's tags that the list lacks. */
export type Absent = { readonly deleted: readonly StaleTag[]; readonly lost: ReadonlySet<Tag> };

/** Call it before anything of the list is copied. `isFirst`: this node has not compared the repository before. */
export async function absentTags(deps: StaleDeps, comparison: Comparison, isFirst = true): Promise<Absent> {
  const stale = await unlistedTags(deps, comparison);
  const lost = await lostTags(deps, { ...comparison, unlisted: stale.map(({ tag }) => tag), isFirst });
  return { deleted: stale.filter(({ tag }) => !lost.has(tag)), lost };
}

/** @throws {UnprunedError} if the upstream still serves one of the tags. */
export async function expectDeleted(deps: StaleDeps, { from, signal }: Comparison, { deleted }: Absent): Promise<void> {
  await forEachConcurrently(deleted, QUESTIONS_AT_ONCE, async ({ tag }) => {
    if ((await digestAtUpstream(deps, from, { kind: "tag", tag }, signal)) === undefined) return;
    throw new UnprunedError(
      `the list of ${from.rule.url} is partial, so nothing is pruned: it lacks ${tag}, which exists`,
    );
  });
}

/** @throws {UnprunedError} */
export function expectNoneLost({ from }: Comparison, { lost }: Absent): void {
  const [first] = lost;
  if (first === undefined) return;
  const what = `${from.rule.url} may have lost ${counted(lost.size, "tag")}, such as ${first}, which are kept`;
  throw new UnprunedError(`${what}; copy them back there, or delete them here`);
}

/** @throws {UnprunedError} also if something had to stay, such as an immutable tag. */
export async function prune(deps: PruneDeps, pruning: Pruning): Promise<void> {
  const { from, listing, signal } = pruning;
  const refusals: string[] = [];
  // As for retention, the delete loses against whatever was written at the same time.
  const actor = `${RETENTION_ACTOR_PREFIX}prune of ${upstreamName(from.rule)}`.slice(0, ACTOR_LENGTH_MAX);
  const remove = async (request: Omit<DeleteManifestRequest, "repo" | "actor">): Promise<void> => {
    const unsettled = deps.policy.whyUnsettled();
    if (unsettled !== undefined) throw new UnprunedError(`nothing is pruned: ${unsettled}`);
    signal.throwIfAborted();
    try {
      await new DeleteManifest(deps).run({ ...request, repo: from.repo, actor });
      pruning.onPruned();
    } catch (cause) {
      if (!(cause instanceof RegistryError) || cause.status >= 429) throw cause;
      if (cause.status === 403) refusals.push(cause.message);
    }
    await deps.timers.sleep(DELETE_PAUSE_MS, signal);
  };

  const tags = pruning.absent.deleted;
  await expectDeleted(deps, pruning, pruning.absent);
  for (const { tag, digest } of tags) {
    await remove({ reference: { kind: "tag", tag }, precondition: { oneOf: [digest], noneOf: undefined } });
  }
  // Manifests have no history, so they all stay: the signatures of a lost image would look deleted.
  expectNoneLost(pruning, pruning.absent);
  const isEmptied =
    deps.upstreamAccess.isMeridian(from.rule) && (listing.exists || tags.length > 0 || pruning.hasOthers);
  for (const digest of listing.tags.size > 0 || isEmptied ? await staleManifests(deps, pruning) : []) {
    await remove({ reference: { kind: "digest", digest }, expectedTags: new Set() });
  }
  if (refusals.length > 0) throw new UnprunedError(`the upstream has deleted what must stay here: ${refusals[0]}`);
}

/** The tag of a signature goes by its image: it stays if that is not this rule's to delete. */
async function unlistedTags(deps: StaleDeps, comparison: Comparison): Promise<readonly StaleTag[]> {
  const { from, rule, listing } = comparison;
  const unlisted = listing.held.filter((tag) => !listing.tags.has(tag));
  const attaching = unlisted.some((tag) => subjectOfTag(tag) !== undefined);
  const spared = attaching ? sparedIn(await factsOf(deps, comparison), comparison) : new Set();
  const stale: StaleTag[] = [];
  for (const tag of unlisted) {
    const subject = subjectOfTag(tag);
    if (subject === undefined ? followRuleOf(from, tag) !== rule : spared.has(subject)) continue;
    const { versions } = await deps.metadata.reader.register({ kind: "tag", repo: from.repo, tag });
    const shown = await deps.metadata.reader.tag(from.repo, tag);
    const wasPushed = versions.some((one) => one.value.kind === "tag" && !isFromUpstream(one));
    if (shown !== undefined && !wasPushed) stale.push({ tag, digest: shown.digest });
  }
  return stale;
}

async function staleManifests(deps: StaleDeps, pruning: Pruning): Promise<readonly Digest[]> {
  const { from, followed, confirmed, signal } = pruning;
  const unconfirmed: Digest[] = [];
  for await (const { digest, register } of new RepositoryGraph(deps.store, from.repo).links()) {
    const link = winnerOf(register);
    const isCached = link?.value.kind === "manifest" && isFromUpstream(link);
    if (isCached && !followed.has(digest) && !confirmed.has(digest)) unconfirmed.push(digest);
  }
  if (unconfirmed.length === 0) return [];

  const facts = await factsOf(deps, pruning);
  const spared = sparedIn(facts, pruning);
  const gone = new Set<Digest>();
  await forEachConcurrently(new Set(unconfirmed).difference(spared), QUESTIONS_AT_ONCE, async (digest) => {
    try {
      const found = await digestAtUpstream(deps, from, { kind: "digest", digest }, signal);
      (found === undefined ? gone : confirmed).add(digest);
    } catch (cause) {
      // The repository could be listed, so it is a gate that holds this manifest back.
      if (!(cause instanceof UpstreamError) || cause.kind !== "denied") throw cause;
    }
  });
  const { manifests } = facts;
  const kept = new Set(manifests.keys().filter((one) => !gone.has(one) || manifests.get(one)?.tags.length !== 0));
  for (const digest of kept) for (const child of manifests.get(digest)?.children ?? []) kept.add(child);
  const deleted = [...gone.difference(kept)];
  // A scanner's report has not come from the upstream, and goes with its image.
  const attached = deleted.flatMap((digest) => manifests.get(digest)?.attachments ?? []);
  const reports = attached.filter((digest) => manifests.get(digest)?.fetchedMs === 0 && !spared.has(digest));
  return [...deleted, ...reports];
}

async function factsOf({ store, policy }: StaleDeps, { from, signal }: Comparison): Promise<CacheFacts> {
  const facts = await readCacheFacts(store, from.repo, policy.current(), signal);
  if (facts !== undefined) return facts;
  throw new UnprunedError("nothing is pruned while a manifest of the repository has not arrived at this node");
}

/** What was pushed here, is immutable, or has a tag that no rule prunes, with everything below it. */
function sparedIn({ manifests }: CacheFacts, { from }: Comparison): ReadonlySet<Digest> {
  const spared = new Set<Digest>();
  for (const [digest, { isPinned, tags }] of manifests) {
    if (isPinned || tags.some(({ tag }) => followRuleOf(from, tag)?.prunes !== true)) spared.add(digest);
  }
  for (const digest of spared) {
    const { children = [], attachments = [] } = manifests.get(digest) ?? {};
    for (const below of [...children, ...attachments]) spared.add(below);
  }
  return spared;
}
