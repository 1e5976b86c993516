/**
 * Gives a tag its image back when a concurrent delete has taken it, or a part of it. The repair is an ordinary write, so
 * nodes of older releases follow it; a new merge rule would have made them disagree. Several nodes may make the same one.
 *
 * Collection and purges pass two barriers before they remove anything. The first brings the delete and the tag to the
 * collecting node, and no member confirms the second before it holds both and has judged them: see `settle`.
 */

import { OneAtATime } from "../../../shared/collections/one-at-a-time.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { nameInScope } from "../../../shared/crdt/register-kinds.ts";
import { VersionVector } from "../../../shared/crdt/version-vector.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import { isNever } from "../../../shared/policy/evaluate.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { otherMembers } from "../../cluster/membership/other-members.ts";
import { type MemberSources, outdatedMembers } from "../../cluster/membership/outdated-members.ts";
import { type SyncBarrierDeps, syncBarrier } from "../../cluster/replication/sync-barrier.ts";
import { pause } from "../../cluster/runtime/deadline.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Progress, Workers } from "../../cluster/runtime/worker.ts";
import type { Ports } from "../../ports/ports.ts";
import { findIncomplete } from "../../storage/gc/references.ts";
import {
  addsPendingDelete,
  countMiss,
  dropOwnDelete,
  dropPending,
  type PartKey,
  type PendingDelete,
  pendingDelete,
  pendingDeletes,
  REPAIR_ACTOR,
} from "../../storage/registers/pending-deletes.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { DeletedContent, type DeletedContentDeps } from "../undelete/deleted-content.ts";
import { judgeDelete, type Knowledge } from "./judge-delete.ts";
import { record } from "./overruled-deletes.ts";
import { planRelink, type RelinkPlan, relink } from "./relink.ts";
import { tagsNeeding } from "./tags-needing.ts";

/** The first protocol version whose nodes judge deletes. */
const OVERRULE_PROTOCOL = 3;
const BARRIER_TIMEOUT_MS = 3_000;
const PAUSE_MS_MIN = 500;
const PAUSE_MS_MAX = 30_000;
/** Deletes pile up while a member is away, and each run reads them all. */
const PAUSE_MS_PER_DELETE = 5;
/** A holder that answers late looks like none. */
const MISSES_MAX = 5;

export type OverruleDeletesDeps = DeletedContentDeps &
  SyncBarrierDeps &
  MemberSources &
  Pick<Ports, "telemetry"> & { readonly policy: Pick<PolicyView, "current">; readonly workers: Workers };

type Judged = { readonly key: PartKey; readonly isDue: boolean; readonly isNeeded: boolean };

export class OverruleDeletes {
  readonly #deps: OverruleDeletesDeps;
  readonly #runs = new OneAtATime();
  readonly #wake = new Notifier();
  #nextRun: Promise<string | undefined> | undefined;
  #pendingCount = 0;
  #isSettled = false;

  constructor(deps: OverruleDeletesDeps) {
    this.#deps = deps;
    deps.metadata.rowSource().onWritten((rows) => {
      if (addsPendingDelete(rows)) this.#wake.notify();
    });
    const pauseMs = (): number => Math.min(PAUSE_MS_MAX, PAUSE_MS_MIN + this.#pendingCount * PAUSE_MS_PER_DELETE);
    deps.workers.add({
      name: "overrule-deletes",
      work: async () => await this.#work(),
      waitForWork: async (signal) => {
        if (this.#isSettled) await this.#wake.next(signal);
        await pause(deps.timers, pauseMs(), signal);
      },
      retryMs: pauseMs,
      backlog: () => (this.#isSettled ? 0 : this.#pendingCount),
      // A peer may have asked for a run.
      close: async () => await this.#runs.run(async () => {}),
    });
  }

  async hasPending(): Promise<boolean> {
    return (await pendingDeletes(this.#deps.metadata.reader.view).next()).done !== true;
  }

  /** Judges every delete that is here now. Returns why one of them may still be overruled, if one may. */
  async settle(): Promise<string | undefined> {
    return await this.#sharedRun().catch((cause: unknown) => {
      if (cause instanceof InvariantError) throw cause;
      return `deletes could not be compared with tags: ${messageOf(cause)}`;
    });
  }

  async #work(): Promise<Progress> {
    this.#isSettled = false;
    try {
      this.#isSettled = (await this.#sharedRun()) === undefined;
    } catch (cause) {
      // A node that refuses writes has reported that itself.
      if (!(cause instanceof RegistryError)) throw cause;
    }
    return "idle";
  }

  /** All members ask at about the same time, and share one run. */
  async #sharedRun(): Promise<string | undefined> {
    this.#nextRun ??= this.#runs.run(async () => {
      await Promise.resolve();
      this.#nextRun = undefined;
      return await this.#run();
    });
    return await this.#nextRun;
  }

  async #run(): Promise<string | undefined> {
    const { metadata, directory, membership } = this.#deps;
    this.#deps.workers.signal.throwIfAborted();
    if (!(await this.hasPending())) return undefined;
    await this.#repairAll(this.#knowledge(new VersionVector()));

    const settled = metadata.versionVector();
    const reachable = new Set(directory.reachable().map(({ nodeInfo }) => nodeInfo.node));
    const away = otherMembers(directory, membership).flatMap(({ node }) => (reachable.has(node) ? [] : node));
    const behind =
      away.length > 0 ? away : await syncBarrier(this.#deps, BARRIER_TIMEOUT_MS, this.#deps.workers.signal);
    if (behind.length > 0) return `${behind.join(", ")} may have tagged a deleted image`;
    const incomplete = await findIncomplete(metadata.reader.view);

    const knowledge = this.#knowledge(settled);
    await this.#repairAll(knowledge);
    if (incomplete !== undefined) return `the manifest ${incomplete} has not arrived whole`;
    return (await this.#closeAll(knowledge)) ? undefined : "a deleted image that a tag needs is not restored yet";
  }

  #knowledge(settled: VersionVector): Knowledge {
    const { metadata, directory, membership, policy } = this.#deps;
    const members = new Set(otherMembers(directory, membership).map(({ node }) => node));
    const origins = directory
      .reachable()
      .flatMap(({ nodeInfo: { node, protocol, origin } }) =>
        members.has(node) && protocol.max >= OVERRULE_PROTOCOL ? origin : [],
      );
    return {
      self: metadata.self,
      policy: policy.current(),
      settled,
      judging: new Set([metadata.self.origin, ...origins]),
    };
  }

  /** Goes on until nothing changes: only a restored image shows that its signatures are needed. */
  async #repairAll(knowledge: Knowledge): Promise<void> {
    for (let hasWritten = true; hasWritten; ) {
      hasWritten = false;
      this.#pendingCount = 0;
      for await (const page of pendingDeletes(this.#deps.metadata.reader.view)) {
        this.#pendingCount += page.length;
        for (const pending of page) if (await this.#repair(pending, knowledge)) hasWritten = true;
      }
    }
  }

  /** Reports whether it has written anything. */
  async #repair(pending: PendingDelete, knowledge: Knowledge): Promise<boolean> {
    const { metadata, telemetry } = this.#deps;
    const { signal } = this.#deps.workers;
    const { key } = pending;
    signal.throwIfAborted();
    const { kind } = await judgeDelete(metadata.reader, pending, knowledge);
    if (kind === "none") return false;
    const plan = kind === "restore" ? await planRelink(this.#content(key), key) : undefined;
    if (kind === "restore" && plan === undefined) return false;

    const { token } = await metadata.transact(
      REPAIR_ACTOR,
      async (transaction) => await this.#write(transaction, pending, knowledge, plan),
    );
    if (token === undefined) return false;
    telemetry.log(
      "warn",
      kind === "repeat" ? "repeated a delete that a repair had undone" : "a tag has overruled a concurrent delete",
      factsOf(key),
    );
    return true;
  }

  /** A region that is `never` can delete, so it has to repair too. It finds the blobs by inventory, and gets no bytes. */
  #content({ repo }: PartKey): DeletedContent {
    const { askPeers: peers, policy, metadata } = this.#deps;
    const scope = isNever(policy.current(), repo, metadata.self.region) ? undefined : repo;
    const askPeers: DeletedContentDeps["askPeers"] = {
      everybody: async (_, digests, signal) => await peers.everybody(scope, digests, signal),
      withoutPins: peers.withoutPins.bind(peers),
    };
    return new DeletedContent({ ...this.#deps, askPeers }, repo, this.#deps.workers.signal);
  }

  /** Judges again: the tag may have been removed while peers were asked. */
  async #write(
    transaction: Transaction,
    pending: PendingDelete,
    knowledge: Knowledge,
    plan: RelinkPlan | undefined,
  ): Promise<void> {
    const { key } = pending;
    // Collection on every node waits for this repair.
    await transaction.useReserve();
    const decision = await judgeDelete(transaction, pending, knowledge);
    if (decision.kind === "repeat") await transaction.set(key, { kind: "removed" }, undefined, true);
    if (!("needs" in decision) || (decision.kind === "restore") !== (plan !== undefined)) return;

    const below = plan === undefined ? [] : (await relink(transaction, key, plan)).slice(0, -1);
    if (outdatedMembers(this.#deps).some(({ reason }) => reason === "too-old")) return;
    for (const undone of [...below, { key, tombstone: decision.tombstone }]) {
      for (const need of decision.needs) await record(transaction, need, undone.key, undone.tombstone);
    }
  }

  /** Reports whether no repair is due. */
  async #closeAll(knowledge: Knowledge): Promise<boolean> {
    const { metadata } = this.#deps;
    let isDone = true;
    // What the barrier itself has brought may give the next run work.
    const next = { ...knowledge, settled: metadata.versionVector() };
    for await (const page of pendingDeletes(metadata.reader.view)) {
      this.#deps.workers.signal.throwIfAborted();
      // Judged outside the transaction, so that pushes do not wait for it.
      const judged: Judged[] = [];
      for (const pending of page) {
        const isNeeded = (await tagsNeeding(metadata.reader, pending.key).next()).done !== true;
        const { kind } = await judgeDelete(metadata.reader, pending, next);
        if (kind !== "repeat") judged.push({ key: pending.key, isDue: kind === "restore", isNeeded });
        if (kind === "restore" || kind === "repeat") isDone = false;
      }
      await metadata.transact(metadata.self.node, async (transaction) => {
        for (const one of judged) await this.#close(transaction, one, knowledge.settled);
      });
    }
    return isDone;
  }

  async #close(transaction: Transaction, { key, isDue, isNeeded }: Judged, settled: VersionVector): Promise<void> {
    const register = await transaction.register(key);
    const pending = await pendingDelete(transaction.view, key);
    if (pending === undefined) return;
    // A push that came during the barrier has not asked for another run.
    if (!register.versions.every(({ dot }) => settled.includes(dot))) return this.#wake.notify();
    if (isDue && pending.misses + 1 < MISSES_MAX) return countMiss(transaction, pending);
    if (isDue) this.#deps.telemetry.log("error", "a tag needs a deleted image whose bytes no node has", factsOf(key));
    dropPending(transaction, key);
    // A delete that breaks a tag on purpose may yet be undone by the repair of another.
    if (!isNeeded || winnerOf(register)?.value.kind !== "removed") dropOwnDelete(transaction, key);
  }
}

function factsOf(key: PartKey): Readonly<Record<string, string>> {
  return { repository: key.repo, [key.kind]: nameInScope(key) };
}
