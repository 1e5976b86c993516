/**
 * The hash chain over an origin's ops: the chain after an op is a hash of the chain before it and the op's bytes. Two
 * nodes with the same chain at the same number hold the same ops up to there, so one dot can't have two contents
 * without being noticed. A batch of ops carries the chain before its first op and the one after its last. They reveal
 * ops that were altered in transit, so a batch without them is refused.
 */
import type { Origin } from "../../../shared/cluster/identity.ts";
import { sha256 } from "../../../shared/encoding/sha256.ts";
import type { OpBatch } from "../../ports/peers.ts";

const CHAIN_BYTES = 16;

/** A batch does not match the hash chain that came with it: its sender is faulty or malicious. */
export class ChainError extends Error {
  override readonly name = "ChainError";
}

export function genesis(origin: Origin): Uint8Array {
  return sha256(Buffer.from(origin)).subarray(0, CHAIN_BYTES);
}

export function chainAfter(chain: Uint8Array, op: Uint8Array): Uint8Array {
  return sha256(chain, op).subarray(0, CHAIN_BYTES);
}

/**
 * Returns the chain after op `seq` of the batch; for `batch.from - 1`, the batch's base chain. @throws {ChainError}
 * when the batch comes without a chain, or does not hash to it.
 */
export function chainWithin(batch: OpBatch, seq: number): Uint8Array {
  let chain = batch.base;
  let found = chain;
  for (const [index, op] of batch.ops.entries()) {
    chain = chainAfter(chain, op);
    if (batch.from + index === seq) found = chain;
  }
  expectChain(batch, chain);
  return found;
}

/** Compares `chain`, which was computed from the ops, with the one that came with the batch. @throws {ChainError} */
export function expectChain({ origin, base, chain: claimed }: OpBatch, chain: Uint8Array): void {
  if (base.length === 0 || claimed.length === 0) throw new ChainError(`ops of ${origin} came without their chain`);
  if (Buffer.compare(chain, claimed) === 0) return;
  throw new ChainError(`ops of ${origin} do not hash to the chain that came with them`);
}
