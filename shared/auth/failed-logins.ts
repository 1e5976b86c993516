/** Daily totals of failed logins. Each node reuses a circular buffer of documents, so their storage is bounded. */

import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";

export const FAILED_LOGIN_DAYS = 30;

const FAILED_LOGIN_SUM = Type.Object({
  /** Days since 1970, in UTC. */
  day: Type.Integer(),
  count: Type.Integer(),
  /** Failures per existing account, the most frequent first. Unknown names are not listed. */
  accounts: Type.Array(Type.Object({ name: Type.String(), count: Type.Integer() })),
});
export type FailedLoginSum = Static<typeof FAILED_LOGIN_SUM>;
export const FAILED_LOGINS = defineCollection("auth/failed-logins", FAILED_LOGIN_SUM);
