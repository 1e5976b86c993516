/**
 * Keeps a former member from returning while another node deletes objects below its prefix.
 *
 * The deleting node writes a replicated document, and passes collection's barrier. Every member then has the document,
 * refuses to admit the name, and has confirmed that it is no member. A node can also return unasked, as by its own
 * `admit`. It then gets the document too, accepts no writes while that is held, and compares its rows with its objects.
 *
 * The lock is a lease, so that a crash blocks nobody for long. Others count it from when they first see it, and the
 * holder stops deleting much earlier. No wall clock is involved.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import type { ClusterDocument } from "../../../shared/crdt/document.ts";
import { PREFIX_LOCKS } from "../../../shared/crdt/prefix-locks.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { PrefixObject } from "../../ports/shared-bucket.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Membership } from "../membership/membership.ts";
import { expectSeedsAnswered, type MemberSources } from "../membership/unanswered-seeds.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";
import type { BucketNeighbour, BucketNeighbours } from "./bucket-neighbours.ts";
import type { PrefixOwner } from "./prefix-owner.ts";

/** How long after locking a delete may begin. The rest of the lease is for requests that are slow to arrive. */
export const DELETE_WINDOW_MS = 60_000;
export const LEASE_MS = 3 * DELETE_WINDOW_MS;
const DELETE_CONCURRENCY = 32;
const POLL_MS = 1_000;

type Lock = { readonly node: string; readonly isHeld: boolean };

type PrefixLocksDeps = Pick<Ports, "clock" | "timers"> &
  MemberSources & {
    readonly metadata: Metadata;
    readonly blobs: Pick<Blobs, "auditRemote">;
    readonly membership: Pick<Membership, "expectAdmissible">;
    readonly bucketNeighbours: Pick<BucketNeighbours, "bucket" | "all">;
    readonly prefixOwner: Pick<PrefixOwner, "expectOwnCluster">;
    readonly workers: Workers;
  };

export class PrefixLocks {
  readonly #deps: PrefixLocksDeps;
  readonly #locks: DocumentView<Lock>;
  readonly #seenAtMs = new WeakMap<ClusterDocument<Lock>, number>();

  private constructor(deps: PrefixLocksDeps, locks: DocumentView<Lock>) {
    this.#deps = deps;
    this.#locks = locks;
    const changed = new Notifier();
    const onChange = (): void => {
      for (const lock of locks.all()) this.#seenAtMs.getOrInsert(lock, deps.clock.monotonicMs());
      this.#holdWritesWhileLocked();
      changed.notify();
    };
    locks.onChange(onChange);
    onChange();
    deps.membership.expectAdmissible = (node) => {
      if (!this.#isLocked(node)) return;
      const hint = `try again when meridian gc reclaim or purge has ended, or ${LEASE_MS / 60_000} minutes after it failed`;
      const message = `${node} cannot return while its objects are being deleted from the bucket`;
      throw new RegistryError("DENIED", { node, hint }, { status: 409, message });
    };
    if (deps.bucketNeighbours.bucket === undefined) return;
    deps.workers.add({
      name: "prefix-locks",
      work: async (signal) => await this.#recover(signal),
      waitForWork: async (signal) =>
        await (this.#locksOn(deps.metadata.self.node).length > 0
          ? changed.nextWithin(deps.timers, POLL_MS, signal)
          : changed.next(signal)),
    });
  }

  static async open(deps: PrefixLocksDeps): Promise<PrefixLocks> {
    return new PrefixLocks(deps, await DocumentView.open(deps.metadata, PREFIX_LOCKS));
  }

  /**
   * Locks the prefix, and deletes the objects that `choose` returns. `choose` must pass collection's barrier, and the
   * caller must hold the mutex of passes. Throws if an object may be left.
   */
  async deleteLocked(
    { node, prefix }: BucketNeighbour,
    choose: () => Promise<readonly PrefixObject[]>,
    onDeleted: (object: PrefixObject) => void,
  ): Promise<void> {
    const { metadata, clock, bucketNeighbours } = this.#deps;
    const write = async (isHeld: boolean): Promise<void> => {
      await metadata.transact(metadata.self.node, async (transaction) => {
        await transaction.putDocument(PREFIX_LOCKS, `${node} ${metadata.self.node}`, { node, isHeld });
      });
    };
    expectSeedsAnswered(this.#deps, `delete the objects of ${node}`);
    this.expectUnused({ node, prefix });
    await this.#deps.prefixOwner.expectOwnCluster(prefix);

    const deadlineMs = clock.monotonicMs() + DELETE_WINDOW_MS;
    await write(true);
    let unanswered = 0;
    try {
      await forEachConcurrently(await choose(), DELETE_CONCURRENCY, async (object) => {
        this.expectUnused({ node, prefix });
        if (clock.monotonicMs() > deadlineMs) throw new Error(`the lock on the objects of ${node} has expired`);
        unanswered += 1;
        await bucketNeighbours.bucket?.remove(prefix, object.path);
        unanswered -= 1;
        onDeleted(object);
      });
    } finally {
      // A delete that has failed may still take effect, so the lease then has to run out.
      if (unanswered === 0) await write(false);
    }
  }

  /** Throws unless the prefix is that of a former member of this cluster, and of no present one. */
  expectUnused({ node, prefix }: Pick<BucketNeighbour, "node" | "prefix">): void {
    const { metadata, bucketNeighbours } = this.#deps;
    const { cluster, node: self } = metadata.self;
    if (!`/${prefix}`.endsWith(`/${cluster}/${node}/`)) throw new Error(`${prefix} is not the prefix of ${node}`);
    const members = bucketNeighbours.all().filter(({ isMember }) => isMember);
    const user = [...members, { node: self, prefix: bucketNeighbours.bucket?.prefix ?? prefix }].find(
      (member) => member.node === node || member.prefix.startsWith(prefix),
    );
    if (user !== undefined) throw new Error(`the member ${user.node} uses the prefix ${prefix}`);
  }

  #locksOn(node: NodeId): readonly ClusterDocument<Lock>[] {
    return this.#locks.all().filter(({ versions }) => versions.some(({ value }) => value?.node === node));
  }

  #isLocked(node: NodeId): boolean {
    const nowMs = this.#deps.clock.monotonicMs();
    return this.#locksOn(node).some(
      (lock) =>
        lock.versions.some(({ value }) => value?.isHeld === true) &&
        nowMs < this.#seenAtMs.getOrInsert(lock, nowMs) + LEASE_MS,
    );
  }

  #holdWritesWhileLocked(): void {
    const { metadata, bucketNeighbours } = this.#deps;
    if (bucketNeighbours.bucket !== undefined && this.#isLocked(metadata.self.node)) {
      metadata.writeGate.hold("reclaim", "another node may still be deleting its objects from the bucket");
    } else metadata.writeGate.lift("reclaim");
  }

  /** After this node has returned, stops its rows from counting the deleted objects as copies. */
  async #recover(signal: AbortSignal): Promise<"idle"> {
    const { metadata, blobs } = this.#deps;
    const locks = this.#locksOn(metadata.self.node);
    this.#holdWritesWhileLocked();
    if (locks.length === 0 || !metadata.writeGate.isOpen || metadata.fenceReason() !== undefined) return "idle";
    await blobs.auditRemote(signal);
    await metadata.transact(metadata.self.node, async (transaction) => {
      for (const lock of locks) {
        if (this.#locks.get(lock.name) === lock) await transaction.deleteDocument(PREFIX_LOCKS, lock.name);
      }
    });
    return "idle";
  }
}
