/** Exempts recently restored images and certain signed indexes from retention rules. */
import { type Hlc, wallMsOf } from "../../../shared/crdt/hlc.ts";
import { isImport } from "../../../shared/crdt/imports.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { securityRulesFor } from "../../../shared/policy/evaluate.ts";
import type { Policy } from "../../../shared/policy/policy.ts";
import { firstMatch } from "../../../shared/policy/rule.ts";
import type { Ages } from "../../protocol/ages.ts";
import type { RepositoryFacts, TagFacts } from "../../protocol/retention.ts";
import { MetadataReader } from "../reader/metadata-reader.ts";
import type { View } from "../rows/view.ts";
import { RepositoryGraph } from "./repository-graph.ts";
import { hasRestores, originalPush } from "./restore-marks.ts";

/** How long a restored image is exempt, so that the user can change the rule or add a tag that is retained. */
const RESTORE_EXEMPTION_MS = 7 * 24 * 60 * 60 * 1000;

/** A restored tag is exempt at first, and then counts as its original push. `exemptUntilMs`: when the next exemption ends. */
export async function withExemptions(
  view: View,
  policy: Policy,
  facts: RepositoryFacts,
  ages: Ages,
): Promise<RepositoryFacts & { readonly exemptUntilMs: number }> {
  const { repo } = facts;
  const reader = new MetadataReader(view);
  const exempt = await signedIndexes(view, policy, facts);
  let exemptUntilMs = Number.POSITIVE_INFINITY;
  if (exempt.size === 0 && !(await hasRestores(reader, repo))) return { ...facts, exemptUntilMs };

  const isRecent = (written: Hlc): boolean => !ages.hasAge(wallMsOf(written), RESTORE_EXEMPTION_MS);
  const addExemption = ({ hlc }: { readonly hlc: Hlc }, digest: Digest): void => {
    exempt.add(digest);
    exemptUntilMs = Math.min(exemptUntilMs, ages.dueMs(wallMsOf(hlc), RESTORE_EXEMPTION_MS));
  };
  const tags: TagFacts[] = [];
  for (const entry of facts.tags) {
    const pushed = await originalPush(reader, { repo, tag: entry.tag }, entry.hlc);
    if (pushed === undefined) tags.push(entry);
    else if (isRecent(entry.hlc)) addExemption(entry, entry.digest);
    else {
      const original = (await reader.history(repo, entry.tag)).find(({ at }) => at === pushed);
      tags.push({ ...entry, hlc: pushed, isImported: original !== undefined && isImport(original.author) });
    }
  }
  const manifests = new Map(facts.manifests);
  for (const [digest, entry] of facts.manifests) {
    const isRestored = isRecent(entry.hlc) && (await originalPush(reader, { repo, digest }, entry.hlc)) !== undefined;
    if (isRestored) addExemption(entry, digest);
    if (exempt.has(digest)) manifests.set(digest, { ...entry, isProtected: true });
  }
  return { ...facts, tags, manifests, exemptUntilMs };
}

/** Returns the indexes whose signature an immutable child may need to pass the security gate. Verifies no signature. */
async function signedIndexes(
  view: View,
  policy: Policy,
  { repo, tags, manifests }: RepositoryFacts,
): Promise<Set<Digest>> {
  const signed = new Set<Digest>();
  if (securityRulesFor(policy, repo).every(({ signers }) => signers === undefined)) return signed;
  const parentsOf = (digest: Digest): readonly Digest[] => manifests.get(digest)?.parents ?? [];
  const immutable = tags.filter(({ tag }) => firstMatch(policy.immutable, repo, tag) !== undefined);
  const ancestors = new Set(immutable.flatMap(({ digest }) => parentsOf(digest)));
  const graph = new RepositoryGraph(view, repo);
  for (const index of ancestors) {
    if ((await graph.attachmentsOf(index)).length > 0) signed.add(index);
    for (const parent of parentsOf(index)) ancestors.add(parent);
  }
  return signed;
}
