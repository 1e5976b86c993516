/** The messages by which members hand each other the cluster's keys. */
import type { ClusterKeysAnswer__Output } from "../../proto/gen/meridian/v1/ClusterKeysAnswer.ts";
import { CLUSTER_KEY_BYTES, CLUSTER_KEYS_PER_CALL_MAX } from "../../shared/auth/cluster-key.ts";
import type { ClusterKeysAnswer } from "../ports/peers.ts";
import { MalformedMessageError } from "./fields.ts";

export function decodeKeyIds(ids: readonly string[]): readonly string[] {
  if (ids.length > CLUSTER_KEYS_PER_CALL_MAX) throw new MalformedMessageError("a message names too many keys");
  return ids;
}

export function clusterKeysFromMessage({ keys, lacking }: ClusterKeysAnswer__Output): ClusterKeysAnswer {
  if (keys.some(({ length }) => length !== CLUSTER_KEY_BYTES)) {
    throw new MalformedMessageError("a key has another size");
  }
  // Copied, because a key outlives the buffer of its message.
  return { keys: keys.map((key) => Uint8Array.from(key)), lacking: decodeKeyIds(lacking) };
}
