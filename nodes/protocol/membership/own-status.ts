/**
 * This node's own membership state, which overrides all gossip about it. It refutes a suspicion, or a stale update from
 * before a restart, with a higher incarnation.
 *
 * An incarnation must never be used twice, or old accusations would apply again after a restart. So numbers are
 * reserved in the store before they are used, several at a time: a refutation need not wait for a slow disk, and a
 * crash only wastes some.
 */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { MemberDescription, MemberUpdate } from "../../../shared/cluster/member.ts";
import { listedStatusOf, type MemberView } from "./member-table.ts";
import { type LocalHealth, PROBE_PERIOD_MS } from "./suspicion.ts";
import type { SwimEffect } from "./swim-io.ts";

export type SwimSelf = {
  readonly node: NodeId;
  readonly description: MemberDescription;
  readonly incarnation: number;
  readonly reservedUpto: number;
  /** Counts evictions and readmissions, so the node is evicted while it is odd. */
  readonly evictions: number;
  /** Whether an earlier process has left the cluster. */
  readonly hasLeft?: boolean;
};

export const INCARNATIONS_RESERVED = 64;

/** Effects of a change to this node's own state. If `changed` is among them, the state must be gossiped. */
type OwnEffects = readonly SwimEffect[];

export class OwnStatus {
  readonly node: NodeId;
  readonly #health: LocalHealth;
  readonly #startedMs: number;
  #description: MemberDescription;
  #incarnation: number;
  #reservedUpto: number;
  /** The incarnation that this node will use as soon as it is durably reserved. */
  #nextIncarnation = 0;
  #evictions: number;
  #hasLeft: boolean;
  #duplicateAtMs = Number.NEGATIVE_INFINITY;

  constructor(self: SwimSelf, health: LocalHealth, nowMs: number) {
    this.node = self.node;
    this.#health = health;
    this.#startedMs = nowMs;
    this.#description = self.description;
    this.#incarnation = self.incarnation;
    this.#reservedUpto = self.reservedUpto;
    this.#evictions = self.evictions;
    this.#hasLeft = self.hasLeft ?? false;
  }

  get hasLeft(): boolean {
    return this.#hasLeft;
  }

  news(): MemberUpdate {
    const standing = this.#hasLeft ? "left" : "alive";
    return {
      node: this.node,
      incarnation: this.#incarnation,
      standing,
      accusers: [],
      evictions: this.#evictions,
      description: this.#description,
    };
  }

  view(): MemberView {
    const status = listedStatusOf(this.news());
    const [description, incarnation] = [this.#description, this.#incarnation];
    return { node: this.node, description, incarnation, status, sinceMs: this.#startedMs };
  }

  leave(evictions = 0): void {
    this.#evictions = Math.max(this.#evictions, evictions);
    this.#hasLeft = true;
  }

  rejoin(evictions = 0): OwnEffects {
    this.#evictions = Math.max(this.#evictions, evictions);
    this.#hasLeft = false;
    return this.#raiseIncarnation(this.#incarnation + 1);
  }

  setDescription(description: MemberDescription): OwnEffects {
    this.#description = description;
    return this.#hasLeft ? [] : this.#raiseIncarnation(this.#incarnation + 1);
  }

  /** Processes gossip about this node, and refutes it if it is wrong. */
  onGossip({ incarnation, standing, evictions, description }: MemberUpdate, nowMs: number): OwnEffects {
    const effects = this.#onEvictionCount(evictions);
    if (this.#hasLeft || incarnation < this.#incarnation) return effects;
    if (standing !== "alive") {
      if (standing !== "left") this.#health.adjust(1);
      return [...effects, ...this.#raiseIncarnation(incarnation + 1)];
    }
    const { origin, nonce } = this.#description;
    const isOtherProcess = description !== undefined && (description.origin !== origin || description.nonce !== nonce);
    if (incarnation === this.#incarnation && !isOtherProcess) return effects;
    // The refutation awaits its incarnation's reservation on disk, and peers repeat the stale update meanwhile.
    if (incarnation < this.#nextIncarnation && this.#nextIncarnation > this.#reservedUpto) return effects;
    // The update predates a restart, or is from another node with this name. Two such nodes would refute each other
    // in an endless loop, so a second conflict within one probe period is only reported.
    const withConflict: OwnEffects =
      isOtherProcess && description.origin !== origin ? [...effects, { kind: "name-conflict" }] : effects;
    const isDuplicate = nowMs - this.#duplicateAtMs < PROBE_PERIOD_MS;
    if (isDuplicate) return [...withConflict, { kind: "report", trouble: "same-name", node: this.node }];
    this.#duplicateAtMs = nowMs;
    return [...withConflict, ...this.#raiseIncarnation(incarnation + 1)];
  }

  onReserved(upto: number): OwnEffects {
    this.#reservedUpto = Math.max(this.#reservedUpto, upto);
    const isDue = this.#nextIncarnation > this.#incarnation && this.#nextIncarnation <= this.#reservedUpto;
    return isDue ? this.#raiseIncarnation(this.#nextIncarnation) : [];
  }

  #onEvictionCount(evictions: number): OwnEffects {
    if (evictions <= this.#evictions) return [];
    this.#evictions = evictions;
    const changed = { kind: "changed", node: this.node, from: undefined } as const;
    if (evictions % 2 === 0) return [changed];
    return [changed, { kind: "report", trouble: "evicted-self", node: this.node }];
  }

  #raiseIncarnation(incarnation: number): OwnEffects {
    this.#nextIncarnation = Math.max(this.#nextIncarnation, incarnation);
    if (incarnation > this.#reservedUpto) {
      return [{ kind: "reserve", upto: this.#nextIncarnation + INCARNATIONS_RESERVED }];
    }
    this.#incarnation = incarnation;
    return [{ kind: "changed", node: this.node, from: undefined }];
  }
}
