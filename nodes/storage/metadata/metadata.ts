/**
 * The only way to change metadata. Every change goes through one writer and becomes one atomic, synced batch with the log
 * entry, the merged rows, their indexes and the version vector. A local push gets its dot and timestamp here and a remote
 * op arrives with them; both then take the same path. This file assembles the parts, which document their own methods.
 */

import type { NodeIdentity } from "../../../shared/cluster/identity.ts";
import type { CausalToken } from "../../../shared/crdt/causal-token.ts";
import { encodeCausalToken } from "../../../shared/crdt/causal-token.ts";
import type { Change } from "../../../shared/crdt/change.ts";
import { decodeChange } from "../../../shared/crdt/change.ts";
import { type Hlc, hlcAt } from "../../../shared/crdt/hlc.ts";
import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { EMPTY_REGISTER, winnerOf } from "../../../shared/crdt/register.ts";
import { CLOCK_AHEAD_MS_MAX, OP_LOG_OPS_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Ports } from "../../ports/ports.ts";
import type { OperationOutcomes } from "../../protocol/outcomes.ts";
import type { Rate } from "../../protocol/token-bucket.ts";
import { Lists } from "../reader/lists.ts";
import { MetadataReader } from "../reader/metadata-reader.ts";
import { MergeChange, rowsReadFor, withRowKey } from "../registers/merge-change.ts";
import { OpLog } from "../replication/op-log.ts";
import { readQuarantined } from "../replication/quarantine.ts";
import type { UnappliedChanges } from "../replication/unapplied.ts";
import { type Store, StoredView } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { encodeHlc } from "../schema/rows.ts";
import { CommittedState, readHlc } from "../writer/committed-state.ts";
import { GroupCommit } from "../writer/group-commit.ts";
import type { NodeName } from "../writer/stored-identity.ts";
import { recordStart, StoredIdentity } from "../writer/stored-identity.ts";
import { Transaction } from "../writer/transaction.ts";
import { WriteDeferredError, WriteGate } from "../writer/write-gate.ts";
import { WriteRate } from "../writer/write-rate.ts";
import { RemoteApplier } from "./remote-applier.ts";
import { ReplicationSource } from "./replication-source.ts";

export type MetadataDeps = Pick<Ports, "kv" | "clock" | "random" | "telemetry"> & {
  /** How many of the latest ops of each origin are kept; `OP_LOG_OPS_MAX` unless a simulation picks another. */
  readonly opLogOpsMax?: number;
  /** Decodes a change; `decodeChange` unless a simulation runs another version. */
  readonly read?: (bytes: Uint8Array) => Change;
  /** Without timers, reads from memory never yield to the event loop. */
  readonly timers?: Ports["timers"];
  /** Rate limit on client ops; unlimited by default. */
  readonly writeRate?: Rate;
  /** Records each attempt to apply a peer's changes, for health checks. */
  readonly outcomes?: Pick<OperationOutcomes, "begin" | "end">;
};

export type Recorded<Result> = {
  readonly result: Result;
  /** Causal token for the `Meridian-Version` response header; `undefined` when no register was written. */
  readonly token: CausalToken | undefined;
};

type Components = {
  readonly state: CommittedState;
  readonly writer: GroupCommit;
  readonly identity: StoredIdentity;
  readonly reader: MetadataReader;
  readonly source: ReplicationSource;
  readonly remote: RemoteApplier;
};

export class Metadata {
  /** Temporarily blocks this node's own writes. */
  readonly writeGate: WriteGate;
  /** Whether this is the data directory's first boot, so that no peer can have ops of its origin. */
  readonly isNew: boolean;
  /** Reads committed state only. */
  readonly reader: MetadataReader;
  readonly lists: Lists;
  /** Reads durable rows without filling the cache, for background scans. */
  readonly bulkReads: Store;
  readonly changeLog: CommittedState["changeLog"];
  /** Changes that are stored and counted in the version vector, but could not be applied. */
  readonly unapplied: UnappliedChanges;

  readonly versionVector: CommittedState["versionVector"] = (...args) => this.#parts.state.versionVector(...args);
  readonly upto: CommittedState["upto"] = (...args) => this.#parts.state.upto(...args);
  readonly chain: CommittedState["chain"] = (...args) => this.#parts.state.chain(...args);
  readonly stateHash: CommittedState["stateHash"] = () => this.#parts.state.stateHash();
  readonly counts: CommittedState["counts"] = () => this.#parts.state.counts();
  readonly failedBatch: CommittedState["failedBatch"] = () => this.#parts.state.failedBatch();
  readonly rowSource: CommittedState["rowSource"] = () => this.#parts.state.rowSource();
  readonly onCommitted: CommittedState["onCommitted"] = (...args) => this.#parts.state.onCommitted(...args);
  readonly onReplaced: CommittedState["onReplaced"] = (...args) => this.#parts.state.onReplaced(...args);

  readonly fence: GroupCommit["fence"] = (...args) => this.#parts.writer.fence(...args);
  readonly fenceReason: GroupCommit["fenceReason"] = () => this.#parts.writer.fenceReason();

  readonly rotateOrigin: StoredIdentity["rotateOrigin"] = async (...args) =>
    await this.#parts.identity.rotateOrigin(...args);

  readonly chainAt: ReplicationSource["chainAt"] = async (...args) => await this.#parts.source.chainAt(...args);
  readonly opsFrom: ReplicationSource["opsFrom"] = async (...args) => await this.#parts.source.opsFrom(...args);
  readonly missing: ReplicationSource["missing"] = (...args) => this.#parts.source.missing(...args);
  readonly lookup: ReplicationSource["lookup"] = async (...args) => await this.#parts.source.lookup(...args);
  readonly wantedContents: ReplicationSource["wantedContents"] = async () => await this.#parts.source.wantedContents();
  readonly registers: ReplicationSource["registers"] = async (...args) => await this.#parts.source.registers(...args);
  readonly changeOf: ReplicationSource["changeOf"] = async (...args) => await this.#parts.source.changeOf(...args);

  readonly applyRemote: RemoteApplier["applyRemote"] = async (...args) => await this.#parts.remote.applyRemote(...args);
  readonly testApply: RemoteApplier["testApply"] = async () => await this.#parts.remote.testApply();
  readonly quarantined: RemoteApplier["quarantined"] = () => this.#parts.remote.quarantined();
  readonly onQuarantineChanged: RemoteApplier["onQuarantineChanged"] = (...args) =>
    this.#parts.remote.onQuarantineChanged(...args);
  readonly release: RemoteApplier["release"] = async (...args) => await this.#parts.remote.release(...args);

  readonly #deps: MetadataDeps;
  readonly #parts: Components;
  readonly #writeRate: WriteRate;

  private constructor(deps: MetadataDeps, parts: Components) {
    this.#deps = deps;
    this.#parts = parts;
    this.#writeRate = new WriteRate({ clock: deps.clock, telemetry: deps.telemetry, rate: deps.writeRate });
    this.writeGate = new WriteGate(deps.telemetry);
    this.isNew = parts.identity.self.boot === 1;
    this.changeLog = parts.state.changeLog;
    this.reader = parts.reader;
    this.bulkReads = parts.state.stored.bulkReads;
    this.lists = new Lists(new StoredView(deps.kv));
    this.unapplied = parts.remote.unapplied;
  }

  /** Opens the metadata in `deps.kv`, and durably records this boot's identity: see `recordStart`. */
  static async open(deps: MetadataDeps, name: NodeName): Promise<Metadata> {
    const { kv, opLogOpsMax = OP_LOG_OPS_MAX, read = decodeChange } = deps;
    const self = await recordStart(deps, name);
    const state = await CommittedState.open(deps);
    const { stored } = state;
    const writer = new GroupCommit(state, deps);
    const common = { ...deps, state, writer };
    const identity = new StoredIdentity(common, self, state.upto(self.origin));
    const reader = new MetadataReader(stored);
    const source = new ReplicationSource({ kv, stored, reader, writer });
    const remote = new RemoteApplier({ ...common, identity, opLogOpsMax, read }, await readQuarantined(stored));
    await remote.retryUnapplied();
    await remote.releaseClockQuarantines();
    return new Metadata(deps, { state, writer, identity, reader, source, remote });
  }

  get self(): NodeIdentity {
    return this.#parts.identity.self;
  }

  get releases(): number {
    return this.#parts.remote.releases;
  }

  /** The hybrid clock: this node's next write gets a later timestamp. */
  get lastHlc(): Hlc {
    return this.#parts.state.lastHlc;
  }

  /**
   * Sets the hybrid clock back to the latest timestamp that it may have adopted from a right clock. Call only if the
   * wall clock is known to be right. @throws {RegistryError} as a transaction may.
   */
  async stepBackHlc(): Promise<void> {
    await this.#parts.writer.run(async (rows) => {
      const latest = hlcAt(this.#deps.clock.wallMs() + CLOCK_AHEAD_MS_MAX);
      if ((await readHlc(rows, keys.CLOCK)) > latest) rows.put(keys.CLOCK, encodeHlc(latest));
    });
  }

  ownHead(): number {
    return this.#parts.state.ownHead(this.self.origin);
  }

  /**
   * Runs `decide` in a transaction on behalf of `actor`. If it throws, only this call is refused, and its writes are
   * undone. Resolves when everything that the transaction wrote is durable. The rows of the `expected` registers are
   * prefetched, together with those of all transactions that share its batch. @throws {RegistryError} `UNAVAILABLE`
   * when the node is fenced.
   */
  async transact<Result>(
    actor: string,
    decide: (transaction: Transaction) => Promise<Result>,
    expected: readonly RegisterKey[] = [],
  ): Promise<Recorded<Result>> {
    try {
      return await this.#transactOnce(actor, decide, expected);
    } catch (cause) {
      if (!(cause instanceof WriteDeferredError)) throw cause;
      // Waits outside the transaction, because switching to a new origin needs the writer too.
      await this.writeGate.waitForResume();
      return await this.transact(actor, decide, expected);
    }
  }

  async #transactOnce<Result>(
    actor: string,
    decide: (transaction: Transaction) => Promise<Result>,
    expected: readonly RegisterKey[],
  ): Promise<Recorded<Result>> {
    const reads = rowsReadFor(expected.map((key) => withRowKey({ key, register: EMPTY_REGISTER, content: undefined })));
    return await this.#parts.writer.run(
      async (rows) => {
        const transaction = new Transaction({
          rows,
          merge: new MergeChange(rows),
          log: new OpLog(rows, this.#deps.opLogOpsMax ?? OP_LOG_OPS_MAX),
          self: () => this.self,
          actor,
          versionVector: this.versionVector,
          writeGate: this.writeGate,
          rate: this.#writeRate,
          wallMs: this.#deps.clock.wallMs(),
        });
        const result = await decide(transaction);
        return { result, token: transaction.dots.length === 0 ? undefined : encodeCausalToken(transaction.dots) };
      },
      { reads },
    );
  }

  /**
   * Fails early if linking the blob to `repo` would be rejected, before a commit consumes the upload's bytes. @throws
   * {RegistryError} `UNAVAILABLE` while the node leaves the cluster. Restoring a deleted blob needs an op, so that also
   * fails whenever `writeGate` blocks writes, and with `TOOMANYREQUESTS`.
   */
  async expectLinkable(repo: RepositoryName, digest: Digest): Promise<void> {
    this.writeGate.expectNoHold("leaving");
    if (this.writeGate.isOpen && this.#writeRate.hasCapacity) return;
    if (winnerOf(await this.reader.register({ kind: "blob", repo, digest }))?.value.kind !== "removed") return;
    this.writeGate.expectNoHold();
    this.#writeRate.expectCapacity();
  }

  /**
   * Resolves when all transactions submitted so far are durable, or refused. `onSettled` is called before any later
   * transaction runs.
   * @throws {RegistryError} as a transaction may.
   */
  async settled(onSettled: () => void = () => {}): Promise<void> {
    await this.#parts.writer.runReadOnly(async () => {
      onSettled();
      await Promise.resolve();
    });
  }

  /** The health self-test for commits. */
  async testCommit(): Promise<void> {
    await this.#parts.writer.run(async (rows) => rows.delete(keys.SELF_TEST));
  }

  /** Drains the writer, then closes the store. */
  async close(): Promise<void> {
    await this.#parts.writer.drain();
    await this.#deps.kv.close();
  }
}
