/**
 * The tokens and sessions of one account that were ended by a logout before they expired. One document per token would
 * leave a tombstone for each. Concurrent versions merge: a token has ended if any version lists it.
 */
import { type Static, Type } from "typebox";
import { type ClusterDocument, defineCollection } from "../crdt/document.ts";

/** A logout beyond this is refused. To forget an earlier one would make its token valid again. */
export const ENDED_TOKENS_MAX = 500;

const ENDED_TOKEN = Type.Object({ id: Type.String(), endedMs: Type.Number(), expiresMs: Type.Number() });
export type EndedToken = Static<typeof ENDED_TOKEN>;

const TOKEN_LIST = Type.Object({ tokens: Type.Array(ENDED_TOKEN) });
export type EndedTokenList = Static<typeof TOKEN_LIST>;
/** Keyed by `Caller.identity`, so that the jobs of a whole organization do not share one limit. */
export const ENDED_TOKENS = defineCollection("auth/ended-tokens", TOKEN_LIST);

export function endedTokensIn(document: ClusterDocument<EndedTokenList> | undefined): readonly EndedToken[] {
  const listed = document?.versions.flatMap(({ value }) => value?.tokens ?? []) ?? [];
  return [...new Map(listed.map((token) => [token.id, token])).values()];
}
