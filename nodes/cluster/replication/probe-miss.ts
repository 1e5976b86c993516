import { singleFlight } from "../../../shared/collections/single-flight.ts";
import { decodeChange } from "../../../shared/crdt/change.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { MISS_PROBE_TIMEOUT_MS, UNAVAILABLE_RETRY_AFTER_SECONDS } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { refusalReason } from "../../storage/replication/refusal-reason.ts";
import type { PeerCall } from "../membership/ask-members.ts";
import { askPeer } from "../membership/ask-members.ts";
import { nearPeers } from "../membership/near-peers.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import type { SilentMember } from "../membership/unanswered.ts";
import { tryCommitReceived } from "./commit-received.ts";

export type ProbeMissDeps = Pick<Ports, "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly directory: Pick<PeerDirectory, "reachable">;
};

type Result = "found" | "unknown" | "unreachable";
/** `unanswered` lists the peers that were asked in vain, if none had it. */
type Probe = { readonly isFound: boolean; readonly unanswered: readonly SilentMember[] };

/**
 * Asks the nearest peers for a missing tag or manifest before a client gets a 404, in one round trip: a client that
 * pushed in one region and pulls in another may be faster than replication. Callers that miss the same thing share one
 * query, so that clients that poll for a missing name cannot flood the peers. No caller reuses a miss from a query that
 * began before it, because clients check a tag right before they push it.
 */
export class ProbeMiss {
  readonly #deps: ProbeMissDeps;
  readonly #inFlight = new Map<string, Promise<Probe>>();

  constructor(deps: ProbeMissDeps) {
    this.#deps = deps;
  }

  /** Fetches and stores a peer's tag or manifest, if any. @throws {RegistryError} `UNAVAILABLE` if writes fail. */
  async manifest(repo: RepositoryName, reference: Reference): Promise<Probe> {
    const name = reference.kind === "tag" ? reference.tag : reference.digest;
    const key = `${reference.kind} ${repo} ${name}`;
    const earlier = await this.#inFlight.get(key);
    if (earlier?.isFound === true) return earlier;
    return await singleFlight(this.#inFlight, key, () => this.#queryPeers(repo, reference));
  }

  async #queryPeers(repo: RepositoryName, reference: Reference): Promise<Probe> {
    const { directory, metadata, telemetry } = this.#deps;
    const peers = nearPeers(directory.reachable(), metadata.self.region);
    const { result, unanswered } = await this.#firstAnswer(peers, repo, reference);
    telemetry.count("meridian_miss_probes_total", { kind: "manifest", result });
    return { isFound: result === "found", unanswered };
  }

  /** Returns as soon as one peer has found it, without waiting for the others. */
  async #firstAnswer(
    peers: readonly ReachablePeer[],
    repo: RepositoryName,
    reference: Reference,
  ): Promise<Pick<Probe, "unanswered"> & { readonly result: Result }> {
    const decided = new AbortController();
    const options = { timeoutMs: MISS_PROBE_TIMEOUT_MS, signal: decided.signal };
    const found = Promise.withResolvers<true>();
    const refusals: RegistryError[] = [];
    const unanswered: SilentMember[] = [];
    let result: Result = "unreachable";
    const lookUp: PeerCall<readonly Uint8Array[]> = async (link, deadline) =>
      await link.lookup(repo, reference, deadline);
    const askOne = async (peer: ReachablePeer): Promise<void> => {
      const { answer } = await askPeer(this.#deps, peer, options, lookUp);
      if (answer === undefined) return void unanswered.push(peer.nodeInfo);
      try {
        if (await this.#merge(peer, repo, reference, answer)) found.resolve(true);
        else result = "unknown";
      } catch (cause) {
        if (cause instanceof InvariantError) throw cause;
        // Another peer's answer may still succeed.
        if (cause instanceof RegistryError) refusals.push(cause);
      }
    };
    try {
      const isFound = (await Promise.race([found.promise, Promise.all(peers.map(askOne))])) === true;
      if (isFound) return { result: "found", unanswered: [] };
    } finally {
      decided.abort(new Error("another peer has answered"));
    }
    if (refusals[0] !== undefined) throw refusals[0];
    return { result, unanswered };
  }

  /** Merges a peer's answer. Returns whether the reference then resolves locally. */
  async #merge(
    member: ReachablePeer,
    repo: RepositoryName,
    reference: Reference,
    changes: readonly Uint8Array[],
  ): Promise<boolean> {
    if (changes.length === 0) return false;
    // Clients may keep asking for what was deleted, and that must not cost an fsync each time.
    const own = await this.#deps.metadata.lookup(repo, reference);
    const isNew = !Buffer.concat(changes).equals(Buffer.concat(own));
    const refusal = isNew ? await tryCommitReceived(this.#deps, member, { kind: "live", changes }) : undefined;
    if (refusal === undefined) return await this.#resolvesLocally(repo, reference);
    // The image exists even though this node cannot store the answer, so this must not become a 404.
    if (refusalReason(refusal) === undefined && isLive(changes)) throw cannotStoreError(member, refusal);
    return false;
  }

  /** An answer with only an old delete, or without the manifest's bytes, must not cancel the other queries. */
  async #resolvesLocally(repo: RepositoryName, reference: Reference): Promise<boolean> {
    const { reader } = this.#deps.metadata;
    const resolved =
      reference.kind === "tag" ? reader.tag(repo, reference.tag) : reader.manifest(repo, reference.digest);
    return (await resolved) !== undefined;
  }
}

/** Whether neither the manifest (the first change) nor the tag is deleted. Children of an index are ignored. */
function isLive(changes: readonly Uint8Array[]): boolean {
  return changes
    .map((bytes) => decodeChange(bytes))
    .every(({ key, register }, at) => (at > 0 && key.kind !== "tag") || winnerOf(register)?.value.kind !== "removed");
}

function cannotStoreError({ nodeInfo: { node, region } }: ReachablePeer, refusal: Error): RegistryError {
  const retryAfterSeconds = UNAVAILABLE_RETRY_AFTER_SECONDS;
  const options = { message: refusal.message, retryAfterSeconds, cause: refusal };
  return new RegistryError("UNAVAILABLE", { holders: [{ node, region, reachable: true }] }, options);
}
