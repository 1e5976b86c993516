/**
 * Holds the *cluster keys*: the signing keys, and the keys that encrypt secrets. The metadata has only their IDs, so
 * neither the op log nor a backup has anything that signs or decrypts. A node keeps the keys that its documents name. It
 * fetches a missing one from the other members, and erases one when it sees its document replaced or removed.
 *
 * A key file that no document names at the start is kept, because the store may be the wrong one: empty after a missed
 * mount, or older than the files. So a crash just before an erasure leaves that file until the node leaves.
 *
 * Each version of a secret has a key of its own. With one key for all, an eviction would have to encrypt every secret
 * again, which would race with `secret set` in a partition. And old versions, which stay in op logs and backups, would
 * stay readable.
 *
 * A node hands over only keys that its own documents name. So it has seen the exclusions of that document, and refuses
 * the machines that must not learn the key: see `shared/auth/key-exclusions.ts`.
 */

import { CLUSTER_KEY_BYTES, CLUSTER_KEYS_PER_CALL_MAX, clusterKeyIdOf } from "../../../shared/auth/cluster-key.ts";
import { backoffMs } from "../../../shared/backoff.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { messageOf, RegistryError, retryableError } from "../../../shared/oci/errors.ts";
import type { ClusterKeysAnswer, PeerLink } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { type AskMembersDeps, askMembers, askPeer } from "../membership/ask-members.ts";
import type { Membership } from "../membership/membership.ts";
import { formerMembers } from "../membership/other-members.ts";
import type { Peer, PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";

const CALL_TIMEOUT_MS = 2_000;
/** A member that has passed on a document may still be fetching its key, so the first retries are quick. */
const FETCH_RETRY = { firstMs: 25, maxMs: 10_000 };
const CONFIRM_POLL = { firstMs: 5, maxMs: 100 };

/** A view of documents that may name a key. */
type KeyedView = Pick<DocumentView<{ readonly clusterKey?: string }>, "all" | "onChange">;

type Deps = AskMembersDeps &
  Pick<Ports, "random" | "keyFiles"> & {
    readonly directory: Pick<PeerDirectory, "onChanged">;
    readonly membership: Pick<Membership, "hasLeft" | "isEvicted" | "onChanged">;
    readonly metadata: Pick<Metadata, "fenceReason">;
    readonly workers: Workers;
    /** A rescue node reads no key, so that nothing that it signs is valid in the cluster. */
    readonly isRescue: boolean;
  };

export class KeyRing {
  readonly #deps: Deps;
  readonly #views: readonly KeyedView[];
  readonly #keys = new Map<string, Uint8Array>();
  /** By the ID of each key file, whether it is known to be intact and durable. */
  readonly #files = new Map<string, boolean>();
  /** Keys that no document has named since the start: new ones before their commit, and those of the files. */
  readonly #unnamed = new Set<string>();
  readonly #listeners = new Listeners();
  readonly #fileChanges = new Mutex();
  readonly #mayFetch = new Notifier();
  readonly #mayWrite = new Notifier();
  #named: ReadonlySet<string> = new Set();
  #failedFetches = 0;

  private constructor(deps: Deps, views: readonly KeyedView[], files: ReadonlyMap<string, Uint8Array>) {
    this.#deps = deps;
    this.#views = views;
    for (const [id, key] of files) {
      const isIntact = clusterKeyIdOf(key) === id;
      this.#files.set(id, isIntact);
      if (!isIntact) continue;
      this.#keys.set(id, key);
      this.#unnamed.add(id);
    }
    this.#update();

    let { hasLeft } = deps.membership;
    deps.membership.onChanged(() => {
      if (hasLeft !== deps.membership.hasLeft) this.#update();
      ({ hasLeft } = deps.membership);
    });
    for (const view of views) view.onChange(() => this.#update());
    deps.directory.onChanged(() => this.#fetchSoon());
    this.#addWorkers();
  }

  static async open(deps: Deps, views: readonly KeyedView[]): Promise<KeyRing> {
    return new KeyRing(deps, views, deps.isRescue ? new Map() : await deps.keyFiles.readAll());
  }

  get(id: string): Uint8Array | undefined {
    return this.#keys.get(id);
  }

  /** Calls `listener` when this node has got or dropped a key. */
  readonly onChange = this.#listeners.add;

  /** Makes a key in memory. The caller writes a document that names it, and calls `discard` when that has ended. */
  create(): { readonly id: string; readonly key: Uint8Array } {
    const key = this.#deps.random.bytes(CLUSTER_KEY_BYTES);
    const id = clusterKeyIdOf(key);
    this.#unnamed.add(id);
    this.#keys.set(id, key);
    return { id, key };
  }

  /** Drops a key of `create`, unless a document names it. After a failed sync that is unknown, so it stays. */
  discard(id: string): void {
    if (this.#deps.metadata.fenceReason() === undefined && this.#unnamed.delete(id)) this.#update();
  }

  /** Makes the files hold the keys in memory, and no others. @throws {RegistryError} `UNAVAILABLE` if the disk fails. */
  async flush(): Promise<void> {
    const { keyFiles } = this.#deps;
    try {
      await this.#fileChanges.run(async () => {
        // Erasing comes first, because it works on a full disk.
        for (const id of this.#files.keys().filter((one) => !this.#keys.has(one))) {
          this.#files.set(id, false);
          await keyFiles.erase(id);
          this.#files.delete(id);
        }
        for (const [id, key] of this.#keys.entries().filter(([one]) => this.#files.get(one) !== true)) {
          this.#files.set(id, false);
          await keyFiles.write(id, key);
          this.#files.set(id, true);
        }
      });
    } catch (cause) {
      throw retryableError(`this node cannot change its key files: ${messageOf(cause)}`);
    }
  }

  /** Resolves when a node that has left has no key file any more. @throws {RegistryError} `UNSUPPORTED` (409) */
  async eraseAfterLeave(): Promise<void> {
    this.#update();
    await this.flush().catch((cause: unknown) => {
      const message = `this node has left, but its disk still has the keys of the secrets: ${messageOf(cause)}`;
      const hint = "evict it too, and change the secrets that meridian status then names";
      throw new RegistryError("UNSUPPORTED", { hint }, { status: 409, message, cause });
    });
  }

  /** Answers `PeerCalls.clusterKeys`. @throws {RegistryError} `DENIED` for a former member. */
  answer(caller: NodeId, ids: readonly string[]): ClusterKeysAnswer {
    const { membership } = this.#deps;
    if (membership.isEvicted(caller) || formerMembers(membership).has(caller)) {
      throw new RegistryError("DENIED", undefined, { message: `${caller} is no member, and gets no key` });
    }
    const named = ids.filter((id) => this.#named.has(id));
    return {
      keys: named.map((id) => this.#keys.get(id)).filter((key) => key !== undefined),
      lacking: named.filter((id) => this.#files.get(id) !== true),
    };
  }

  /** Whether each key here is durable at one of `peers`, or replaced there. They must have this node's ops. */
  async isHandedOver(peers: readonly ReachablePeer[], signal: AbortSignal): Promise<boolean> {
    let left = [...this.#keys.keys()];
    for (const peer of peers) {
      const ids = left;
      if (ids.length === 0) break;
      const options = { timeoutMs: CALL_TIMEOUT_MS, signal };
      const { answer } = await askPeer(this.#deps, peer, options, async (...call) => await askFor(ids, ...call));
      left = [...(answer?.lacking ?? ids)];
    }
    return left.length === 0;
  }

  /** Waits briefly until a peer that has the documents of these keys has stored the keys. Returns whether it has. */
  async awaitStored(peer: Peer | undefined, ids: readonly string[], signal?: AbortSignal): Promise<boolean> {
    const { failure } = await askPeer(this.#deps, peer, { timeoutMs: CALL_TIMEOUT_MS, signal }, async (link, end) => {
      for (let polls = 1; (await askFor(ids, link, end)).lacking.length > 0; polls += 1) {
        await this.#deps.timers.sleep(backoffMs(CONFIRM_POLL, polls), end);
      }
    });
    return failure === undefined;
  }

  /** Drops the keys that a document has named, and none names now. A node that has left drops all. */
  #update(): void {
    const { hasLeft } = this.#deps.membership;
    const versions = hasLeft ? [] : this.#views.flatMap((view) => view.all()).flatMap((one) => one.versions);
    this.#named = new Set(versions.flatMap(({ value }) => value?.clusterKey ?? []));
    for (const id of this.#unnamed) if (hasLeft || this.#named.has(id)) this.#unnamed.delete(id);
    for (const id of this.#keys.keys()) if (!this.#named.has(id) && !this.#unnamed.has(id)) this.#keys.delete(id);
    this.#fetchSoon();
    this.#mayWrite.notify();
    this.#listeners.notify();
  }

  #missing(): readonly string[] {
    return [...this.#named.difference(this.#keys)];
  }

  #fetchSoon(): void {
    this.#failedFetches = 0;
    if (this.#missing().length > 0) this.#mayFetch.notify();
  }

  /** There are two, so that a disk that hangs keeps no new signing key from this node. */
  #addWorkers(): void {
    const { workers, timers } = this.#deps;
    workers.add({
      name: "key-fetch",
      work: async (signal) => await this.#fetch(signal).then(() => "idle"),
      waitForWork: async (signal) =>
        await (this.#missing().length === 0
          ? this.#mayFetch.next(signal)
          : this.#mayFetch.nextWithin(timers, backoffMs(FETCH_RETRY, Math.max(1, this.#failedFetches)), signal)),
      backlog: () => this.#missing().length,
    });
    workers.add({
      name: "key-files",
      work: async () => await this.flush().then(() => "idle"),
      waitForWork: async (signal) => await this.#mayWrite.next(signal),
    });
  }

  /** Ends as soon as this node has what it asked for, so that a member that hangs does not delay the next key. */
  async #fetch(signal: AbortSignal): Promise<void> {
    const missing = this.#missing();
    if (missing.length === 0) return;
    this.#failedFetches += 1;
    const done = new AbortController();
    const options = { timeoutMs: CALL_TIMEOUT_MS, signal: AbortSignal.any([signal, done.signal]) };
    await askMembers(this.#deps, options, async (link, deadline) => {
      this.#accept((await askFor(missing, link, deadline)).keys);
      if (missing.every((id) => this.#keys.has(id) || !this.#named.has(id))) done.abort();
    });
  }

  #accept(keys: readonly Uint8Array[]): void {
    const before = this.#keys.size;
    for (const key of keys) {
      const id = clusterKeyIdOf(key);
      if (this.#named.has(id)) this.#keys.getOrInsert(id, key);
    }
    if (this.#keys.size === before) return;
    this.#mayWrite.notify();
    this.#listeners.notify();
  }
}

async function askFor(ids: readonly string[], link: PeerLink, signal: AbortSignal): Promise<ClusterKeysAnswer> {
  const answers: ClusterKeysAnswer[] = [];
  for (let at = 0; at < ids.length; at += CLUSTER_KEYS_PER_CALL_MAX) {
    answers.push(await link.clusterKeys(ids.slice(at, at + CLUSTER_KEYS_PER_CALL_MAX), signal));
  }
  return { keys: answers.flatMap(({ keys }) => keys), lacking: answers.flatMap(({ lacking }) => lacking) };
}
