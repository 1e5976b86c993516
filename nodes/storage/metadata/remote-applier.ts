/** Applies replicated changes from peers, and tracks those that could not be merged: quarantined and unapplied ops. */

import type { Origin } from "../../../shared/cluster/identity.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import type { Change } from "../../../shared/crdt/change.ts";
import { TRANSACTIONS_PER_COMMIT_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { OperationOutcomes, StorageCall } from "../../protocol/outcomes.ts";
import type { RemoteData } from "../replication/merge-remote.ts";
import { MergeRemote, OwnPastError } from "../replication/merge-remote.ts";
import { EquivocationError, OpLog } from "../replication/op-log.ts";
import type { QuarantinedOrigin } from "../replication/quarantine.ts";
import { quarantineKeyOf, readQuarantined } from "../replication/quarantine.ts";
import { refusalReason } from "../replication/refusal-reason.ts";
import type { Unapplied } from "../replication/unapplied.ts";
import { ApplyError, readUnapplied, UnappliedChanges } from "../replication/unapplied.ts";
import type { Overlay } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import type { CommittedState } from "../writer/committed-state.ts";
import type { GroupCommit } from "../writer/group-commit.ts";
import type { StoredIdentity } from "../writer/stored-identity.ts";

type RemoteApplierDeps = Pick<Ports, "clock" | "telemetry"> & {
  readonly state: CommittedState;
  readonly writer: GroupCommit;
  readonly identity: StoredIdentity;
  readonly opLogOpsMax: number;
  readonly read: (bytes: Uint8Array) => Change;
  readonly outcomes?: Pick<OperationOutcomes, "begin" | "end">;
};

const APPLY: StorageCall = { operation: "apply-changes", method: "applyRemote", isRemote: false };
const NO_CHANGES: RemoteData = { kind: "live", changes: [] };

export class RemoteApplier {
  readonly unapplied: UnappliedChanges;
  readonly #deps: RemoteApplierDeps;
  #quarantined: ReadonlyMap<Origin, QuarantinedOrigin>;
  readonly #quarantineListeners = new Listeners();
  #releases = 0;
  readonly #releasedAt = new Map<Origin, number>();
  /** The last batch of ops that failed, for the self-test to retry. Other frames are not safe to replay later. */
  #failed: RemoteData | undefined;

  constructor(deps: RemoteApplierDeps, quarantined: readonly QuarantinedOrigin[]) {
    this.#deps = deps;
    this.unapplied = new UnappliedChanges(deps.telemetry);
    this.#quarantined = new Map(quarantined.map((one) => [one.origin, one]));
  }

  /**
   * Merges what a peer has sent. Duplicates change nothing, and ops after a gap are skipped, so any order and any
   * number of deliveries is safe. Resolves when everything is durable: only then may it be acknowledged. Ops of a
   * quarantined origin are stored but not merged.
   * @throws {MalformedBytesError} when the peer's data is wrong, {OwnPastError} when it contains ops of this node that
   * are missing here; nothing of it is kept then.
   */
  async applyRemote(incoming: RemoteData): Promise<void> {
    const { outcomes } = this.#deps;
    const attempt = outcomes?.begin(APPLY);
    let isLocalFailure = false;
    try {
      await this.#apply(incoming);
    } catch (cause) {
      isLocalFailure = !isInputError(cause);
      if (isLocalFailure && incoming.kind === "ops") this.#failed = incoming;
      throw cause;
    } finally {
      if (attempt !== undefined) outcomes?.end(attempt, !isLocalFailure);
    }
  }

  /** Health self-test for `applyRemote`. Retries the last failed ops, if any. */
  async testApply(): Promise<void> {
    const incoming = this.#failed;
    await this.#apply(incoming ?? NO_CHANGES).catch((cause: unknown) => {
      if (!isInputError(cause)) throw cause;
    });
    if (this.#failed === incoming) this.#failed = undefined;
  }

  async #apply(incoming: RemoteData): Promise<void> {
    try {
      await this.#runMerge(async (merger) => await merger.merge(incoming));
    } catch (cause) {
      if (!(cause instanceof EquivocationError) || incoming.kind !== "ops") throw cause;
      // The transaction that detected the forked history was rolled back, so quarantining needs a new one.
      await this.#runMerge(async (merger) => await merger.quarantineFork(cause, incoming.batch));
    }
    await this.#reloadQuarantine();
  }

  /** Retries the changes that earlier processes could not apply: this release may understand them. */
  async retryUnapplied(): Promise<void> {
    for (const span of [keys.UNAPPLIED_OPS.all, keys.UNAPPLIED_REGISTERS.all]) {
      let batch: Unapplied[] = [];
      for await (const change of readUnapplied(this.#deps.state.stored.rows(span))) {
        batch.push(change);
        if (batch.length < TRANSACTIONS_PER_COMMIT_MAX) continue;
        await Promise.all(batch.map(async (one) => await this.#retry(one)));
        batch = [];
      }
      await Promise.all(batch.map(async (one) => await this.#retry(one)));
    }
  }

  /** Returns the quarantined origins, as of the last durable batch. */
  quarantined(): readonly QuarantinedOrigin[] {
    return [...this.#quarantined.values()];
  }

  /** Counts releases from quarantine. A catch-up session reads it when it begins, and passes it with its end frame. */
  get releases(): number {
    return this.#releases;
  }

  /** Calls `listener` when the quarantined origins or their reasons change. */
  readonly onQuarantineChanged = this.#quarantineListeners.add;

  /**
   * Merges the quarantined ops of `origin`, and releases it. It continues with its current history; anti-entropy finds
   * and merges the differences. Resolves when everything is durable.
   * @returns whether the origin was quarantined.
   */
  async release(origin: Origin): Promise<boolean> {
    const quarantined = this.#quarantined.get(origin);
    if (quarantined === undefined) return false;
    const releaseBatch = async (merger: MergeRemote): Promise<boolean> => {
      this.#releases += 1;
      this.#releasedAt.set(origin, this.#releases);
      return await merger.release(origin);
    };
    while (await this.#runMerge(releaseBatch));
    await this.#reloadQuarantine();
    return true;
  }

  /** Merges what 0.8.0 has held back for its timestamps. What does not fit on the disk waits for the next start. */
  async releaseClockQuarantines(): Promise<void> {
    for (const { origin } of this.quarantined().filter(({ reason }) => reason === "clock")) {
      await this.release(origin).catch((cause: unknown) => {
        if (!(cause instanceof RegistryError)) throw cause;
      });
    }
  }

  /** Runs `merge` in a transaction. If a change throws, retries change by change, and stores that one as unapplied. */
  async #runMerge<Result>(merge: (merger: MergeRemote) => Promise<Result>, isolatesChanges = false): Promise<Result> {
    let changes: readonly Unapplied[] = [];
    try {
      const result = await this.#deps.writer.run(async (rows) => {
        const merger = this.#mergerFor(rows, isolatesChanges);
        const merged = await merge(merger);
        ({ held: changes } = merger);
        return merged;
      });
      this.unapplied.add(changes);
      return result;
    } catch (cause) {
      if (!(cause instanceof ApplyError) || isolatesChanges) throw cause;
      return await this.#runMerge(merge, true);
    }
  }

  async #retry(change: Unapplied): Promise<void> {
    try {
      if (await this.#deps.writer.run(async (rows) => await this.#mergerFor(rows, false).retry(change))) return;
    } catch (cause) {
      if (!(cause instanceof ApplyError)) throw cause;
    }
    this.unapplied.add([change]);
  }

  async #reloadQuarantine(): Promise<void> {
    if (!this.#deps.state.takeQuarantineChange()) return;
    const summary = (): string => this.quarantined().map(quarantineKeyOf).toSorted().join();
    const before = summary();
    this.#quarantined = new Map((await readQuarantined(this.#deps.state.stored)).map((one) => [one.origin, one]));
    if (summary() === before) return;
    this.#quarantineListeners.notify();
  }

  #mergerFor(rows: Overlay, isolatesChanges: boolean): MergeRemote {
    const { state, identity } = this.#deps;
    return new MergeRemote({
      read: this.#deps.read,
      unapplied: this.unapplied.size,
      isolatesChanges,
      rows,
      log: new OpLog(rows, this.#deps.opLogOpsMax),
      node: identity.self.node,
      self: identity.self.origin,
      ownHead: state.ownHead(identity.self.origin),
      wallMs: this.#deps.clock.wallMs(),
      telemetry: this.#deps.telemetry,
      isReleasedSince: (origin, releases) => (this.#releasedAt.get(origin) ?? 0) > releases,
    });
  }
}

/** Reports whether the error lies in the peer's data or this node's identity, and so is no failure of the applier. */
function isInputError(cause: unknown): boolean {
  return refusalReason(cause) !== undefined || cause instanceof OwnPastError || cause instanceof EquivocationError;
}
