import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { type CausalToken, encodeCausalToken } from "../../../shared/crdt/causal-token.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import type { Version } from "../../../shared/crdt/register.ts";
import { MANIFEST_MEMORY_BYTES_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Reference, RepositoryName, TagName } from "../../../shared/oci/reference.ts";
import { expectPolicyKnown, type PolicyView } from "../../../shared/policy/policy.ts";
import {
  expectFollowed,
  type UpstreamRepository,
  upstreamName,
  upstreamOf,
} from "../../../shared/policy/sections/upstreams.ts";
import type { DemandRecords } from "../../cluster/demand/demand-records.ts";
import type { PullRecorder } from "../../cluster/pulls/pull-recorder.ts";
import type { ProbeMiss } from "../../cluster/replication/probe-miss.ts";
import type { UpstreamAccess } from "../../cluster/upstreams/upstream-access.ts";
import type { Clock } from "../../ports/clock.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { QueryCache } from "../../storage/reader/query-cache.ts";
import type { RowSource } from "../../storage/rows/view.ts";
import { type ManifestDetail, manifestUnavailable } from "../consistency/manifest-unavailable.ts";
import type { FetchAhead } from "../fetch-ahead/fetch-ahead.ts";
import { expectNotBanned } from "../security/gate/check-bans.ts";
import type { Gate } from "../security/gate/gate.ts";
import type { Puller, PullGate } from "../security/gate/pull-gate.ts";
import type { Violation } from "../security/gate/violation.ts";
import type { UpstreamCache } from "../upstreams/upstream-cache.ts";

/**
 * A follower's download counts as a pull only this soon after the push. That protects a new release from retention
 * until its first pulls at an edge are reported. Later downloads do not count, or each new edge would keep every image
 * for another `keepPulledFor`.
 */
const NEW_IMAGE_MS = 60_000;

export type PulledManifest = {
  readonly digest: Digest;
  /** The exact `Content-Type` to serve, without parameters. */
  readonly mediaType: string;
  readonly bytes: Uint8Array;
  /** The write of the requested tag, or else of the manifest. */
  readonly version: Version;
  /** Causal token for the visible write of the requested tag. */
  readonly token: CausalToken | undefined;
  /** The requested tag, and whether it has a later write whose manifest has not arrived. */
  readonly tag: (TagName & { readonly isBehind: boolean; readonly version: Version }) | undefined;
  /** Why the tag could not be revalidated with the upstream. */
  readonly warning?: string;
  /** Why a security rule with `enforce: false` would block the manifest. */
  readonly gateWarning?: string;
};

export type PullManifestDeps = {
  readonly reader: MetadataReader;
  readonly clock: Pick<Clock, "wallMs">;
  readonly rows: RowSource;
  readonly pulls: Pick<PullRecorder, "record">;
  readonly fetchAhead: Pick<FetchAhead, "afterManifest">;
  readonly demand: Pick<DemandRecords, "noteManifest">;
  readonly probeMiss: Pick<ProbeMiss, "manifest">;
  readonly gate: Pick<PullGate, "isKnownToPass" | "expectManifest">;
  readonly warnings: Pick<Gate, "check" | "cachedWarning" | "warn">;
  readonly policy: Pick<PolicyView, "current">;
  readonly upstreamCache: {
    readonly manifests: Pick<UpstreamCache["manifests"], "ensure" | "freshnessOf" | "noteRead">;
    readonly blocks: Pick<UpstreamCache["blocks"], "recheck" | "isDue" | "revalidate">;
    readonly evidence: Pick<UpstreamCache["evidence"], "gather">;
  };
  readonly upstreamAccess: Pick<UpstreamAccess, "noteManifest">;
};

type PullOptions = Puller & {
  /** A management read, not counted as a pull. Any other HEAD counts: runtimes send it for a cached image. */
  readonly isInspecting?: boolean;
  /** False for a read that `meridian traffic` does not count, such as a probe's. It is no demand for `auto` either. */
  readonly isTraffic?: boolean;
  /** Whether the policy refuses the image's layers to this client. It is asked after the gate has decided. */
  readonly isRefused?: () => boolean;
  /** `never` skips the upstream. `now` revalidates a tag regardless of its age, if the caller may push. */
  readonly askUpstream?: "never" | "now" | undefined;
};

/**
 * Reads a manifest. On a local miss, queries nearby peers once, in case it was just pushed there, and then the
 * repository's upstream, if any.
 */
export class PullManifest {
  readonly #deps: PullManifestDeps;

  readonly #cache: QueryCache<PulledManifest>;
  /** Upstream manifests whose signatures and scans were awaited. Others may pass the gate only for lack of a scan. */
  readonly #evidenceAwaited = new WeakSet<PulledManifest>();

  constructor(deps: PullManifestDeps) {
    this.#deps = deps;
    const options = { bytesMax: MANIFEST_MEMORY_BYTES_MAX, bytesOf: ({ bytes }: PulledManifest) => bytes.length };
    this.#cache = new QueryCache(deps.rows, options);
  }

  /** Answers synchronously from memory, if possible. Returns the same object until the manifest's state changes. */
  getCached(repo: RepositoryName, reference: Reference, puller: PullOptions = {}): PulledManifest | undefined {
    const pulled = this.#cache.peek(cacheKey(repo, reference));
    if (pulled === undefined || !this.#deps.gate.isKnownToPass("manifest", repo, pulled.digest)) return undefined;
    const known = this.#deps.warnings.cachedWarning(repo, pulled.digest);
    if (known === undefined) return undefined;
    const from = this.#upstreamFor(repo, puller);
    if (from !== undefined) {
      if (puller.askUpstream === "now" || !this.#evidenceAwaited.has(pulled) || !this.#isFresh(from, pulled)) {
        return undefined;
      }
      this.#deps.upstreamAccess.noteManifest(from.rule, "hit");
    }
    this.#recordPull(repo, pulled, puller);
    return this.#withWarning(pulled, known.violation);
  }

  /**
   * @throws {RegistryError} `MANIFEST_UNKNOWN`; `UNAVAILABLE` when it is known and its bytes cannot be fetched now; the
   *   gate's refusal.
   */
  async run(repo: RepositoryName, reference: Reference, puller: PullOptions = {}): Promise<PulledManifest> {
    using _ = puller.trace?.enter("source");
    const from = this.#upstreamFor(repo, puller);
    if (from !== undefined) return await this.#pullThrough(from, reference, puller);
    const found = await this.#findOrThrow(repo, reference).catch((cause: unknown) => {
      this.#expectNoBanForCache(repo, reference, puller);
      throw cause;
    });
    await this.#deps.gate.expectManifest(repo, found.digest, puller);
    this.#recordPull(repo, found, puller);
    return await this.#addGateWarning(repo, found);
  }

  /** Resolves a reference to a digest. It returns no content, so it skips the gate, and it contacts no upstream. */
  async resolve(repo: RepositoryName, reference: Reference): Promise<Digest> {
    return (await this.#findOrThrow(repo, reference)).digest;
  }

  /**
   * Like `run`, but for a HEAD. Its client is often about to push, and continues only after a 200 or a 404. So a manifest
   * that is known, but whose bytes are unreachable, is reported as unknown, as blobs are.
   * @throws {RegistryError} `MANIFEST_UNKNOWN`, with the detail `known` in that case; `UNAVAILABLE` when a peer has it and
   *   this node refuses writes, and so would refuse the push too.
   */
  async head(repo: RepositoryName, reference: Reference, puller: PullOptions = {}): Promise<PulledManifest> {
    using _ = puller.trace?.enter("source");
    const from = this.#upstreamFor(repo, puller);
    if (from !== undefined) return await this.#pullThrough(from, reference, { ...puller, isHead: true });
    const found = await this.#find(repo, reference);
    if (found !== undefined) {
      await this.#deps.gate.expectManifest(repo, found.digest, { ...puller, isHead: true });
      this.#recordPull(repo, found, { ...puller, isHead: true });
      return await this.#addGateWarning(repo, found);
    }
    this.#expectNoBanForCache(repo, reference, puller);
    const isKnown = (await this.#pendingWrite(repo, reference)) !== undefined;
    throw new RegistryError("MANIFEST_UNKNOWN", { ...errorDetailOf(reference), ...(isKnown ? { known: true } : {}) });
  }

  /** A cache may still have a banned manifest that is gone here, and would take a 404 for no objection. */
  #expectNoBanForCache(repo: RepositoryName, reference: Reference, { isCaching }: PullOptions): void {
    if (isCaching === true && reference.kind === "digest") {
      expectNotBanned(this.#deps.policy.current(), repo, reference);
    }
  }

  #upstreamFor(repo: RepositoryName, { askUpstream }: PullOptions): UpstreamRepository | undefined {
    return askUpstream === "never" ? undefined : upstreamOf(this.#deps.policy.current().upstreams, repo);
  }

  #isFresh(from: UpstreamRepository, { tag, digest, version }: PulledManifest): boolean {
    const { manifests, blocks } = this.#deps.upstreamCache;
    if (tag === undefined) return !blocks.isDue(from, digest, version);
    return manifests.freshnessOf(from, tag.tag, tag.version)?.result === "hit";
  }

  async #pullThrough(from: UpstreamRepository, reference: Reference, puller: PullOptions): Promise<PulledManifest> {
    const { upstreamCache, upstreamAccess, gate } = this.#deps;
    const { repo, rule } = from;
    const { isHead = false, deadline } = puller;
    expectFollowed(from);
    const { result, warning, arriving, unconfirmedAbsence } = await upstreamCache.manifests.ensure(from, reference, {
      isForced: isRefresh(repo, puller),
      trustsAbsence: true,
      deadline,
      isHead,
    });
    const found = await this.#read(repo, arriving === undefined ? reference : { kind: "digest", digest: arriving });
    if (found === undefined) {
      const why =
        unconfirmedAbsence === undefined
          ? "does not have it"
          : `did not have it when it last answered; ${unconfirmedAbsence}`;
      throw await this.#notFoundError(repo, reference, `the upstream ${upstreamName(rule)} ${why}`);
    }

    if (reference.kind === "digest" && !this.#isFresh(from, found)) {
      await upstreamCache.blocks.revalidate(from, found.digest);
    }
    await upstreamCache.blocks.recheck(from, found.digest);
    const isRecorded = await upstreamCache.manifests.noteRead(from, found.digest, isHead);
    const signatureError = await upstreamCache.evidence.gather(from, found.digest, result === "miss", deadline);
    if (isRecorded) this.#evidenceAwaited.add(found);
    try {
      // During an upstream outage, ignore the caller's gate exemption, or its first layer would fail as "unsigned".
      await gate.expectManifest(
        repo,
        found.digest,
        signatureError?.cause instanceof UpstreamError ? { deadline } : puller,
      );
    } catch (cause) {
      throw cause instanceof RegistryError && cause.code === "DENIED" ? (signatureError ?? cause) : cause;
    }
    upstreamAccess.noteManifest(rule, result);
    // Record a pull of the tag, so that its old image does not expire while the new one downloads.
    if (arriving !== undefined && reference.kind === "tag" && puller.isInspecting !== true) {
      this.#deps.pulls.record(repo, reference.tag, recordKindOf(puller));
    }
    this.#recordPull(repo, found, puller);
    return await this.#addGateWarning(repo, warning === undefined ? found : { ...found, warning });
  }

  async #addGateWarning(repo: RepositoryName, pulled: PulledManifest): Promise<PulledManifest> {
    const { warnings } = this.#deps;
    const known = warnings.cachedWarning(repo, pulled.digest);
    return this.#withWarning(
      pulled,
      known === undefined ? await warnings.check("warning", repo, pulled.digest) : known.violation,
    );
  }

  #withWarning(pulled: PulledManifest, violation: Violation | undefined): PulledManifest {
    const gateWarning = this.#deps.warnings.warn(violation);
    return gateWarning === undefined ? pulled : { ...pulled, gateWarning };
  }

  #recordPull(repo: RepositoryName, pulled: PulledManifest, puller: PullOptions): void {
    const { isInspecting, isFollowing, isHead, isTraffic = true } = puller;
    if (isInspecting === true) return;
    const { digest, tag, version } = pulled;
    if (isFollowing !== true || this.#deps.clock.wallMs() - wallMsOf(version.hlc) < NEW_IMAGE_MS) {
      const kind = recordKindOf(puller);
      this.#deps.pulls.record(repo, digest, kind);
      if (tag !== undefined) this.#deps.pulls.record(repo, tag.tag, kind);
    }
    // Docker and containerd name the tag only in a HEAD. No manifest is demand until one of its layers is read.
    if (isTraffic) this.#deps.demand.noteManifest(repo, digest, tag?.tag);
    if (isHead !== true) this.#deps.fetchAhead.afterManifest(repo, pulled);
  }

  async #findOrThrow(repo: RepositoryName, reference: Reference): Promise<PulledManifest> {
    const found = await this.#find(repo, reference);
    if (found !== undefined) return found;
    const hasUpstream = upstreamOf(this.#deps.policy.current().upstreams, repo) !== undefined;
    throw await this.#notFoundError(
      repo,
      reference,
      hasUpstream ? "it is not cached, and only a pull fetches it" : undefined,
    );
  }

  async #notFoundError(repo: RepositoryName, reference: Reference, why: string | undefined): Promise<RegistryError> {
    const written = await this.#pendingWrite(repo, reference);
    if (written !== undefined) return manifestUnavailable(errorDetailOf(reference), written);
    const options = why === undefined ? {} : { message: `manifest unknown: ${why}` };
    return new RegistryError("MANIFEST_UNKNOWN", errorDetailOf(reference), options);
  }

  async #find(repo: RepositoryName, reference: Reference): Promise<PulledManifest | undefined> {
    const local = await this.#read(repo, reference);
    if (local !== undefined) return local;
    await this.#deps.probeMiss.manifest(repo, reference);
    const found = await this.#read(repo, reference);
    // Fail instead of reporting a miss if the policy is unreadable: it may name an upstream that has the manifest.
    if (found === undefined) expectPolicyKnown(this.#deps.policy.current());
    return found;
  }

  async #read(repo: RepositoryName, reference: Reference): Promise<PulledManifest | undefined> {
    return await this.#cache.get(cacheKey(repo, reference), async (reader) => await readFrom(reader, repo, reference));
  }

  /** Returns the write of a tag or manifest whose metadata has replicated here, but not its bytes. */
  async #pendingWrite(repo: RepositoryName, reference: Reference): Promise<Version | undefined> {
    const { reader } = this.#deps;
    if (reference.kind === "digest") return (await reader.manifestLink(repo, reference.digest))?.version;
    return (await reader.lastWrittenTo(repo, reference.tag))?.version;
  }
}

function recordKindOf({ isRefused }: PullOptions): "pull" | "refused" {
  return isRefused?.() === true ? "refused" : "pull";
}

/** A forced revalidation uses up the upstream's rate limit, so it needs push permission. */
function isRefresh(repo: RepositoryName, { askUpstream, caller }: PullOptions): boolean {
  if (askUpstream !== "now") return false;
  if (caller === undefined || caller.may("push", repo)) return true;
  caller.requireScope("push", repo, "a refresh from the upstream needs push permission");
  return false;
}

async function readFrom(
  reader: MetadataReader,
  repo: RepositoryName,
  reference: Reference,
): Promise<PulledManifest | undefined> {
  if (reference.kind === "digest") {
    const record = await reader.manifest(repo, reference.digest);
    const link = record && (await reader.manifestLink(repo, reference.digest));
    return record && link && { ...record, version: link.version, token: undefined, tag: undefined };
  }
  // Check staleness before reading the tag, so that a concurrent write can only make the result fresher.
  const isBehind = await reader.isBehind(repo, reference.tag);
  const tag = await reader.tag(repo, reference.tag);
  const record = tag === undefined ? undefined : await reader.manifest(repo, tag.digest);
  if (tag === undefined || record === undefined) return undefined;
  return {
    ...record,
    version: tag.version,
    token: encodeCausalToken([tag.version.dot]),
    tag: { repo, tag: reference.tag, isBehind, version: tag.version },
  };
}

/** Returns a unique key: every digest contains a colon, no tag does, and no repository name contains a space. */
function cacheKey(repo: RepositoryName, reference: Reference): string {
  return `${repo} ${reference.kind === "tag" ? reference.tag : reference.digest}`;
}

function errorDetailOf(reference: Reference): ManifestDetail {
  return reference.kind === "tag" ? { tag: reference.tag } : { digest: reference.digest };
}
