/** Loads and rotates the node's *origin*, the random id under which it numbers its ops, and counts its boots. */

import { NO_REVOCATIONS } from "../../../shared/auth/revocations.ts";
import type { ClusterId, NodeId, NodeIdentity, Origin, Region } from "../../../shared/cluster/identity.ts";
import { nextNoncePrefix, parseOrigin } from "../../../shared/cluster/identity.ts";
import { encodeVersionVector, VersionVector } from "../../../shared/crdt/version-vector.ts";
import { NO_BYTES } from "../../../shared/encoding/bytes.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Random } from "../../ports/random.ts";
import { resumeChangeLog } from "../feed/change-log.ts";
import { recordGapsAtStart } from "../registers/history-gaps.ts";
import { INDEX_COMPLETE } from "../registers/non-deleted-index.ts";
import { readOrigin, readOrigins } from "../rows/origins.ts";
import { encodePendingRestore, PENDING_RESTORE_ROW } from "../rows/pending-restore.ts";
import { Overlay, StoredView } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { decodeSelf, encodeNumber, encodeSelf, RESTORED } from "../schema/rows.ts";
import type { GroupCommit } from "./group-commit.ts";
import { recount } from "./recount.ts";

/** Length of an origin, and of a nonce, in bytes. */
const RANDOM_BYTES = 8;

export type NodeName = { readonly cluster: ClusterId; readonly node: NodeId; readonly region: Region };

/**
 * Records a start; an empty store gets a new origin. The boot counter is one higher than at the last
 * start. It is durable when this resolves, as is the nonce of this start.
 *
 * A store that may have lost acknowledged writes gets a new origin too: under the old one, the node could reuse a
 * sequence number for a different op. Replication restores the lost ops. A store that
 * another node has written also gets a new origin, because that node may be alive beside this copy.
 */
export async function recordStart(deps: Pick<Ports, "kv" | "clock" | "random">, name: NodeName): Promise<NodeIdentity> {
  const stored = new StoredView(deps.kv);
  const row = await stored.get(keys.SELF);
  const last = row === undefined ? undefined : decodeSelf(row);
  const suspicion = await stored.get(keys.SUSPECTED_LOSS);
  const isSuspect = suspicion !== undefined;
  const isOwn = last?.node === name.node && !isSuspect;
  const origin = isOwn ? last.origin : newOrigin(deps.random);
  // The nonce begins with digits of the previous boots' nonces, so that peers can trace the sequence of boots.
  const inherited = isOwn ? nextNoncePrefix(last.nonce) : "";
  const nonce = inherited + randomHex(deps.random).slice(inherited.length);
  const self: NodeIdentity = { ...name, origin, boot: (last?.boot ?? 0) + 1, nonce };

  const rows = new Overlay(stored);
  rows.put(keys.SELF, encodeSelf(self));
  const isResumed = await resumeChangeLog(rows, isOwn ? last.boot : undefined, self.boot);
  if (last === undefined && !isSuspect) rows.put(keys.NON_DELETED_STATE, keys.bytesOf(INDEX_COMPLETE));
  else if (!isResumed) rows.delete(keys.NON_DELETED_STATE);
  if (last === undefined || isSuspect) {
    rows.put(keys.EVENTS_BEGAN, encodeNumber(Math.max(0, Math.floor(deps.clock.wallMs()))));
  }
  if (isSuspect) {
    rows.delete(keys.SUSPECTED_LOSS);
    await recount(stored, rows);
  }
  const isDamaged = isSuspect && keys.keyOf(suspicion) !== RESTORED;
  // Marked here, so that it also holds for a directory that an older release has restored.
  if (isSuspect && !isDamaged && (await stored.get(PENDING_RESTORE_ROW)) === undefined) {
    rows.put(PENDING_RESTORE_ROW, encodePendingRestore(NO_REVOCATIONS));
  }
  if (isDamaged) {
    rows.put(keys.OPS_AT_DAMAGE, encodeVersionVector(VersionVector.from(await readOrigins(rows))));
    rows.put(keys.DAMAGE_UNCOMPARED, NO_BYTES);
  }
  const used = last === undefined ? "new" : "whole";
  await recordGapsAtStart(rows, {
    store: isDamaged ? "damaged" : used,
    origin: last?.origin,
    wallMs: deps.clock.wallMs(),
  });
  await deps.kv.commit(rows.checksummedWrites());
  return self;
}

type StoredIdentityDeps = { readonly writer: GroupCommit; readonly random: Random };

export class StoredIdentity {
  readonly #deps: StoredIdentityDeps;
  #self: NodeIdentity;
  /** Sequence number of this node's last durable op at startup; 0 once the origin has been rotated. */
  #headAtStart: number;

  constructor(deps: StoredIdentityDeps, self: NodeIdentity, headAtStart: number) {
    this.#deps = deps;
    this.#self = self;
    this.#headAtStart = headAtStart;
  }

  get self(): NodeIdentity {
    return this.#self;
  }

  /**
   * Retires the current origin `retired` and durably stores a new one. The retired origin's ops are then treated like
   * another node's.
   * @returns the new origin; `undefined` if this process has already written an op under the retired one. The new
   * origin then takes effect at the next start, even if no peer reports the rollback again.
   */
  async rotateOrigin(retired: Origin): Promise<Origin | undefined> {
    const origin = newOrigin(this.#deps.random);
    const self: NodeIdentity = { ...this.#self, origin };
    const isUnused = await this.#deps.writer.run(async (rows) => {
      rows.put(keys.SELF, encodeSelf(self));
      return (await readOrigin(rows, retired)).upto === this.#headAtStart;
    });
    if (!isUnused) return undefined;
    this.#self = self;
    this.#headAtStart = 0;
    return origin;
  }
}

function newOrigin(random: Random): Origin {
  return parseOrigin(randomHex(random));
}

function randomHex(random: Random): string {
  return Buffer.from(random.bytes(RANDOM_BYTES)).toString("hex");
}
