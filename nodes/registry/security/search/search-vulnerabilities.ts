/** Finds the images with a vulnerability. The index yields candidates, which are checked against scan results. */
import type { AffectedImageJson, VulnerabilitiesJson } from "../../../../shared/api/vulnerabilities.ts";
import { parseDigest } from "../../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../../shared/oci/reference.ts";
import { securityRulesFor } from "../../../../shared/policy/evaluate.ts";
import type { PolicyView } from "../../../../shared/policy/policy.ts";
import { dayOf, markIgnored } from "../../../../shared/policy/sections/security.ts";
import { askLastPulls, type LastPulls, type LastPullsDeps } from "../../../cluster/pulls/last-pulls.ts";
import { type FindingQuery, matches, mayMatch } from "../../../cluster/scanning/finding-filter.ts";
import { listedFindings } from "../../../cluster/scanning/packed-findings.ts";
import { ScanReader } from "../../../cluster/scanning/scan-reader.ts";
import { bestResult } from "../../../cluster/scanning/shared-results.ts";
import type { VulnerabilityIndex } from "../../../cluster/scanning/vulnerability-index.ts";
import type { ClusterView } from "../../../cluster/status/cluster-view.ts";
import { formatManifestName } from "../../../storage/images/images.ts";
import type { ManifestName } from "../../../storage/images/repository-graph.ts";
import type { Metadata } from "../../../storage/metadata/metadata.ts";
import { entryName, imageOfEntry, repositoryOfEntry } from "../../../storage/vulnerabilities/index-blocks.ts";
import { Coverage } from "./coverage.ts";
import { imageNames } from "./image-names.ts";

const SHOWN_FINDINGS_MAX = 10;
/** A page ends early after this many false positives from the index. */
const MISSES_MAX = 500;
const STALE_MS = 10_000;

type SearchDeps = LastPullsDeps & {
  readonly metadata: Pick<Metadata, "reader">;
  readonly policy: Pick<PolicyView, "current">;
  readonly vulnerabilityIndex: VulnerabilityIndex;
  readonly clusterView: Pick<ClusterView, "stalenessMs">;
};

export type VulnerabilitySearch = FindingQuery & {
  /** Filters repositories. Excluded ones affect neither results nor counts. */
  readonly isWanted: (repo: string) => boolean;
  readonly after?: ManifestName | undefined;
  readonly limit: number;
};

type PulledImages = Pick<LastPulls, "completeSinceMs" | "unanswered"> & { readonly images: AffectedImageJson[] };

export class SearchVulnerabilities {
  readonly #deps: SearchDeps;

  constructor(deps: SearchDeps) {
    this.#deps = deps;
  }

  /** Reads only local metadata. */
  async run(search: VulnerabilitySearch, signal: AbortSignal): Promise<VulnerabilitiesJson> {
    const { metadata, clusterView } = this.#deps;
    const isStale = clusterView.stalenessMs() > STALE_MS;
    const { candidates, ...basis } = await this.#propose(search, signal);
    const images: AffectedImageJson[] = [];
    const readers = new Map<string, ScanReader>();
    let last: string | undefined;
    for (const [at, image] of candidates.entries()) {
      signal.throwIfAborted();
      const reader = readers.getOrInsertComputed(image.repo, () => new ScanReader(metadata.reader, image.repo));
      const found = await this.#describe(reader, image, search);
      if (at === search.limit + MISSES_MAX || (found !== undefined && images.length === search.limit)) {
        return { images, ...basis, isStale, ...(last === undefined ? {} : { next: last }) };
      }
      if (found !== undefined) images.push(found);
      last = formatManifestName(image);
    }
    return { images, ...basis, isStale };
  }

  /** A runtime that has the image asks only for its index, so a pull of that counts for every platform. */
  async withLastPulls(images: readonly AffectedImageJson[], signal: AbortSignal): Promise<PulledImages> {
    const digestsOf = (image: AffectedImageJson) => [image, ...image.indexes].map(({ digest }) => parseDigest(digest));
    const ask = async ([repo, own]: [string, AffectedImageJson[]]): Promise<PulledImages> => {
      const pulls = await askLastPulls(this.#deps, parseRepositoryName(repo), own.flatMap(digestsOf), signal);
      const withPull = (image: AffectedImageJson): AffectedImageJson => {
        const atMs = Math.max(...digestsOf(image).map((digest) => pulls.pulledMs.get(digest) ?? 0));
        return atMs === 0 ? image : { ...image, lastPulled: new Date(atMs).toISOString() };
      };
      return { ...pulls, images: own.map(withPull) };
    };
    const answers = await Promise.all([...Map.groupBy(images, ({ name }) => name)].map(ask));
    return {
      images: answers.flatMap((answer) => answer.images),
      completeSinceMs: Math.max(0, ...answers.map(({ completeSinceMs }) => completeSinceMs)),
      unanswered: [...new Set(answers.flatMap(({ unanswered }) => unanswered))].toSorted(),
    };
  }

  async #propose({ after, limit, isWanted, ...query }: VulnerabilitySearch, signal: AbortSignal) {
    const passes = mayMatch(query);
    const coverage = after === undefined ? new Coverage() : undefined;
    const candidates: ManifestName[] = [];
    const hasRoom = (): boolean => candidates.length <= limit + MISSES_MAX;
    const wanted = new Map<string, boolean>();
    const start = after === undefined ? "" : entryName(after);
    const isComplete = await this.#deps.vulnerabilityIndex.read(start, (entries) => {
      signal.throwIfAborted();
      for (const entry of entries) {
        if (!wanted.getOrInsertComputed(repositoryOfEntry(entry.name), isWanted)) continue;
        coverage?.add(entry);
        if (hasRoom() && passes(entry.filter)) candidates.push(imageOfEntry(entry.name));
      }
      return coverage !== undefined || hasRoom();
    });
    return { candidates, ...(coverage === undefined ? {} : { coverage: coverage.toJson() }), isIndexing: !isComplete };
  }

  async #describe(
    images: ScanReader,
    image: ManifestName,
    query: FindingQuery,
  ): Promise<AffectedImageJson | undefined> {
    const { metadata, policy, clock } = this.#deps;
    if ((await metadata.reader.manifestLink(image.repo, image.digest)) === undefined) return undefined;
    const result = (await bestResult(metadata.reader, image))?.result;
    if (result === undefined) return undefined;
    const findings = listedFindings(result).filter((finding) => matches(query, finding));
    if (findings.length === 0) return undefined;

    const shown = findings.slice(0, SHOWN_FINDINGS_MAX);
    return {
      ...(await imageNames(metadata.reader, images, image.digest)),
      findings: markIgnored(shown, securityRulesFor(policy.current(), image.repo), dayOf(clock.wallMs())),
      moreFindings: findings.length - shown.length,
      scannedAt: new Date(result.atMs).toISOString(),
    };
  }
}
