/**
 * Records what clients pull from this node. A pull only touches memory, and is stored with all others of its minute.
 * Records are local rows that other nodes ask for. As ops they would make every reading node a writer, which a fenced,
 * restored or not yet admitted one must not be.
 *
 * Records can be lost, so they come with the time since which they are *complete*. It moves to the present when the last
 * process left no checkpoint (a crash, a restore, a release that did not record), when a member's store is gone or
 * has gone back, and when a pull finds no room in memory.
 */

import { isOfCluster } from "../../../shared/cluster/member.ts";
import { OneAtATime } from "../../../shared/collections/one-at-a-time.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PullTimes } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import {
  type Pull,
  putCheckpoint,
  putPull,
  readCheckpoint,
  readPulls,
  type Start,
} from "../../storage/images/pull-rows.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Store } from "../../storage/rows/view.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { Membership } from "../membership/membership.ts";
import { Alarm } from "../runtime/alarm.ts";
import { Tasks } from "../runtime/tasks.ts";

const FLUSH_DELAY_MS = 60_000;
const FLUSH_AT_PULLS = 10_000;
export const PENDING_PULLS_MAX = 50_000;
const PULLS_PER_TRANSACTION = 250;

type PullRecorderDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly store: Store;
  readonly membership: Pick<Membership, "members" | "onChanged">;
};

export class PullRecorder {
  readonly #deps: PullRecorderDeps;
  readonly #pending = new Map<string, Pull>();
  readonly #alarm: Alarm;
  readonly #flushes = new OneAtATime();
  readonly #tasks = new Tasks();
  #starts: readonly Start[] = [];
  #completeSinceMs = 0;
  #isRunning = false;

  private constructor(deps: PullRecorderDeps) {
    this.#deps = deps;
    this.#alarm = new Alarm(deps, () => this.#tasks.begin(async () => await this.#flush()));
  }

  static async open(deps: PullRecorderDeps): Promise<PullRecorder> {
    const recorder = new PullRecorder(deps);
    const last = await readCheckpoint(deps.store);
    if (last?.boot === deps.metadata.self.boot - 1) {
      recorder.#completeSinceMs = last.completeSinceMs;
      recorder.#starts = last.starts;
    } else if (!deps.metadata.isNew) recorder.#noteLoss();
    recorder.#checkMembers();
    deps.membership.onChanged(() => recorder.#checkMembers());
    return recorder;
  }

  start(): void {
    this.#isRunning = true;
    this.#flushIn(FLUSH_DELAY_MS);
  }

  async stop(): Promise<void> {
    if (!this.#isRunning) return;
    this.#isRunning = false;
    this.#alarm.cancel();
    await this.#flush();
    if (this.#pending.size > 0) return;
    const { boot } = this.#deps.metadata.self;
    await this.#write(async (transaction) =>
      putCheckpoint(transaction, { boot, completeSinceMs: this.#completeSinceMs, starts: this.#starts }),
    );
  }

  /** Never waits and never fails. */
  record(repo: RepositoryName, name: Pull["name"]): void {
    const key = keyOf(repo, name);
    const { size } = this.#pending;
    if (size === PENDING_PULLS_MAX && !this.#pending.has(key)) return this.#noteLoss();
    this.#pending.set(key, { repo, name, atMs: this.#nowMs() });
    if (size === 0) this.#flushIn(FLUSH_DELAY_MS);
    else if (size < FLUSH_AT_PULLS && this.#pending.size === FLUSH_AT_PULLS) this.#flushIn(0);
  }

  /** Answers `PeerCalls.lastPulls`. */
  async lastPulls(repo: RepositoryName, names: readonly Pull["name"][]): Promise<PullTimes> {
    // Memory first: a flush during the read moves pulls from there to the store.
    const pending = names.map((name) => this.#pending.get(keyOf(repo, name))?.atMs ?? 0);
    const stored = await readPulls(this.#deps.store, repo, names);
    this.#checkMembers();
    return {
      pulledMs: stored.map((atMs, index) => Math.max(atMs, pending[index] ?? 0)),
      completeSinceMs: this.#completeSinceMs,
      wallMs: this.#nowMs(),
    };
  }

  /**
   * An origin ends when its node leaves, is evicted, or comes back without some of its ops. A node that has only served
   * pulls keeps its origin on an older copy of its store, but counts a start for the second time.
   */
  #checkMembers(): void {
    const { membership, metadata } = this.#deps;
    const others = membership.members().filter(({ status, isSelf }) => !isSelf && isOfCluster(status));
    const starts = new Map([metadata.self, ...others].map((start) => [start.origin, start]));
    if (!this.#starts.every((known) => continues(starts.get(known.origin), known))) this.#noteLoss();
    this.#starts = [...starts.values()];
  }

  #noteLoss(): void {
    this.#completeSinceMs = Math.max(this.#completeSinceMs, this.#nowMs());
  }

  #nowMs(): number {
    return Math.floor(this.#deps.clock.wallMs());
  }

  #flushIn(delayMs: number): void {
    if (this.#isRunning && this.#pending.size > 0) this.#alarm.setTo(this.#deps.clock.monotonicMs() + delayMs);
  }

  async #flush(): Promise<void> {
    await this.#flushes.run(async () => {
      const pulls = [...this.#pending];
      for (let at = 0; at < pulls.length; at += PULLS_PER_TRANSACTION) {
        const batch = pulls.slice(at, at + PULLS_PER_TRANSACTION);
        const isStored = await this.#write(async (transaction) => {
          for (const [, pull] of batch) await putPull(transaction, pull);
        });
        if (!isStored) return this.#flushIn(FLUSH_DELAY_MS);
        for (const [key, pull] of batch) if (this.#pending.get(key) === pull) this.#pending.delete(key);
      }
      this.#flushIn(this.#pending.size < FLUSH_AT_PULLS ? FLUSH_DELAY_MS : 0);
    });
  }

  /** Returns whether it is durable. The last room on a disk is left to the writes that free some. */
  async #write(change: (transaction: Transaction) => Promise<void>): Promise<boolean> {
    const { metadata, telemetry } = this.#deps;
    const isFull = this.#isRunning && metadata.writeGate.reason("disk") !== undefined;
    if (isFull || metadata.fenceReason() !== undefined) return false;
    try {
      await metadata.transact(metadata.self.node, change);
      return true;
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      telemetry.log("warn", "could not store the last pulls", { error: cause });
      return false;
    }
  }
}

function continues(start: Start | undefined, known: Start): boolean {
  return start !== undefined && (start.boot > known.boot || start.nonce === known.nonce);
}

function keyOf(repo: RepositoryName, name: Pull["name"]): string {
  return `${repo} ${name}`;
}
