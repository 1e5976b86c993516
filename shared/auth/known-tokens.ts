/** What lets tokens outlast their signing key. See `nodes/cluster/accounts/known-tokens.ts`. */
import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";
import type { StoredSigningKey } from "./account.ts";

/** When each token expires, by its hash. */
const EXPIRIES = Type.Record(Type.String(), Type.Number());
const TOKEN_HASHES = Type.Object({ short: EXPIRIES, long: EXPIRIES });
export type TokenHashes = Static<typeof TOKEN_HASHES>;
/** By the name of the node that vouches for them. */
export const KNOWN_TOKENS = defineCollection("auth/known-tokens", TOKEN_HASHES);

/** The IDs of the replaced keys whose known tokens are still valid. One concurrent key that ends them is enough. */
export function keptKeyIds(keys: readonly StoredSigningKey[]): readonly string[] {
  return (keys[0]?.keeps ?? []).filter((id) => keys.every(({ keeps = [] }) => keeps.includes(id)));
}

/** The IDs of the keys under which a session or an invitation may have begun, and still be valid. */
export function honouredKeyIds(keys: readonly StoredSigningKey[]): readonly string[] {
  return [...keys.map(({ id }) => id), ...keptKeyIds(keys)];
}
