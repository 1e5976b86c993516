/** A cluster key is a signing key, or encrypts one version of a secret. See `nodes/cluster/secrets/key-ring.ts`. */
import { hash } from "node:crypto";

export const CLUSTER_KEY_BYTES = 32;
export const CLUSTER_KEYS_PER_CALL_MAX = 1_000;

/** The ID is a hash, so that a key from a damaged file or a faulty peer is never used. */
export function clusterKeyIdOf(key: Uint8Array): string {
  return hash("sha256", key);
}
