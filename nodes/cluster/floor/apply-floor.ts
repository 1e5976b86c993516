/**
 * Removes this node's tombstones below the floor (`shared/floor/floor.ts`), whenever it rises.
 *
 * A node that took no part in the barriers, such as a restored or a readmitted one, may have missed a delete whose
 * tombstone is gone. It notices that when a catch-up session ends, and is then *behind* the floor: it refuses clients, and
 * asks a peer about each of its versions below the floor. One that the peer lacks was deleted. Its unreplicated pushes
 * lie above the floor, and stay. Such a node may also have merged a later push with forgotten writes before it knew the
 * floor, so every node asks about its registers that have a sibling delete or a replaced write just below the floor.
 */
import { decodeChange, encodeChange } from "../../../shared/crdt/change.ts";
import {
  EMPTY_REGISTER,
  hasDot,
  isCovered,
  type Register,
  type RegisterKey,
  winnerOf,
} from "../../../shared/crdt/register.ts";
import type { Dot, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { FLOOR_ACTOR, type Floor, isForgettable } from "../../../shared/floor/floor.ts";
import { OP_BATCH_BYTES_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { ForgottenAnswer, ForgottenQuery } from "../../ports/forgotten.ts";
import type { Ports } from "../../ports/ports.ts";
import { type FloorView, markApplied } from "../../storage/floor/floor-view.ts";
import { opsAtLastDamage } from "../../storage/floor/forgotten-writes.ts";
import { readRegisters, registersOfForgettableKinds } from "../../storage/floor/scan-registers.ts";
import { RepositoryGraph } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { RegisterRow } from "../../storage/metadata/replication-source.ts";
import { TableScan } from "../../storage/rows/table-scan.ts";
import type { Store } from "../../storage/rows/view.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { type AskMembersDeps, askPeer } from "../membership/ask-members.ts";
import { otherMembers } from "../membership/other-members.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";

/** Clients' writes wait while a batch is removed. */
const REMOVAL_BATCH_SIZE = 100;
const QUERY_BATCH_SIZE = 2_000;
const CALL_TIMEOUT_MS = 10_000;
const RETRY_MS = 250;

export type ApplyFloorDeps = AskMembersDeps &
  Pick<Ports, "clock" | "telemetry"> & {
    readonly metadata: Metadata;
    readonly floor: FloorView;
    readonly store: Store;
    readonly workers: Pick<Workers, "add">;
  };

export class ApplyFloor {
  readonly #deps: ApplyFloorDeps;

  constructor(deps: ApplyFloorDeps) {
    this.#deps = deps;
    const changed = new Notifier();
    deps.floor.onChange(() => changed.notify());
    deps.workers.add({
      name: "forget-deletes",
      work: async (signal) => await this.#work(signal),
      waitForWork: async (signal) => {
        if (deps.floor.isApplied) await changed.next(signal);
        else await changed.nextWithin(deps.timers, RETRY_MS, signal);
      },
    });
  }

  /** Handles `PeerCalls.forgotten`. @throws {RegistryError} `UNAVAILABLE` while ops below the floor are missing here. */
  async answer({ floor, versions, replaced }: ForgottenQuery): Promise<ForgottenAnswer> {
    const { metadata, store } = this.#deps;
    const held = metadata.versionVector();
    if (!held.covers(floor) || metadata.unapplied.size > 0) {
      throw new RegistryError("UNAVAILABLE", undefined, { message: "this node has not caught up with the floor" });
    }
    const { isBehind } = this.#deps.floor;
    const changes: Uint8Array[] = [];
    let bytes = 0;
    const lacking = [
      ...(await readRegisters(store, versions)).filter(({ dot, register }) => !hasDot(register, dot)),
      ...(await readRegisters(store, replaced)).filter(({ dot, register }) => !isCovered(dot, register.context)),
    ];
    // A write that damage has taken from this node looks forgotten, and the caller may have its last copy.
    const damaged = await opsAtLastDamage(store);
    if (lacking.some(({ dot, register }) => damaged.includes(dot) && !isCovered(dot, register.context))) {
      return { isBehind: true, held, changes: [] };
    }
    for (const { key, register } of lacking) {
      const change = encodeChange({ key, register, content: undefined });
      changes.push(change);
      bytes += change.length;
      if (bytes >= OP_BATCH_BYTES_MAX) break;
    }
    return { isBehind, held, changes };
  }

  async #work(signal: AbortSignal): Promise<"idle"> {
    const { metadata, telemetry } = this.#deps;
    const { isBehind, applied } = this.#deps.floor;
    const floor = this.#deps.floor.current();
    if (floor === undefined || this.#deps.floor.isApplied || metadata.fenceReason() !== undefined) return "idle";
    // A write that is concurrent with a delete must find its tombstone, as it did on the other nodes.
    if (!metadata.versionVector().covers(floor.settled)) return "idle";

    const [forgettable, doubtful]: [RegisterRow[], RegisterRow[]] = [[], []];
    let forgotten = 0;
    for await (const row of registersOfForgettableKinds(new TableScan(this.#deps, signal))) {
      if (isForgettable(row.key, row.register, floor.removable)) forgettable.push(row);
      else if (isDoubtful(row.register, floor, applied, isBehind)) doubtful.push(row);
      if (forgettable.length === REMOVAL_BATCH_SIZE) forgotten += await this.#forget(forgettable.splice(0), floor);
      if (doubtful.length === QUERY_BATCH_SIZE) await this.#compare(doubtful.splice(0), floor, signal);
    }
    forgotten += await this.#forget(forgettable, floor);
    await this.#compare(doubtful, floor, signal);

    await metadata.transact(metadata.self.node, async (transaction) => await markApplied(transaction, floor));
    telemetry.log("info", "forgot the deletes below the floor", { tombstones: forgotten });
    return "idle";
  }

  async #forget(rows: readonly RegisterRow[], { removable }: Floor): Promise<number> {
    const { metadata } = this.#deps;
    if (rows.length === 0) return 0;
    const wanted = rows.map(({ key }) => key);
    const forget = async (transaction: Transaction): Promise<void> => {
      for (const key of wanted) {
        if (isForgettable(key, await transaction.register(key), removable)) {
          await transaction.overwrite(key, EMPTY_REGISTER);
        }
      }
    };
    await metadata.transact(metadata.self.node, forget, wanted);
    return rows.length;
  }

  /** Takes the peer's register wherever that lacks a write below the floor. Waits for as long as no peer can tell. */
  async #compare(rows: readonly RegisterRow[], floor: Floor, signal: AbortSignal): Promise<void> {
    const { store, timers } = this.#deps;
    for (;;) {
      const current = await readRegisters(store, rows);
      const versions = current.flatMap(({ key, register }) =>
        register.versions.flatMap(({ dot }) => (floor.removable.includes(dot) ? { key, dot } : [])),
      );
      const replaced = current.flatMap(({ key, register }) =>
        replacedBelow(floor, register).map((dot) => ({ key, dot })),
      );
      if (versions.length + replaced.length === 0) return;
      const answer = await this.#askPeers({ floor: floor.removable, versions, replaced }, signal);
      if (answer === "nobody" || answer?.changes.length === 0) return;
      const hasProgress = answer !== undefined && (await this.#adopt(answer, floor));
      if (!hasProgress) await timers.sleep(RETRY_MS, signal);
    }
  }

  /**
   * Returns the nearest member's answer. One that is behind too may have deleted values, but lacks no live one, so it
   * counts if it names a difference. `nobody`: there is no other member, or all are behind and name none.
   */
  async #askPeers(query: ForgottenQuery, signal: AbortSignal): Promise<ForgottenAnswer | "nobody" | undefined> {
    const { directory, membership } = this.#deps;
    const untried = new Set(otherMembers(directory, membership).map(({ node }) => node));
    const options = { needs: "floor", timeoutMs: CALL_TIMEOUT_MS, signal } as const;
    for (const peer of directory.reachable().filter(({ nodeInfo }) => untried.has(nodeInfo.node))) {
      const { answer } = await askPeer(
        this.#deps,
        peer,
        options,
        async (link, deadline) => await link.forgotten(query, deadline),
      );
      if (answer === undefined) continue;
      if (!answer.isBehind || answer.changes.length > 0) return answer;
      untried.delete(peer.nodeInfo.node);
    }
    signal.throwIfAborted();
    return untried.size === 0 ? "nobody" : undefined;
  }

  /** Returns whether a register was replaced. One waits until each node has the other's writes to it. */
  async #adopt({ changes, held }: ForgottenAnswer, floor: Floor): Promise<boolean> {
    const { metadata, telemetry } = this.#deps;
    const own = metadata.versionVector();
    const rows = changes.map((bytes) => decodeChange(bytes)).filter(({ register }) => holdsAll(own, register));
    const adopt = async ({ key, register }: RegisterRow): Promise<boolean> => {
      const { result } = await metadata.transact(FLOOR_ACTOR, async (transaction) => {
        if (!holdsAll(held, await transaction.register(key))) return false;
        if (register.versions.length === 0 && (await keepChildOfNewIndex(transaction, key, floor))) return true;
        await transaction.overwrite(key, isForgettable(key, register, floor.removable) ? EMPTY_REGISTER : register);
        return true;
      });
      return result;
    };
    const replaced = (await Promise.all(rows.map(adopt))).filter(Boolean).length;
    if (replaced > 0) {
      telemetry.log("info", "dropped what the cluster has deleted and forgotten", { registers: replaced });
    }
    return replaced > 0;
  }
}

/** Returns the writes below the floor that only the register's context has. */
function replacedBelow({ removable }: Floor, register: Register): readonly Dot[] {
  const heads = Array.from(register.context, ([origin, seq]) => ({ origin, seq }));
  return heads.filter((dot) => removable.includes(dot) && !hasDot(register, dot));
}

function isDoubtful(register: Register, floor: Floor, applied: VersionVector, isBehind: boolean): boolean {
  if (replacedBelow(floor, register).some((dot) => !applied.includes(dot))) return true;
  const { versions } = register;
  const below = versions.filter(({ dot }) => floor.removable.includes(dot));
  return isBehind ? below.length > 0 : versions.length > 1 && below.some(({ value }) => value.kind === "removed");
}

function holdsAll(held: VersionVector, { versions }: Register): boolean {
  return versions.every(({ dot }) => held.includes(dot));
}

/**
 * Writes a manifest again if an index above the floor lists it: that index was pushed without knowing of the delete, and
 * add-wins needs a tombstone. Returns whether it did.
 */
async function keepChildOfNewIndex(transaction: Transaction, key: RegisterKey, { removable }: Floor): Promise<boolean> {
  const link = winnerOf(await transaction.register(key));
  if (key.kind !== "manifest" || link?.value.kind !== "manifest") return false;
  for await (const parent of new RepositoryGraph(transaction.view, key.repo).parentsOf(key.digest)) {
    if (holdsAll(removable, await transaction.register({ ...key, digest: parent }))) continue;
    await transaction.set(key, link.value, await transaction.content(key.digest), true);
    return true;
  }
  return false;
}
