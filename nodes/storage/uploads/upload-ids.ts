/**
 * Upload session ids. An id encodes which boot of which node has issued it, when, and for which repository, and it is
 * signed. So a session is not persisted until it receives data. Most sessions are permission probes or upload one small
 * blob in a single request; an fsync for each would be half the cost of a push. After a restart, a session that was
 * never persisted resumes at offset 0.
 *
 *   random (10) · account hash (6) · boot (4) · wall-clock milliseconds (6) · signature (16), in hex, a dot, the node
 *
 * Trade-off: after a restart, a finished session's ID can be replayed until the empty-session TTL expires. That grants
 * no more than a new session would. The HMAC, keyed by a secret of the data directory, rejects forged IDs and IDs
 * issued for another repository.
 */

import { createHmac, timingSafeEqual } from "node:crypto";
import { isNodeId, type NodeId } from "../../../shared/cluster/identity.ts";
import { accountOfActor } from "../../../shared/crdt/token-subjects.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Random } from "../../ports/random.ts";

export const UPLOAD_SECRET_BYTES = 32;

const RANDOM_BYTES = 16;
/** From this offset, the random bytes are replaced by a hash of the earlier ones and of the session's account. */
const ACCOUNT_HASH_OFFSET = 10;
const BOOT_BYTES = 4;
const TIME_BYTES = 6;
const SIGNATURE_BYTES = 16;
const CLAIM_BYTES = RANDOM_BYTES + BOOT_BYTES + TIME_BYTES;
/** Randomness for this many ids costs hardly more than for one, so it is drawn in batches. */
const IDS_PER_RANDOM_BATCH = 64;
/** Ids of earlier releases have only the random bytes. Their sessions are always persisted. */
const ID = /^[0-9a-f]{32}(?:[0-9a-f]{52})?\.(.+)$/;
const SIGNED = /^[0-9a-f]{84}\./;

/** The boot that issued an id, and the wall-clock time in ms. */
export type UploadClaim = { readonly boot: number; readonly startedMs: number };

/** Returns the node that owns the session, so that other nodes can find it; `undefined` for a malformed id. */
export function nodeOfUpload(id: string): NodeId | undefined {
  const node = ID.exec(id)?.[1] ?? "";
  return isNodeId(node) ? node : undefined;
}

/** Returns the unique part of an id. */
export function keyOfUpload(id: string): string {
  return id.slice(0, 2 * RANDOM_BYTES);
}

/** Whether the account of `actor` opened the session. Any node can check this; an id that was altered to pass matches no session. */
export function isUploadOf(id: string, actor: string): boolean {
  const key = Buffer.from(keyOfUpload(id), "hex");
  return accountHash(key, actor).equals(key.subarray(ACCOUNT_HASH_OFFSET));
}

function accountHash(key: Buffer, actor: string): Buffer {
  return createHmac("sha256", key.subarray(0, ACCOUNT_HASH_OFFSET))
    .update(accountOfActor(actor))
    .digest()
    .subarray(0, RANDOM_BYTES - ACCOUNT_HASH_OFFSET);
}

export class UploadIds {
  readonly #secret: Uint8Array;
  readonly #node: NodeId;
  /** Random bytes that no id has used yet. */
  #randomness: Uint8Array = new Uint8Array();

  constructor(secret: Uint8Array, node: NodeId) {
    this.#secret = secret;
    this.#node = node;
  }

  issue(repo: RepositoryName, { boot, startedMs }: UploadClaim, random: Random, actor: string): string {
    const claim = Buffer.alloc(CLAIM_BYTES);
    claim.set(this.#nextRandomBytes(random));
    claim.set(accountHash(claim, actor), ACCOUNT_HASH_OFFSET);
    claim.writeUInt32BE(boot, RANDOM_BYTES);
    claim.writeUIntBE(startedMs, RANDOM_BYTES + BOOT_BYTES, TIME_BYTES);
    return `${claim.toString("hex")}${this.#signature(repo, claim).toString("hex")}.${this.#node}`;
  }

  #nextRandomBytes(random: Random): Uint8Array {
    if (this.#randomness.length === 0) this.#randomness = random.bytes(IDS_PER_RANDOM_BATCH * RANDOM_BYTES);
    const drawn = this.#randomness.subarray(0, RANDOM_BYTES);
    this.#randomness = this.#randomness.subarray(RANDOM_BYTES);
    return drawn;
  }

  /** Verifies and decodes `id`; `undefined` when this node has not issued it for `repo`. */
  claimOf(repo: RepositoryName, id: string): UploadClaim | undefined {
    if (!SIGNED.test(id) || nodeOfUpload(id) !== this.#node) return undefined;
    const bytes = Buffer.from(id.slice(0, 2 * (CLAIM_BYTES + SIGNATURE_BYTES)), "hex");
    const claim = bytes.subarray(0, CLAIM_BYTES);
    if (!timingSafeEqual(bytes.subarray(CLAIM_BYTES), this.#signature(repo, claim))) return undefined;
    return {
      boot: claim.readUInt32BE(RANDOM_BYTES),
      startedMs: claim.readUIntBE(RANDOM_BYTES + BOOT_BYTES, TIME_BYTES),
    };
  }

  #signature(repo: RepositoryName, claim: Uint8Array): Buffer {
    return createHmac("sha256", this.#secret).update(claim).update(repo).digest().subarray(0, SIGNATURE_BYTES);
  }
}
