/**
 * Upload session ids. An id encodes which boot of which node has issued it, when, and for which repository, and it is
 * signed. So a session needs no row before it has a byte. Most sessions are permission checks that are never continued,
 * or one small blob that the next request brings; a synced write for each would be half of what a push costs. A session
 * without a row that an earlier boot has opened is simply continued, empty.
 *
 *   random (10) · owner (6) · boot (4) · wall-clock milliseconds (6) · signature (16), in hex, a dot, the node
 *
 * The price: after a restart, the id of an ended session opens an empty one, for as long as an empty one lives. That
 * allows nothing that a new session would not. The signature, with a secret of the data directory, makes sure that ids
 * which were never issued are unknown, and that an id for one repository is unknown to another.
 */
import { createHmac, timingSafeEqual } from "node:crypto";

import { isNodeId, type NodeId } from "../../../shared/cluster/identity.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Random } from "../../ports/random.ts";

export const UPLOAD_SECRET_BYTES = 32;

const RANDOM_BYTES = 16;
/** From this offset, the random bytes are replaced by a hash of the earlier ones and of the session's account. */
const OWNER_AT = 10;
const BOOT_BYTES = 4;
const TIME_BYTES = 6;
const SIGNATURE_BYTES = 16;
const CLAIM_BYTES = RANDOM_BYTES + BOOT_BYTES + TIME_BYTES;
/** Randomness for this many ids costs hardly more than for one, so it is drawn in batches. */
const IDS_PER_RANDOM_BATCH = 64;
/** Ids of earlier releases have only the random bytes. Their sessions always have rows. */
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

/** Whether `actor` opened the session. Any node can check this; an id that was altered to pass matches no session. */
export function isUploadOf(id: string, actor: string): boolean {
  const key = Buffer.from(keyOfUpload(id), "hex");
  return ownerHash(key, actor).equals(key.subarray(OWNER_AT));
}

function ownerHash(key: Buffer, actor: string): Buffer {
  return createHmac("sha256", key.subarray(0, OWNER_AT))
    .update(actor)
    .digest()
    .subarray(0, RANDOM_BYTES - OWNER_AT);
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
    claim.set(this.#draw(random));
    claim.set(ownerHash(claim, actor), OWNER_AT);
    claim.writeUInt32BE(boot, RANDOM_BYTES);
    claim.writeUIntBE(startedMs, RANDOM_BYTES + BOOT_BYTES, TIME_BYTES);
    return `${claim.toString("hex")}${this.#signature(repo, claim).toString("hex")}.${this.#node}`;
  }

  #draw(random: Random): Uint8Array {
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
