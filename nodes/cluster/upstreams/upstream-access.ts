/** The single entry point for calls to upstreams: checks the policy, backs off after failures, and keeps counters. */

import { backoffMs } from "../../../shared/backoff.ts";
import type { Region } from "../../../shared/cluster/identity.ts";
import { isBlockedAtUpstream, isScanPendingAtUpstream, UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import type { HubUpstream } from "../../../shared/crdt/hub-upstreams.ts";
import type { JsonObject } from "../../../shared/encoding/json.ts";
import { invariant, unreachable } from "../../../shared/invariant.ts";
import { UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import { parseRepositoryName, type Reference, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";
import { bansRegion } from "../../../shared/policy/evaluate.ts";
import { expectPolicyKnown, type Policy } from "../../../shared/policy/policy.ts";
import {
  cachedAs,
  expectFollowed,
  isHub,
  projectOf,
  type UpstreamRepository,
  type UpstreamRule,
  upstreamName,
  upstreamOf,
} from "../../../shared/policy/sections/upstreams.ts";
import type {
  BlocksQuery,
  DeltaPair,
  DeltaRead,
  DeltaStatus,
  TombstoneAnswer,
  TombstoneQuery,
  UpstreamBlockSummary,
  UpstreamDigests,
  UpstreamEvent,
  UpstreamMove,
} from "../../ports/meridian-api.ts";
import type { Ports } from "../../ports/ports.ts";
import type { ProxiedQuery, UpstreamQuery, UpstreamResult } from "../../ports/upstream-questions.ts";
import type { UpstreamRoot, UpstreamSource } from "../../ports/upstream-source.ts";
import type { UpstreamBlobRead, UpstreamManifest, UpstreamRangeRead, Upstreams } from "../../ports/upstreams.ts";
import { loginOf, type SecretValues } from "../secrets/registry-login.ts";
import { PeerRoutes, type PeerRoutesDeps } from "./peer-routes.ts";
import { RateLimitReserve } from "./rate-limit-reserve.ts";
import { UpstreamBackoff, type UpstreamCall } from "./upstream-backoff.ts";
import { type ManifestResult, UpstreamCounters } from "./upstream-counters.ts";

/** The most attempts of a call that is answered with 429. */
const ATTEMPTS_MAX = 3;
const RETRY = { firstMs: 200 };
const RETRY_WAIT_MS_MAX = 5_000;
const ROUND_TRIPS_KEPT = 32;
/** A placeholder repository for catalogue requests, used for backoff, counters and proxying. */
const CATALOG = parseRepositoryName("catalog");

type Deps = Pick<Ports, "upstreams" | "clock" | "telemetry"> &
  PeerRoutesDeps & { readonly isRescue: boolean; readonly secrets: SecretValues };

type RequestedRepository = UpstreamRepository & Pick<UpstreamSource, "isFollowing">;
type LocalQuery = UpstreamQuery & { readonly onProgress?: (() => void) | undefined };
type CallKey = Pick<UpstreamCall, "method" | "item">;

/**
 * The reading methods mirror the `Upstreams` and `MeridianApi` ports. Besides an `UpstreamError`, they throw a `RegistryError` when this
 * node may not make the call. A *query* is a request for a tag, manifest or list, which a peer can proxy.
 */
export class UpstreamAccess {
  readonly counters: UpstreamCounters;
  readonly routes: PeerRoutes;
  readonly #deps: Deps;
  readonly #backoff: UpstreamBackoff;
  readonly #rateLimitReserve: RateLimitReserve;
  #hubRoundTripsMs: readonly number[] = [];

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#backoff = new UpstreamBackoff(deps.clock);
    this.#rateLimitReserve = new RateLimitReserve(deps);
    this.counters = new UpstreamCounters(deps);
    this.routes = new PeerRoutes(deps);
  }

  /** The minimum recent round-trip time to the hub, or 0. Slower samples include TLS and authentication. */
  get hubRoundTripMs(): number {
    return this.#hubRoundTripsMs.length === 0 ? 0 : Math.min(...this.#hubRoundTripsMs);
  }

  /** Returns an instance that obeys a draft policy instead of the current one, and emits no metrics or logs. */
  forDraft(draft: Policy): UpstreamAccess {
    const ignore = (): void => undefined;
    const telemetry = { log: ignore, count: ignore, set: ignore, observe: ignore };
    return new UpstreamAccess({ ...this.#deps, telemetry, policy: { current: () => draft } });
  }

  /** Resets the upstream's backoff. */
  resume({ url }: UpstreamRule): void {
    this.#backoff.resume(url);
    this.#rateLimitReserve.forceRateLimitCheck();
  }

  async resolve(from: RequestedRepository, reference: Reference, signal: AbortSignal): Promise<Digest | undefined> {
    return (await this.#send(from, { method: "resolve", reference, ...followFlag(from) }, signal)).digest;
  }

  async manifest(
    from: RequestedRepository,
    reference: Reference,
    signal: AbortSignal,
  ): Promise<UpstreamManifest | undefined> {
    return (await this.#send(from, { method: "manifest", reference, ...followFlag(from) }, signal)).manifest;
  }

  async blobSize(from: UpstreamRepository, digest: Digest, signal: AbortSignal): Promise<number | undefined> {
    const request = { method: "blobSize", item: digest } as const;
    return await this.#call(from, request, async (port, source) => await port.blobSize(source, digest, signal), signal);
  }

  /** `onProgress` is called only for a direct request, not for one proxied by a peer. */
  async tags(
    from: UpstreamRepository,
    signal: AbortSignal,
    onProgress?: () => void,
  ): Promise<readonly Tag[] | undefined> {
    return (await this.#send(from, { method: "tags", onProgress }, signal)).tags;
  }

  async referrers(from: RequestedRepository, subject: Digest, signal: AbortSignal): Promise<readonly JsonObject[]> {
    return (await this.#send(from, { method: "referrers", subject, ...followFlag(from) }, signal)).referrers ?? [];
  }

  async catalog(rule: UpstreamRule, signal: AbortSignal): Promise<readonly RepositoryName[] | undefined> {
    const from = cachedAs(rule, CATALOG);
    invariant(from !== undefined, "a prefix leaves room for a short name");
    return (await this.#send(from, { method: "catalog" }, signal)).catalog;
  }

  /** Whether the upstream runs Meridian and is directly reachable. Peers do not proxy Meridian API calls. */
  isMeridian(rule: UpstreamRule): boolean {
    return (
      this.#deps.upstreams?.loaded?.isMeridian(rootOf(rule).url) === true &&
      this.routes.proxyPeerFor(rule.url) === undefined
    );
  }

  async digests(from: UpstreamRepository, signal: AbortSignal): Promise<UpstreamDigests | undefined> {
    const request = { method: "digests", item: "" } as const;
    return await this.#call(
      from,
      request,
      async (port, source) => await port.meridianApi.digests(source, signal),
      signal,
    );
  }

  async tombstone(from: UpstreamRepository, query: TombstoneQuery, signal: AbortSignal): Promise<TombstoneAnswer> {
    const request = { method: "tombstone", item: query.name } as const;
    return await this.#call(
      from,
      request,
      async (port, source) => await port.meridianApi.tombstone(source, query, signal),
      signal,
    );
  }

  async history(from: UpstreamRepository, tag: Tag, signal: AbortSignal): Promise<readonly UpstreamMove[]> {
    const request = { method: "history", item: tag } as const;
    return await this.#call(
      from,
      request,
      async (port, source) => await port.meridianApi.history(source, tag, signal),
      signal,
    );
  }

  async upstreamsOf(rule: UpstreamRule, signal: AbortSignal): Promise<readonly HubUpstream[] | undefined> {
    this.counters.noteRequest(rule);
    return await (await this.#deps.upstreams?.load())?.meridianApi.upstreamsOf(this.#rootWithLogin(rule), signal);
  }

  async blocks(rule: UpstreamRule, query: BlocksQuery, signal: AbortSignal): Promise<UpstreamBlockSummary | undefined> {
    return await (await this.#deps.upstreams?.load())?.meridianApi.blocks(rootOf(rule), query, signal);
  }

  async *changes(rule: UpstreamRule, agoMs: number, signal: AbortSignal): AsyncGenerator<UpstreamEvent> {
    this.counters.noteRequest(rule);
    yield* (await this.#deps.upstreams?.load())?.meridianApi.changes(this.#rootWithLogin(rule), agoMs, signal) ?? [];
  }

  /** Sends a request on behalf of a peer in `region`, with this node's own route, policy and credentials. */
  async proxyForPeer(region: Region, query: ProxiedQuery, signal: AbortSignal): Promise<UpstreamResult> {
    const from = this.#expectAllowed(query, query, region);
    if (from.rule.url === query.url) return await this.#sendDirect(from, query, signal);
    const message = `the policy of this node has another upstream for ${from.repo}`;
    throw new RegistryError("DENIED", { repository: from.repo }, { message });
  }

  async *readBlob(from: UpstreamRepository, read: UpstreamBlobRead, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    for (let attempt = 1; ; attempt += 1) {
      const { port, source, call } = await this.#prepareCall(from, { method: "readBlob", item: read.digest });
      let hasProgress = false;
      try {
        for await (const chunk of port.readBlob(source, read, signal)) {
          if (!hasProgress) this.#noteSuccess(from, call);
          hasProgress = true;
          this.counters.noteFetched(from.rule, chunk.length);
          yield chunk;
        }
        return;
      } catch (cause) {
        if (!(cause instanceof UpstreamError)) throw cause;
        this.noteError(from, cause);
        // A download that broke off may be resumed at once.
        if (hasProgress) throw cause;
        await this.#awaitRetry(call, cause, attempt, signal);
      }
    }
  }

  /** Honours the backoff of `readBlob`. Failures are not counted and cause no backoff: the caller has a fallback. */
  async *readRange(from: UpstreamRepository, read: UpstreamRangeRead, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { port, source, call } = await this.#prepareCall(from, { method: "readBlob", item: read.digest });
    for await (const chunk of port.readRange(source, read, signal)) {
      this.counters.noteFetched(from.rule, chunk.length);
      yield chunk;
    }
    this.#noteSuccess(from, call);
  }

  /** Handles failures as `readRange` does, and so does `readDelta`. */
  async deltaStatus(from: UpstreamRepository, pair: DeltaPair, signal: AbortSignal): Promise<DeltaStatus> {
    const { port, source } = await this.#prepareCall(from, { method: "readBlob", item: pair.layer });
    return await port.meridianApi.deltaStatus(source, pair, signal);
  }

  async *readDelta(from: UpstreamRepository, read: DeltaRead, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { port, source } = await this.#prepareCall(from, { method: "readBlob", item: read.layer });
    for await (const chunk of port.meridianApi.readDelta(source, read, signal)) {
      this.counters.noteFetched(from.rule, chunk.length);
      yield chunk;
    }
  }

  noteManifest(rule: UpstreamRule, result: ManifestResult): void {
    this.counters.noteManifest(rule, result);
  }

  noteBlobServed(rule: UpstreamRule, bytes: number): void {
    this.counters.noteServed(rule, bytes);
  }

  /** Counts a failure that only the caller can see, such as wrong bytes. */
  noteError(from: UpstreamRepository, error: UpstreamError): void {
    this.counters.noteError(from, error);
  }

  /** Converts an upstream failure into the error returned to the client. */
  unavailable(rule: UpstreamRule, error: unknown): RegistryError {
    const [name, { url }] = [upstreamName(rule), rule];
    if (isBlockedAtUpstream(error) && !isScanPendingAtUpstream(error)) {
      return new RegistryError("DENIED", { upstream: name, url }, { message: messageOf(error), cause: error });
    }
    const { kind, retryAfterMs } = error instanceof UpstreamError ? error : {};
    return new RegistryError(
      "UNAVAILABLE",
      { upstream: name, url, cause: kind },
      {
        message: `cannot fetch from the upstream ${name} (${url}): ${messageOf(error)}`,
        retryAfterSeconds:
          retryAfterMs === undefined ? UNAVAILABLE_RETRY_AFTER_SECONDS : Math.max(1, Math.ceil(retryAfterMs / 1000)),
        cause: error,
      },
    );
  }

  async #send(requested: UpstreamRepository, localQuery: LocalQuery, signal: AbortSignal): Promise<UpstreamResult> {
    const { onProgress: _notForPeers, ...query } = localQuery;
    const from = this.#expectAllowed(requested, query);
    const answer = await this.routes.ask({ from, query }, this.#sendDirect(from, localQuery, signal), signal);
    if (answer.failure !== undefined) throw answer.failure;
    return answer;
  }

  async #sendDirect(from: UpstreamRepository, query: LocalQuery, signal: AbortSignal): Promise<UpstreamResult> {
    const request = { method: query.method, item: itemOf(query) };
    try {
      const isMetered = query.method === "manifest" && query.isFollowing === true;
      using _ = isMetered ? await this.#admitFollowGet(from, query.reference, signal) : undefined;
      return await this.#call(
        from,
        request,
        async (port, source) => await callPort(port, { ...rootOf(from.rule), ...source }, query, signal),
        signal,
      );
    } catch (cause) {
      if (cause instanceof UpstreamError) return { failure: cause };
      throw cause;
    }
  }

  /** Rejects a follower's GET if the remaining rate limit is reserved for clients. This is not counted as a failure. */
  async #admitFollowGet(from: UpstreamRepository, reference: Reference, signal: AbortSignal): Promise<Disposable> {
    return await this.#rateLimitReserve.admit(sourceOf(from.rule, from.remote), async () => {
      const { failure } = await this.#sendDirect(from, { method: "resolve", reference, isFollowing: true }, signal);
      if (failure !== undefined) throw failure;
    });
  }

  async #call<Answer>(
    from: UpstreamRepository,
    request: CallKey,
    ask: (port: Upstreams, source: UpstreamSource) => Promise<Answer>,
    signal: AbortSignal,
  ): Promise<Answer> {
    for (let attempt = 1; ; attempt += 1) {
      const { port, source, call } = await this.#prepareCall(from, request);
      const noteRateLimit = (): void => this.counters.noteRateLimit(from.rule, port.rateLimit(source.url));
      try {
        const sentAtMs = this.#deps.clock.monotonicMs();
        const answer = await ask(port, source);
        const tookMs = this.#deps.clock.monotonicMs() - sentAtMs;
        if (isHub(from.rule)) this.#hubRoundTripsMs = [...this.#hubRoundTripsMs, tookMs].slice(-ROUND_TRIPS_KEPT);
        this.#noteSuccess(from, call);
        noteRateLimit();
        return answer;
      } catch (cause) {
        if (!(cause instanceof UpstreamError)) throw cause;
        this.noteError(from, cause);
        if (cause.kind === "limited") noteRateLimit();
        await this.#awaitRetry(call, cause, attempt, signal);
      } finally {
        this.counters.noteCredentials(from, port.loginFor(source));
      }
    }
  }

  #noteSuccess({ rule }: UpstreamRepository, call: UpstreamCall): void {
    this.#backoff.succeeded(call);
    this.counters.noteSuccess(rule);
  }

  /** Waits out a brief rate limit. @throws any other `error`, which starts a backoff. */
  async #awaitRetry(call: UpstreamCall, error: UpstreamError, attempt: number, signal: AbortSignal): Promise<void> {
    const waitMs = Math.max(error.retryAfterMs ?? 0, backoffMs(RETRY, attempt));
    if (error.kind === "limited" && attempt < ATTEMPTS_MAX && waitMs <= RETRY_WAIT_MS_MAX) {
      return await this.#deps.timers.sleep(waitMs, signal);
    }
    this.#backoff.failed(call, error);
    throw error;
  }

  async #prepareCall(from: UpstreamRepository, request: CallKey) {
    const { rule, remote } = this.#expectAllowed(from, request);
    const { upstreams } = this.#deps;
    if (upstreams === undefined) throw new UpstreamError("unreachable", "this node has no client for other registries");
    const source = { ...sourceOf(rule, remote), ...loginOf(this.#deps.secrets, rule) };
    const call = { url: rule.url, remote, ...request };
    this.#backoff.expectNotPaused(call);
    this.counters.noteRequest(rule);
    return { port: await upstreams.load(), source, call };
  }

  #rootWithLogin(rule: UpstreamRule): UpstreamRoot {
    return { ...rootOf(rule), ...loginOf(this.#deps.secrets, rule) };
  }

  /** Looks the repository up again, because the caller's rule may be from an earlier policy. */
  #expectAllowed(
    { repo }: Pick<UpstreamRepository, "repo">,
    { method }: Pick<CallKey, "method">,
    region = this.#deps.metadata.self.region,
  ): UpstreamRepository {
    const policy = this.#deps.policy.current();
    const denied = (message: string): RegistryError => new RegistryError("DENIED", { repository: repo }, { message });
    expectPolicyKnown(policy);
    if (this.#deps.isRescue) throw denied("this node was started with --rescue and fetches nothing from upstreams");
    const current = upstreamOf(policy.upstreams, repo);
    if (current === undefined) throw denied(`the policy has no upstream for ${repo} any more`);
    if (method !== "catalog" && !current.rule.allow.matches(current.remote)) {
      expectFollowed(current);
      throw denied(`the policy does not allow ${current.remote} from the upstream ${current.rule.prefix}`);
    }
    if (bansRegion(policy, repo, region)) {
      throw denied(`the replication policy does not allow ${repo} in region ${region}`);
    }
    return current;
  }
}

/** Prefixes `remote`, the upstream repository name, with the project in the rule's URL (Harbor, Artifactory). */
function sourceOf(rule: UpstreamRule, remote: RepositoryName): UpstreamSource {
  const { url, project } = rootOf(rule);
  return { url, remote: project === "" ? remote : parseRepositoryName(`${project}/${remote}`) };
}

function rootOf(rule: UpstreamRule): UpstreamRoot {
  const url = new URL(rule.url);
  return { url: url.origin, project: projectOf(url) };
}

function followFlag({ isFollowing }: RequestedRepository): { readonly isFollowing?: true } {
  return isFollowing === true ? { isFollowing } : {};
}

function itemOf(query: UpstreamQuery): string {
  if (query.method === "tags" || query.method === "catalog") return "";
  if (query.method === "referrers") return query.subject;
  return query.reference.kind === "tag" ? query.reference.tag : query.reference.digest;
}

async function callPort(
  port: Upstreams,
  source: UpstreamSource & UpstreamRoot,
  query: LocalQuery,
  signal: AbortSignal,
): Promise<UpstreamResult> {
  switch (query.method) {
    case "resolve":
      return {
        digest: await port.resolve({ ...source, isFollowing: query.isFollowing }, query.reference, signal),
      };
    case "manifest":
      return {
        manifest: await port.manifest({ ...source, isFollowing: query.isFollowing }, query.reference, signal),
      };
    case "tags":
      return { tags: await port.tags(source, signal, query.onProgress) };
    case "referrers":
      return {
        referrers: await port.referrers({ ...source, isFollowing: query.isFollowing }, query.subject, signal),
      };
    case "catalog":
      return { catalog: await port.catalog(source, signal) };
    default:
      return unreachable(query);
  }
}
